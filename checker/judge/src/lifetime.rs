//! Determines when an element was present in a collection that is deleted and recreated.
//!
//! An element is added once, and is present until a deletion removes it. The check of a single element is exact: it
//! reports a contradiction if and only if no linearization of the operations explains all responses about the
//! element. Times are positions in the history.

/// The interval from the invocation of an operation to its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The position of the invocation, which identifies the operation in violations.
    pub start: u64,
    /// The position of the response. `u64::MAX` if there is none, because the operation may take effect at any later
    /// time.
    pub end: u64,
}

/// The operations that concern one element.
#[derive(Clone, Debug)]
pub struct Lifetime {
    pub added: Span,
    /// Whether the addition was acknowledged.
    pub is_certain: bool,
    /// The reads that found the element.
    pub found: Vec<Span>,
    /// The reads that did not find the element, and the acknowledged deletions. None of these may lie entirely within
    /// the interval in which the element was present.
    pub missing: Vec<Span>,
    /// The deletions that may have removed the element.
    pub deletions: Vec<Span>,
}

/// The interval in which the element was certainly present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Presence {
    pub from: u64,
    pub until: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contradiction {
    /// A read found the element, but completed before the element was added.
    TooEarly(Span),
    /// The element was missing, although nothing had removed it.
    Lost(Span),
    /// The second operation found the element after the first had shown that it was gone.
    Returned(Span, Span),
}

impl Lifetime {
    /// Returns the interval in which the element was certainly present, or `None` if it may never have been added.
    pub fn presence(&self) -> Result<Option<Presence>, Contradiction> {
        let first = self.found.iter().min_by_key(|read| read.end);
        let last = self.found.iter().max_by_key(|read| read.start);
        let (first, last) = match (first, last) {
            (Some(first), Some(last)) => (*first, *last),
            _ if self.is_certain => (self.added, self.added),
            _ => return Ok(None),
        };
        if first.end < self.added.start {
            return Err(Contradiction::TooEarly(first));
        }
        let from = self.added.end.min(first.end);
        let seen = self.added.start.max(last.start);
        // Assume that the element was removed as early as possible, because no read after the removal is required to
        // find it.
        let removals = self.deletions.iter().filter(|one| one.end > seen);
        let until = removals
            .map(|one| one.start.max(seen))
            .min()
            .unwrap_or(u64::MAX);
        let within = |one: &&Span| one.start > from && one.end < until;
        match self.missing.iter().find(within) {
            Some(absence) if absence.end < seen => Err(Contradiction::Returned(*absence, last)),
            Some(absence) => Err(Contradiction::Lost(*absence)),
            None => Ok(Some(Presence { from, until })),
        }
    }

    /// Returns whether the element may have been present at some point during this operation.
    pub fn may_be_there(&self, during: Span) -> bool {
        if during.end < self.added.start {
            return false;
        }
        let mut found = self.clone();
        found.found.push(during);
        found.presence().is_ok()
    }
}

impl Presence {
    /// Returns whether the element was present throughout the operation.
    pub fn covers(&self, operation: Span) -> bool {
        operation.start > self.from && operation.end < self.until
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::SliceRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// An operation on the element. A read records whether it found the element.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Step {
        Add,
        Delete,
        Read(bool),
    }

    /// Tries every order that is consistent with real time. Indeterminate operations may be omitted.
    fn has_order(open: &[(Span, Step)], there: bool) -> bool {
        let is_indeterminate = |(span, _): &(Span, Step)| span.end == u64::MAX;
        open.iter().all(is_indeterminate)
            || (0..open.len()).any(|next| {
                let (span, step) = open[next];
                if open.iter().any(|(other, _)| other.end < span.start) {
                    return false;
                }
                let then = match step {
                    Step::Add => true,
                    Step::Delete => false,
                    Step::Read(found) if found == there => there,
                    Step::Read(_) => return false,
                };
                let mut rest = open.to_vec();
                rest.remove(next);
                has_order(&rest, then)
            })
    }

    fn lifetime(steps: &[(Span, Step)]) -> Lifetime {
        let of = |kinds: &[Step]| {
            let steps = steps.iter().filter(|(_, step)| kinds.contains(step));
            steps.map(|(span, _)| *span).collect::<Vec<_>>()
        };
        let added = of(&[Step::Add])[0];
        let mut missing = of(&[Step::Read(false), Step::Delete]);
        missing.retain(|span| span.end != u64::MAX);
        Lifetime {
            added,
            is_certain: added.end != u64::MAX,
            found: of(&[Step::Read(true)]),
            missing,
            deletions: of(&[Step::Delete]),
        }
    }

    /// Generates up to seven randomly interleaved operations. The first one adds the element.
    fn history(random: &mut StdRng) -> Vec<(Span, Step)> {
        let mut timestamps = Vec::from_iter(0..2 * random.random_range(1..8));
        timestamps.shuffle(random);
        let mut step = Step::Add;
        let steps = timestamps.chunks(2).map(|pair| {
            let is_open = random.random_ratio(1, 4) && !matches!(step, Step::Read(_));
            let end = pair[0].max(pair[1]);
            let span = Span {
                start: pair[0].min(pair[1]),
                end: if is_open { u64::MAX } else { end },
            };
            let next = [Step::Delete, Step::Read(true), Step::Read(false)];
            (
                span,
                std::mem::replace(&mut step, next[random.random_range(0..3)]),
            )
        });
        steps.collect()
    }

    #[test]
    fn agrees_with_an_exhaustive_search() {
        let mut random = StdRng::seed_from_u64(1);
        let mut contradictions = 0;
        for _ in 0..50_000 {
            let steps = history(&mut random);
            let is_fine = lifetime(&steps).presence().is_ok();
            assert_eq!(is_fine, has_order(&steps, false), "{steps:?}");
            contradictions += u32::from(!is_fine);
        }
        assert!(
            (5_000..45_000).contains(&contradictions),
            "{contradictions}"
        );
    }
}

//! Verifies the patterns that prove a set or counter history non-linearizable. [`crate::certificate`] describes them.

use rustc_hash::{FxHashMap, FxHashSet};

use super::history::History;
use super::operation::{Effect, Number, Operation};
use super::{before, unknown};
use crate::history::stream::Value;

pub(super) struct Set<'a> {
    operations: &'a [Operation],
    history: &'a History,
    /// The number of operations that add each element.
    adds: FxHashMap<Number, usize>,
    removes: bool,
}

impl<'a> Set<'a> {
    pub fn new(history: &'a History, operations: &'a [Operation]) -> Result<Self, String> {
        let mut set = Set {
            operations,
            history,
            adds: FxHashMap::default(),
            removes: false,
        };
        for operation in operations {
            match operation.did {
                Effect::Insert(element, _) => *set.adds.entry(element).or_default() += 1,
                Effect::Remove(_) => set.removes = true,
                _ => {}
            }
        }
        Ok(set)
    }

    fn elements(&self, read: usize) -> Result<Vec<Value<'a>>, String> {
        let Effect::Read(seen) = self.operations[read].did else {
            return Err("the proof refers to an operation that is not a read".to_owned());
        };
        let seen = Value::over(&self.history.values.all[seen as usize]);
        Ok(seen.parts().into_iter().flatten().collect())
    }

    /// Returns the interned ID of each element in a read, or `None` for an element that no other operation uses.
    fn seen(&self, read: usize) -> Result<Vec<Option<Number>>, String> {
        let elements = self.elements(read)?.into_iter();
        Ok(elements
            .map(|element| self.history.values.find_all(element.tokens()))
            .collect())
    }

    pub fn refute(&self, pattern: &str, ids: &[usize]) -> Result<bool, String> {
        match (pattern, ids) {
            ("thin-air", &[read]) => {
                let added = |element: Number| self.adds.contains_key(&element);
                if let Effect::Contains(element, true) = self.operations[read].did {
                    return Ok(!added(element));
                }
                let seen = self.seen(read)?;
                Ok(seen.iter().any(|element| !element.is_some_and(added)))
            }
            ("twice", &[read]) => {
                let mut visited = FxHashSet::default();
                let elements = self.elements(read)?;
                Ok(elements
                    .iter()
                    .any(|element| !visited.insert(element.tokens())))
            }
            ("apart" | "backwards", _) if self.removes => {
                Err("the proof requires a grow-only set, but the history removes elements".to_owned())
            }
            ("apart", &[a, b]) => {
                let (a, b) = (self.seen(a)?, self.seen(b)?);
                Ok(!is_within(&a, &b) && !is_within(&b, &a))
            }
            ("backwards", &[first, .., then]) => {
                for pair in ids.windows(2) {
                    if !self.must_precede(pair[0], pair[1])? {
                        return Ok(false);
                    }
                }
                Ok(before(&self.operations[then], &self.operations[first]))
            }
            ("out-of-bounds", _) if self.removes || self.adds.values().any(|&adds| adds > 1) => {
                Err(
                    "a proof based on the set's size does not apply if elements are removed or added twice"
                        .to_owned(),
                )
            }
            ("out-of-bounds", &[size]) => self.is_size_out_of_bounds(size),
            ("out-of-bounds", &[first, then]) => self.are_sizes_apart(first, then),
            _ => Err(unknown(pattern)),
        }
    }

    /// Returns the size that an operation observed, and the elements if its response lists them.
    fn size(&self, id: usize) -> Result<(usize, Option<FxHashSet<Number>>), String> {
        if let Effect::Size(size) = self.operations[id].did {
            return Ok((usize::try_from(size).unwrap_or(usize::MAX), None));
        }
        let seen = self.seen(id)?;
        Ok((seen.len(), Some(seen.into_iter().flatten().collect())))
    }

    /// Returns, for each element, the latest time at which it was definitely absent and the earliest time at which it
    /// was definitely present.
    fn bounds(&self) -> FxHashMap<Number, (u64, u64)> {
        let mut bounds: FxHashMap<Number, (u64, u64)> = FxHashMap::default();
        for operation in self.operations {
            let completed = operation.completed.unwrap_or(u64::MAX);
            let (element, not_there, there) = match operation.did {
                Effect::Insert(element, _) => (element, operation.invoked, completed),
                Effect::Contains(element, true) => (element, 0, completed),
                Effect::Contains(element, false) => (element, operation.invoked, u64::MAX),
                _ => continue,
            };
            let bound = bounds.entry(element).or_insert((0, u64::MAX));
            *bound = (bound.0.max(not_there), bound.1.min(there));
        }
        bounds.retain(|element, _| self.adds.contains_key(element));
        bounds
    }

    /// Returns whether an operation observed a set size that is below the number of definitely present elements, or
    /// above the number of possibly present ones.
    fn is_size_out_of_bounds(&self, id: usize) -> Result<bool, String> {
        let (size, _) = self.size(id)?;
        let read = &self.operations[id];
        let end = read
            .completed
            .ok_or("the operation listed in the proof never completed")?;
        let bounds = self.bounds();
        let surely = bounds.values().filter(|(_, there)| *there < read.invoked);
        let perhaps = bounds.values().filter(|(not_there, _)| *not_there < end);
        Ok(size < surely.count() || size > perhaps.count())
    }

    /// Returns whether the set sizes that two operations observed differ by less than the number of elements that were
    /// definitely added between them.
    fn are_sizes_apart(&self, first: usize, then: usize) -> Result<bool, String> {
        let ((less, not_yet), (more, seen)) = (self.size(first)?, self.size(then)?);
        let (first, then) = (&self.operations[first], &self.operations[then]);
        let end = first
            .completed
            .ok_or("the first operation listed in the proof never completed")?;
        let bounds = self.bounds().into_iter();
        let between = bounds.filter(|(element, (not_there, there))| {
            let is_later =
                *not_there > end || not_yet.as_ref().is_some_and(|not| !not.contains(element));
            let is_there =
                *there < then.invoked || seen.as_ref().is_some_and(|seen| seen.contains(element));
            is_later && is_there
        });
        let between = between.count();
        Ok((between > 0 || before(first, then)) && less.saturating_add(between) > more)
    }

    /// Returns whether the responses prove that `first` took effect, and that it preceded `then` if `then` also took
    /// effect.
    fn must_precede(&self, first: usize, then: usize) -> Result<bool, String> {
        Ok(
            match (&self.operations[first].did, &self.operations[then].did) {
                (Effect::Insert(element, _), Effect::Read(_)) => {
                    self.adds[element] == 1 && self.seen(then)?.contains(&Some(*element))
                }
                (Effect::Read(_), Effect::Insert(element, _)) => {
                    !self.seen(first)?.contains(&Some(*element))
                }
                (Effect::Insert(element, _), Effect::Contains(same, true))
                | (Effect::Contains(same, false), Effect::Insert(element, _)) => {
                    element == same && self.adds[element] == 1
                }
                (Effect::Read(_), Effect::Read(_)) => {
                    let (first, then) = (self.seen(first)?, self.seen(then)?);
                    is_within(&first, &then) && !is_within(&then, &first)
                }
                _ => false,
            },
        )
    }
}

fn is_within(less: &[Option<Number>], more: &[Option<Number>]) -> bool {
    let more: FxHashSet<&Option<Number>> = more.iter().collect();
    less.iter()
        .all(|element| element.is_some() && more.contains(element))
}

/// Returns the amount that an operation adds and the counter value in its response.
fn counted(operation: &Operation) -> (i128, Option<i128>) {
    match operation.did {
        Effect::Plus(by) => (by.into(), None),
        Effect::PlusTo(by, now) => (by.into(), Some(now.into())),
        Effect::Count(now) => (0, Some(now.into())),
        _ => (0, None),
    }
}

pub(super) fn counter(
    operations: &[Operation],
    pattern: &str,
    ids: &[usize],
) -> Result<bool, String> {
    let is_add =
        |operation: &&Operation| matches!(operation.did, Effect::Plus(_) | Effect::PlusTo(..));
    let adds = || operations.iter().filter(is_add);
    let before_after = |id: usize| {
        let (by, now) = counted(&operations[id]);
        let now =
            now.ok_or("the proof refers to an operation that did not return the counter's value")?;
        Ok::<_, String>((now - by, now))
    };
    match (pattern, ids) {
        ("no-multiple", &[id]) => {
            let step = adds().fold(0, |step, add| divisor(step, counted(add).0.abs()));
            Ok(step != 0 && before_after(id)?.1 % step != 0)
        }
        ("replaced-twice", &[one, other]) => {
            let all_have_sign = |up: i128| adds().all(|add| counted(add).0.signum() == up);
            let both_add = [one, other].iter().all(|&id| is_add(&&operations[id]));
            // A monotonic counter never holds the same value twice, so two additions can't have started from the same
            // value.
            Ok(both_add
                && (all_have_sign(1) || all_have_sign(-1))
                && before_after(one)?.0 == before_after(other)?.0)
        }
        ("out-of-bounds", &[ref first @ .., then]) if first.len() < 2 => {
            let from = first.first().map(|&id| &operations[id]);
            let after = first
                .first()
                .map_or(Ok(0), |&id| before_after(id).map(|(_, now)| now))?;
            let (here, until) = (&operations[then], before_after(then)?.0);
            let steps = adds().map(|add| counted(add).0);
            // If all additions add the same amount, the value that an addition returns reveals its position in the
            // order.
            let step = if steps.clone().min() == steps.clone().max() {
                steps.min().unwrap_or(0)
            } else {
                0
            };
            let (mut least, mut most) = (0, 0);
            for add in adds() {
                if std::ptr::eq(add, here) || from.is_some_and(|from| std::ptr::eq(add, from)) {
                    continue;
                }
                let (by, now) = counted(add);
                let numbered = now.filter(|_| step != 0).map(|now| {
                    let now = now * step.signum();
                    after * step.signum() < now && now <= until * step.signum()
                });
                let surely = before(add, here) && from.is_none_or(|from| before(from, add));
                let surely = surely || numbered == Some(true);
                let perhaps = !before(here, add) && from.is_none_or(|from| !before(add, from));
                let perhaps = perhaps && numbered != Some(false);
                let (less, more) = if by > 0 {
                    (surely, perhaps)
                } else {
                    (perhaps, surely)
                };
                if less {
                    least += by;
                }
                if more {
                    most += by;
                }
            }
            let follows = from.is_none_or(|from| before(from, here));
            Ok(follows && !(least..=most).contains(&(until - after)))
        }
        _ => Err(unknown(pattern)),
    }
}

fn divisor(a: i128, b: i128) -> i128 {
    let (mut a, mut b) = (a, b);
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

//! Checks counters.
//!
//! If all additions have the same amount, they are interchangeable. Each read then reveals how many additions preceded
//! it, and an addition that returns the new value reveals its own position. With different amounts, the problem is
//! subset sum, which is NP-hard. In that case, the algorithm detects only results that lie outside the range of
//! possible sums.

use super::growing::{self, Blocked, Role};
use super::{Decision, broken};
use crate::history::words::counted;
use crate::linear::describe::Describe;
use crate::linear::model::Time;
use crate::linear::ops::OpKind;
use crate::linear::part::{Entry, Part};
use crate::linear::values::{NIL, Values};
use crate::sort::sort_by_number;

pub(super) fn decide(part: &Part, values: &Values, describe: &Describe<'_>) -> Decision {
    let number = |entry: &Entry| values.int(entry.op.a).map_or(0, i128::from);
    // The counter value that a response reveals.
    let seen = |entry: &Entry| match entry.op.verb {
        OpKind::Read => Some(number(entry)),
        _ if entry.op.b != NIL => values.int(entry.op.b).map(i128::from),
        _ => None,
    };
    if let Some(broken) = out_of_bounds(part, number, seen, describe) {
        return broken;
    }
    let is_add = |entry: &&Entry| entry.op.verb == OpKind::Add;
    let mut amounts = part.entries.iter().filter(is_add).map(number);
    let amount = amounts.next().unwrap_or(1);
    if amount == 0 || amounts.any(|other| other != amount) {
        return Decision::Nothing(
            "the `add` operations have different deltas, or a delta of zero".to_owned(),
        );
    }
    let odd = |entry: &Entry| seen(entry).is_some_and(|seen| seen % amount != 0);
    if let Some((id, _)) = (0..).zip(&part.entries).find(|(_, entry)| odd(entry)) {
        let explanation = format!(
            "{} is impossible, because every `add` operation has a delta of {amount} and the result is not a multiple \
             of it",
            describe.operation(id)
        );
        return broken("no-multiple", "nonlinearizable", [id], explanation);
    }
    // The bounds were checked above, so the quotient is at most the number of additions and fits in a `u32`.
    let count = |entry: &Entry| seen(entry).map(|seen| (seen / amount) as u32);
    Counter::new(part, count, describe).map_or_else(|broken| broken, |counter| counter.decide())
}

/// Finds a result that is too low or too high for any subset of the additions to produce.
fn out_of_bounds(
    part: &Part,
    number: impl Fn(&Entry) -> i128,
    seen: impl Fn(&Entry) -> Option<i128>,
    describe: &Describe<'_>,
) -> Option<Decision> {
    let adds = || {
        let adds = part.entries.iter();
        adds.filter(|entry| entry.op.verb == OpKind::Add)
    };
    let sums = |key: fn(&Entry) -> Time, counts: fn(i128) -> i128| {
        let mut sums: Vec<(Time, i128)> =
            adds().map(|add| (key(add), counts(number(add)))).collect();
        sort_by_number(&mut sums, |&(time, _)| time.into());
        let mut sum = 0;
        for (_, here) in &mut sums {
            sum += *here;
            *here = sum;
        }
        sums
    };
    let until = |sums: &[(Time, i128)], timestamp: Time| {
        let before = sums.partition_point(|&(time, _)| time < timestamp);
        before.checked_sub(1).map_or(0, |at| sums[at].1)
    };
    let (less, more) = (|by: i128| by.min(0), |by: i128| by.max(0));
    let (less_done, more_done) = (sums(|add| add.finish, less), sums(|add| add.finish, more));
    let (less_started, more_started) = (sums(|add| add.start, less), sums(|add| add.start, more));
    let mut entries = (0..).zip(&part.entries);
    entries.find_map(|(id, entry)| {
        let seen = seen(entry)?;
        let mut least = until(&more_done, entry.start) + until(&less_started, entry.finish);
        let mut most = until(&less_done, entry.start) + until(&more_started, entry.finish);
        if entry.op.verb == OpKind::Add {
            // The new value must include the operation's own addition.
            least += more(number(entry));
            most += less(number(entry));
        }
        if (least..=most).contains(&seen) {
            return None;
        }
        let expected = if least == most {
            least.to_string()
        } else {
            format!("between {least} and {most}")
        };
        let explanation = format!(
            "{} is impossible: given the earlier and concurrent additions, the counter must have been {expected}",
            describe.operation(id)
        );
        Some(broken(
            "out-of-bounds",
            "nonlinearizable",
            [id],
            explanation,
        ))
    })
}

/// A counter whose additions all have the same amount.
struct Counter<'a> {
    part: &'a Part,
    describe: &'a Describe<'a>,
    roles: Vec<Role>,
    /// For each position in the order of additions, the kind of addition that must go there. Additions of the same kind
    /// are interchangeable. An addition whose response reveals its position has a unique kind, and all others have kind
    /// 0.
    kinds: Vec<u32>,
    /// Each addition with a known position, paired with that position. The list is indexed by `kind - 1`.
    numbered: Vec<(u32, u32)>,
}

impl<'a> Counter<'a> {
    /// Assigns a [`Role`] to each operation. `count` returns the number of additions that an operation's result
    /// includes. Fails if two additions returned the same value.
    fn new(
        part: &'a Part,
        count: impl Fn(&Entry) -> Option<u32>,
        describe: &'a Describe<'a>,
    ) -> Result<Self, Decision> {
        let mut counter = Counter {
            part,
            describe,
            roles: Vec::with_capacity(part.entries.len()),
            kinds: Vec::new(),
            numbered: Vec::new(),
        };
        for (id, entry) in (0..).zip(&part.entries) {
            let role = match (entry.op.verb, count(entry)) {
                (OpKind::Add, None) => Role::Adds(0),
                (OpKind::Add, Some(number)) => Role::Adds(counter.numbered(id, number)?),
                (_, count) => Role::Counts(count.unwrap_or(0)),
            };
            counter.roles.push(role);
        }
        Ok(counter)
    }

    /// Records an addition's position in the order of additions, and returns the unique kind assigned to it (see
    /// `kinds`).
    fn numbered(&mut self, id: u32, number: u32) -> Result<u32, Decision> {
        let at = number as usize;
        if self.kinds.len() < at {
            self.kinds.resize(at, 0);
        }
        let kind = &mut self.kinds[at - 1];
        if let Some(other) = kind.checked_sub(1) {
            let (other, _) = self.numbered[other as usize];
            let explanation = format!(
                "{} and {} returned the same value, so one addition was lost",
                self.describe.operation(other),
                self.describe.operation(id)
            );
            let ids = [other, id];
            return Err(broken("replaced-twice", "lost-update", ids, explanation));
        }
        self.numbered.push((id, number));
        *kind = self.numbered.len() as u32;
        Ok(*kind)
    }

    /// Returns the numbers of additions that had taken effect before and after an operation, according to its response.
    fn reported_counts(&self, id: u32) -> Option<[u32; 2]> {
        match self.roles[id as usize] {
            Role::Counts(count) => Some([count, count]),
            Role::Adds(kind) => {
                let (_, number) = self.numbered[kind.checked_sub(1)? as usize];
                Some([number - 1, number])
            }
            _ => None,
        }
    }

    fn decide(&self) -> Decision {
        let Blocked { id, reached } = match growing::order(self.part, &self.roles, &self.kinds) {
            Ok(order) => return Decision::Order(order),
            Err(stuck) => stuck,
        };
        let next = self.kinds.get(reached as usize).copied().unwrap_or(0);
        match (self.reported_counts(id), next.checked_sub(1)) {
            (Some([before, _]), _) if before < reached => self.too_late(id),
            // The addition that must come next had not started yet.
            (_, Some(next)) => self.too_late(self.numbered[next as usize].0),
            (_, None) => {
                let explanation = format!(
                    "{} has a result that is too high: at most {} could have preceded that operation, because every \
                     other addition that had started by then returned a higher value",
                    self.describe.operation(id),
                    counted(reached, "addition")
                );
                broken("out-of-bounds", "nonlinearizable", [id], explanation)
            }
        }
    }

    /// Explains why an operation's result is stale. There are two cases. Either an earlier operation's result, plus the
    /// additions that definitely happened between the two, exceeds this result, or more additions preceded the
    /// operation than its result includes.
    fn too_late(&self, id: u32) -> Decision {
        let entries = &self.part.entries;
        let then = &entries[id as usize];
        let [before, _] = self.reported_counts(id).unwrap_or_default();
        let mut others: Vec<(u32, u32)> = Vec::new();
        let mut adds: Vec<Time> = Vec::new();
        for (id, entry) in (0..).zip(entries) {
            if entry.finish < then.start {
                match self.reported_counts(id) {
                    Some([_, with]) => others.push((id, with)),
                    None => adds.push(entry.start),
                }
            }
        }
        sort_by_number(&mut others, |&(id, _)| entries[id as usize].finish.into());
        adds.sort_unstable();
        let mut numbers: Vec<u32> = self.numbered.iter().map(|&(_, number)| number).collect();
        numbers.sort_unstable();
        let up_to = |number: u32| numbers.partition_point(|&other| other <= number);
        // Counts the additions that definitely took effect between `timestamp` and the stale operation. `with` is the
        // number of additions known to have taken effect by `timestamp`.
        let between = |timestamp: Time, with: u32| {
            let unnumbered = adds.len() - adds.partition_point(|&start| start < timestamp);
            unnumbered + up_to(before).saturating_sub(up_to(with))
        };
        for &(first, with) in others.iter().rev() {
            let between = between(entries[first as usize].finish, with);
            if with as usize + between > before as usize {
                let explanation = format!(
                    "{} completed before {} started, with {} in between, so the second operation returned a stale \
                     result",
                    self.describe.operation(first),
                    self.describe.operation(id),
                    counted(between, "addition")
                );
                let ids = [first, id];
                return broken("out-of-bounds", "stale-read", ids, explanation);
            }
        }
        let completed_adds = between(0, 0);
        if completed_adds > before as usize {
            let explanation = format!(
                "{} has a stale result, because {} preceded that operation",
                self.describe.operation(id),
                counted(completed_adds, "addition")
            );
            return broken("out-of-bounds", "stale-read", [id], explanation);
        }
        // One of the two cases above should always apply. If neither does, fall back to the general search.
        Decision::Nothing(
            "the exact algorithm could neither linearize an operation nor prove a violation"
                .to_owned(),
        )
    }
}

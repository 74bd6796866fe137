//! Checks counters against the definitions of `eventual-counter` and `counter-bounds`.

use std::collections::{BTreeMap, HashMap};

use super::Definition;
use super::operations::{ObjectOperations, Operation};
use crate::history::stream::conventions::integer;

/// The maximum number of disjoint ranges used to represent the possible values of a counter. It is higher than the
/// checker's limit, so that every violation the checker finds can be confirmed.
const RANGES_MAX: usize = 1 << 17;

/// The value of an acknowledged read, and the bounds on its possible values.
struct Read {
    start: u64,
    stop: u64,
    value: i128,
    is_final: bool,
    /// The bounds if the read includes all additions that were acknowledged before it started.
    exact: [i128; 2],
    /// The bounds if the read includes an arbitrary subset of the additions.
    any: [i128; 2],
}

pub struct Counter {
    reads: Vec<Read>,
    initial: i128,
    /// The start time, acknowledgement time and amount of each addition that did not fail.
    additions: Vec<(u64, u64, i128)>,
    /// The time at which the last nonzero addition was acknowledged.
    added_until: u64,
    has_additions: bool,
    is_eventual: bool,
}

impl Counter {
    pub fn new(
        subject: &ObjectOperations<'_>,
        initial: i64,
        is_eventual: bool,
    ) -> Result<Counter, String> {
        let mut counter = Counter {
            reads: Vec::new(),
            initial: initial.into(),
            additions: Vec::new(),
            added_until: 0,
            has_additions: false,
            is_eventual,
        };
        // Sweep over all invocations and completions in order, tracking the bounds.
        let mut events: Vec<(u64, bool, &Operation)> = Vec::new();
        for operation in &subject.operations {
            events.push((operation.start, false, operation));
            if operation.is_ok() {
                events.push((operation.stop, true, operation));
            }
        }
        events.sort_by_key(|&(timestamp, is_end, _)| (timestamp, is_end));
        let initial = i128::from(initial);
        let (mut exact, mut any) = ([initial; 2], [initial; 2]);
        let mut sure: HashMap<u64, [i128; 2]> = HashMap::new();
        for (timestamp, is_end, operation) in events {
            if operation.function == "read" {
                if !is_end {
                    sure.insert(timestamp, [any[0] - exact[0], any[1] - exact[1]]);
                    continue;
                }
                // Additions that were acknowledged before the read started narrow the bounds.
                let [low, high] = sure[&operation.start];
                counter.reads.push(Read {
                    start: operation.start,
                    stop: operation.stop,
                    is_final: operation.is_final,
                    value: if operation.answer().is_nil() {
                        initial
                    } else {
                        integer(operation.answer(), subject.symbols)
                            .ok_or("a read did not return a number")?
                            .into()
                    },
                    exact: [any[0] - low, any[1] - high],
                    any,
                });
                continue;
            }
            let amount = i128::from(if operation.asked().is_nil() {
                1
            } else {
                integer(operation.asked(), subject.symbols)
                    .ok_or("the delta of an `add` operation is not a number")?
            });
            let amount = match &*operation.function {
                "add" | "inc" => amount,
                "dec" => -amount,
                _ => {
                    return Err(format!(
                        "event {} is not a counter operation",
                        operation.start
                    ));
                }
            };
            if operation.is_failed() || amount == 0 {
                continue;
            }
            let (towards, away) = if amount > 0 { (1, 0) } else { (0, 1) };
            if is_end {
                exact[away] += amount;
                counter.added_until = timestamp;
            } else {
                exact[towards] += amount;
                any[towards] += amount;
                counter.has_additions = true;
                counter
                    .additions
                    .push((operation.start, operation.stop, amount));
            }
        }
        Ok(counter)
    }

    fn last(&self) -> impl Iterator<Item = &Read> {
        let last_start = self.reads.iter().map(|read| read.start).max().unwrap_or(0);
        let has_finals = self.reads.iter().any(|read| read.is_final);
        let is_last = move |read: &&Read| {
            if has_finals {
                read.is_final
            } else {
                read.stop >= last_start
            }
        };
        self.reads.iter().filter(is_last)
    }

    /// Returns whether the read equals the sum of all earlier additions and a subset of the concurrent ones, or
    /// `None` if there are too many subsets.
    fn is_complete(&self, read: &Read) -> Option<bool> {
        if !is_in(read, read.exact) {
            return Some(false);
        }
        let mut rest = read.value - self.initial;
        // The sums of all subsets of the concurrent additions, as inclusive ranges keyed by their lower bound.
        let mut sums = BTreeMap::from([(0, 0)]);
        for &(start, stop, amount) in &self.additions {
            if stop < read.start {
                rest -= amount;
            } else if start < read.stop {
                for (mut low, mut high) in sums
                    .clone()
                    .into_iter()
                    .map(|(low, high)| (low + amount, high + amount))
                {
                    while let Some((&other_low, &other_high)) = sums.range(..=high + 1).next_back()
                        && other_high + 1 >= low
                    {
                        sums.remove(&other_low);
                        (low, high) = (low.min(other_low), high.max(other_high));
                    }
                    sums.insert(low, high);
                }
                if sums.len() > RANGES_MAX {
                    return None;
                }
            }
        }
        Some(
            sums.range(..=rest)
                .next_back()
                .is_some_and(|(_, high)| rest <= *high),
        )
    }
}

fn is_in(read: &Read, [low, high]: [i128; 2]) -> bool {
    low <= read.value && read.value <= high
}

impl Definition for Counter {
    fn holds(&self) -> Result<bool, String> {
        let wrong = self.reads.iter().find(|read| {
            if self.is_eventual {
                !is_in(read, read.any)
            } else {
                !is_in(read, read.exact)
            }
        });
        if let Some(read) = wrong {
            return Err(format!(
                "the read invoked at event {} returned a value that is out of bounds, given the counter's additions",
                read.start
            ));
        }
        if self.is_eventual
            && self
                .last()
                .any(|read| self.is_complete(read) == Some(false))
        {
            return Err(
                "a final read returned a value that is not a possible sum of the additions to the counter"
                    .to_owned(),
            );
        }
        if self.has_additions && self.reads.is_empty() {
            return Err("the counter was never read".to_owned());
        }
        if self.is_eventual && self.reads.iter().all(|read| read.start < self.added_until) {
            return Err(
                "the last read started before the last addition was acknowledged".to_owned(),
            );
        }
        Ok(self.has_additions)
    }

    fn shows(
        &self,
        _: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        if pattern != "out-of-bounds" {
            return None;
        }
        let starts: Vec<u64> = operations
            .iter()
            .flatten()
            .map(|operation| operation.start)
            .collect();
        let named = self
            .reads
            .iter()
            .filter(|read| starts.contains(&read.start));
        let named: Vec<&Read> = named.collect();
        let is_impossible = match named[..] {
            [one] if self.is_eventual => !is_in(one, one.any),
            [one] => !is_in(one, one.exact),
            _ => false,
        };
        let are_last = named.iter().all(|read| read.is_final)
            || self.last().all(|read| starts.contains(&read.start));
        let are_wrong = named
            .iter()
            .all(|read| self.is_complete(read) == Some(false));
        Some(is_impossible || (self.is_eventual && !named.is_empty() && are_last && are_wrong))
    }

    /// Returns whether operations missing from the end of the history could explain the anomaly. In an
    /// `eventual-counter`, a stale last read could still be followed by a correct one, but a read that no subset of the
    /// additions explains is always wrong.
    fn is_final(&self, _: &str) -> bool {
        self.is_eventual && self.reads.iter().all(|read| is_in(read, read.any))
    }
}

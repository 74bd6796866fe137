//! Verifies the patterns that prove a queue or lock history non-linearizable. [`crate::certificate`] describes them,
//! and [`super::growing`] verifies those of sets and counters.

use rustc_hash::{FxHashMap, FxHashSet};

use super::history::History;
use super::operation::{Effect, Number, Operation};
use super::{Certificate, Proof, at, before, dequeue_range, growing, unknown};
use crate::history::stream::Value;

/// Returns whether this module handles the patterns of a model.
pub(super) fn has(model: &str) -> bool {
    matches!(
        model,
        "fifo-queue" | "unordered-queue" | "priority-queue" | "set" | "counter" | "mutex"
    )
}

/// Checks a proof that one queue or lock is not linearizable.
pub(super) fn refute(
    certificate: &Certificate,
    history: &History,
    operations: &[Operation],
    proof: &Proof,
) -> Result<String, String> {
    let ids = proof
        .ops
        .iter()
        .map(|position| {
            position
                .map(|position| at(operations, position))
                .transpose()
        })
        .collect::<Result<Vec<Option<usize>>, String>>()?;
    let model = certificate.model.as_str();
    let pattern = proof.pattern.as_str();
    let refuted = match model {
        "set" => growing::Set::new(history, operations)?.refute(pattern, &named(&ids)?)?,
        "counter" => growing::counter(operations, pattern, &named(&ids)?)?,
        "mutex" if pattern == "crowded" => crowded(operations, &ids)?,
        "mutex" => return Err(unknown(pattern)),
        _ => {
            let resolved = match (pattern, &ids[..]) {
                // The two dequeues may belong to the same drain.
                ("taken-twice", &[Some(first), Some(second)]) => vec![first, second],
                _ => named(&ids)?,
            };
            Queue::new(model, history, operations).refute(pattern, &resolved)?
        }
    };
    if refuted {
        Ok(format!(
            "{pattern}: the values and times match the certificate"
        ))
    } else {
        Err(format!(
            "the listed operations do not form the pattern {pattern:?}"
        ))
    }
}

fn named(ids: &[Option<usize>]) -> Result<Vec<usize>, String> {
    let resolved: Option<Vec<usize>> = ids.iter().copied().collect();
    let resolved = resolved.ok_or(
        "the proof lists the initial state (null) where its pattern requires an operation",
    )?;
    let distinct: FxHashSet<usize> = resolved.iter().copied().collect();
    if distinct.len() == resolved.len() {
        Ok(resolved)
    } else {
        Err("the proof lists an operation twice".to_owned())
    }
}

/// The values of a queue, with their enqueues and dequeues.
struct Queue<'a> {
    model: &'a str,
    history: &'a History,
    operations: &'a [Operation],
    puts: FxHashMap<Number, Vec<usize>>,
    takes: FxHashMap<Number, Vec<usize>>,
    /// The sorted invocation indexes of the indeterminate dequeues.
    unseen: Vec<u64>,
}

impl<'a> Queue<'a> {
    fn new(model: &'a str, history: &'a History, operations: &'a [Operation]) -> Self {
        let mut queue = Queue {
            model,
            history,
            operations,
            puts: FxHashMap::default(),
            takes: FxHashMap::default(),
            unseen: Vec::new(),
        };
        for (id, operation) in operations.iter().enumerate() {
            match operation.did {
                Effect::Enqueue(value) => queue.puts.entry(value).or_default().push(id),
                Effect::Dequeue(Some(value)) => queue.takes.entry(value).or_default().push(id),
                Effect::DequeueUnseen => queue.unseen.push(operation.invoked),
                _ => {}
            }
        }
        queue
    }

    /// Returns the value of an enqueue, or an error if another operation enqueues the same value.
    fn put(&self, id: usize) -> Result<Number, String> {
        match self.operations[id].did {
            Effect::Enqueue(value) if self.puts[&value].len() == 1 => Ok(value),
            _ => Err(
                "the proof refers to an operation that is not the only enqueue of its value"
                    .to_owned(),
            ),
        }
    }

    fn take(&self, id: usize) -> Result<Number, String> {
        match self.operations[id].did {
            Effect::Dequeue(Some(value)) => Ok(value),
            _ => Err("the proof refers to an operation that did not dequeue a value".to_owned()),
        }
    }

    /// Returns the dequeue of `value` in the drain that starts at `first`, or else `first` itself.
    fn of_value(&self, first: usize, value: Number) -> usize {
        let takes = self.takes.get(&value).into_iter().flatten().copied();
        let mut same = takes.filter(|&id| self.place(id) == self.place(first));
        same.next().unwrap_or(first)
    }

    fn place(&self, id: usize) -> u64 {
        self.operations[id].invoked
    }

    /// Returns whether both dequeues belong to the same drain and `id` is the later one.
    fn is_later(&self, id: usize, than: usize) -> bool {
        self.place(id) == self.place(than) && self.operations[id].nth > self.operations[than].nth
    }

    fn refute(&self, pattern: &str, ids: &[usize]) -> Result<bool, String> {
        match (pattern, ids) {
            ("thin-air", &[take]) => {
                let mut takes = dequeue_range(self.operations, take).map(|id| self.take(id));
                Ok(takes.any(|value| value.is_ok_and(|value| !self.puts.contains_key(&value))))
            }
            ("taken-twice", &[first, second]) => {
                let is_other = |one: usize, other: usize| {
                    one != other && self.place(other) == self.place(second)
                };
                Ok(dequeue_range(self.operations, first).any(|one| {
                    let Ok(value) = self.take(one) else {
                        return false;
                    };
                    let once = self.puts.get(&value).is_none_or(|puts| puts.len() == 1);
                    once && self.takes[&value].iter().any(|&other| is_other(one, other))
                }))
            }
            ("backwards", &[put, take]) => {
                let value = self.put(put)?;
                let take = self.of_value(take, value);
                let same = value == self.take(take)?;
                Ok(same && before(&self.operations[take], &self.operations[put]))
            }
            ("overtaken", &[put, take, ref stayed @ ..]) if self.model == "fifo-queue" => {
                let take = self.of_value(take, self.put(put)?);
                self.overtaken(put, take, stayed)
            }
            ("never-free", &[culprit, ref there @ ..]) => {
                let ranks = self.ranks()?;
                let mut dequeues = dequeue_range(self.operations, culprit).rev();
                let refuted = |id| self.never_free(id, there, &ranks);
                // The proof holds if any one of a drain's dequeues is impossible.
                let found = dequeues.find_map(|id| refuted(id).ok().filter(|&refuted| refuted));
                found.map_or_else(|| refuted(culprit), Ok)
            }
            _ => Err(unknown(pattern)),
        }
    }

    /// Checks for a FIFO violation in which the value enqueued by `put` and dequeued by `take` overtook an older value.
    /// All enqueues in `stayed` must have completed before `put` started, and at least one of their values must still
    /// have been in the queue when `take` completed.
    fn overtaken(&self, put: usize, take: usize, stayed: &[usize]) -> Result<bool, String> {
        if self.put(put)? != self.take(take)? {
            return Ok(false);
        }
        let end = self.operations[take].completed.unwrap_or(u64::MAX);
        let mut one_is_taken_later = false;
        for &id in stayed {
            let value = self.put(id)?;
            if !before(&self.operations[id], &self.operations[put]) {
                return Ok(false);
            }
            for &taken in self.takes.get(&value).into_iter().flatten() {
                if self.operations[taken].invoked < end && !self.is_later(taken, take) {
                    return Ok(false);
                }
                one_is_taken_later = true;
            }
        }
        let unseen = self.unseen.partition_point(|&invoked| invoked < end);
        Ok(one_is_taken_later || unseen < stayed.len())
    }

    /// Checks that the dequeue `culprit` returned an impossible result: an empty queue, or a value without the highest
    /// priority. This is the case if, at every instant of the dequeue, the queue holds a value from one of the enqueues
    /// in `there` that should have been returned instead.
    fn never_free(
        &self,
        culprit: usize,
        there: &[usize],
        ranks: &FxHashMap<usize, usize>,
    ) -> Result<bool, String> {
        let operation = &self.operations[culprit];
        let number = |value: Number| Value::over(&self.history.values.all[value as usize]).int();
        let (mut now, mut greater_than) = (operation.invoked, None);
        match operation.did {
            Effect::Dequeue(None) => {}
            Effect::Dequeue(Some(value)) if self.model == "priority-queue" => {
                let [put] = self.puts.get(&value).map_or(&[][..], |puts| puts) else {
                    return Err(
                        "the proof's dequeue returned a value that was not enqueued exactly once"
                            .to_owned(),
                    );
                };
                now = now.max(self.operations[*put].invoked);
                greater_than = number(value);
            }
            _ => return Ok(false),
        }
        let mut intervals = Vec::with_capacity(there.len());
        for &id in there {
            let value = self.put(id)?;
            let start = self.operations[id]
                .completed
                .ok_or("the proof refers to an indeterminate enqueue")?;
            if greater_than.is_some_and(|than| number(value).is_none_or(|here| here <= than)) {
                return Ok(false);
            }
            let mut takes = self.takes.get(&value).into_iter().flatten();
            let until = if takes.any(|&taken| self.is_later(taken, culprit)) {
                u64::MAX
            } else {
                self.until(value, id, ranks)
            };
            intervals.push((start, until));
        }
        intervals.sort_unstable();
        let end = operation
            .completed
            .ok_or("the dequeue in the proof never completed")?;
        let mut intervals = intervals.into_iter().peekable();
        let mut reached = now;
        while now <= end {
            while let Some((_, until)) = intervals.next_if(|&(start, _)| start < now) {
                reached = reached.max(until);
            }
            // No listed value is definitely in the queue at `now`, so the dequeue could have taken effect then. This
            // includes the instant at which one value's interval ends and the next one starts.
            if reached <= now {
                return Ok(false);
            }
            now = reached;
        }
        Ok(true)
    }

    /// Returns the rank, by completion time, of each enqueue whose value has no known dequeue.
    fn ranks(&self) -> Result<FxHashMap<usize, usize>, String> {
        let mut left = Vec::new();
        for (value, puts) in &self.puts {
            let &[put] = &puts[..] else {
                return Err(
                    "the proof requires unique values, but a value was enqueued more than once"
                        .to_owned(),
                );
            };
            if let Some(completed) = self.operations[put].completed
                && !self.takes.contains_key(value)
            {
                left.push((completed, put));
            }
        }
        left.sort_unstable();
        Ok((0..)
            .zip(left)
            .map(|(rank, (_, put))| (put, rank))
            .collect())
    }

    /// Returns the earliest time at which a value may have left the queue.
    ///
    /// A value without a known dequeue may have been taken by an indeterminate dequeue. In a priority queue, any of
    /// these may have taken it. In other queues, the nth such value is matched with the nth indeterminate dequeue. That
    /// matching removes values as early as possible, so it cannot cause a false violation.
    fn until(&self, value: Number, put: usize, ranks: &FxHashMap<usize, usize>) -> u64 {
        let takes = self.takes.get(&value).into_iter().flatten();
        if let Some(&first) = takes.min_by_key(|&&id| self.operations[id].invoked) {
            return self.operations[first].invoked;
        }
        let unseen = match (self.model, ranks.get(&put)) {
            ("priority-queue", _) => self.unseen.first(),
            (_, Some(&rank)) => self.unseen.get(rank),
            (_, None) => None,
        };
        unseen.copied().unwrap_or(u64::MAX)
    }
}

/// Checks that a time window contains too many acquires or too many releases. Acquires and releases must alternate,
/// starting with an acquire.
fn crowded(operations: &[Operation], ids: &[Option<usize>]) -> Result<bool, String> {
    let from_beginning = ids.first() == Some(&None);
    let within = named(&ids[usize::from(from_beginning)..])?;
    let &first = within.first().ok_or("the proof lists no operations")?;
    let acquires = operations[first].did == Effect::Acquire;
    let mut window = (u64::MAX, 0);
    for &id in &within {
        let operation = &operations[id];
        let completed = operation
            .completed
            .ok_or("an operation listed in the proof never completed")?;
        if (operation.did == Effect::Acquire) != acquires {
            return Ok(false);
        }
        window = (window.0.min(operation.invoked), window.1.max(completed));
    }
    let (start, end) = if from_beginning {
        (0, window.1)
    } else {
        window
    };
    let others = operations.iter().filter(|operation| {
        (operation.did == Effect::Acquire) != acquires
            && operation.invoked < end
            && operation
                .completed
                .is_none_or(|completed| completed > start)
    });
    let needed = if from_beginning && !acquires {
        within.len()
    } else {
        within.len() - 1
    };
    Ok(others.count() < needed)
}

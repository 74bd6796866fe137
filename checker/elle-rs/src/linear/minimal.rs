//! Minimizes counterexamples using only sound reductions. A linearizable history stays linearizable if it is truncated,
//! if reads are removed, or if a value is removed along with all operations that wrote, read or dequeued it. Removing a
//! single update is not sound, because a read of its value would have no writer.

use rustc_hash::{FxHashMap, FxHashSet};

use super::model::{NEVER, Operation, Question};
use super::ops::{Op, OpKind};
use super::search::{Found, Searchable};
use super::values::ValueId;

/// The limits on minimization: the number of searches for a smaller counterexample, and the number of steps per search.
const SEARCHES_MAX: usize = 64;
const STEPS: u64 = 100_000;

/// Returns a small set of conflicting operations, starting with the one whose result is impossible. `values_apart` is
/// true if the operations on one value can be removed without affecting the results of the others.
pub(super) fn conflict(
    model: &dyn Searchable,
    question: &Question<Op>,
    culprit: u32,
    values_apart: bool,
) -> Vec<u32> {
    let all = (0..question.operations.len() as u32).collect();
    let mut conflict = Conflict {
        model,
        question,
        kept: until_return(model, question, all, culprit),
        culprit,
    };
    conflict.remove_reads();
    if values_apart {
        conflict.remove_values();
    }
    culprit_first(conflict.kept, conflict.culprit)
}

struct Conflict<'a> {
    model: &'a dyn Searchable,
    question: &'a Question<Op>,
    kept: Vec<u32>,
    culprit: u32,
}

impl Conflict<'_> {
    fn op(&self, id: u32) -> Op {
        let class = self.question.operations[id as usize].class;
        self.question.classes[class as usize]
    }

    /// Removes the selected operations, provided that the remaining ones still conflict.
    fn leave_out(&mut self, out: impl Fn(u32) -> bool) -> bool {
        let without: Vec<u32> = self.kept.iter().copied().filter(|&id| !out(id)).collect();
        let found = impossible(self.model, self.question, &without, self.culprit);
        if let Some(found) = found {
            self.kept = until_return(self.model, self.question, without, found);
            self.culprit = found;
        }
        found.is_some()
    }

    fn remove_reads(&mut self) {
        let mut chunk = self.kept.len();
        let mut searches = 0;
        while chunk > 0 && searches < SEARCHES_MAX {
            let mut start = 0;
            while start < self.kept.len() && searches < SEARCHES_MAX {
                let end = (start + chunk).min(self.kept.len());
                let mut out = self.kept[start..end].to_vec();
                out.retain(|&id| id != self.culprit && looks(self.model, self.question, id));
                start = end;
                if out.is_empty() {
                    continue;
                }
                searches += 1;
                let before = self.kept.len();
                if self.leave_out(|id| out.binary_search(&id).is_ok()) {
                    start = start.saturating_sub(before - self.kept.len());
                }
            }
            chunk /= 2;
        }
    }

    fn remove_values(&mut self) {
        let has_values = |&id: &u32| values(self.op(id)).is_some();
        if !self.kept.iter().all(has_values) {
            return;
        }
        let mut values: Vec<ValueId> = self
            .kept
            .iter()
            .filter_map(|&id| self.changes(id))
            .collect();
        values.sort_unstable();
        values.dedup();
        let mut chunk = values.len();
        let mut searches = 0;
        while chunk > 0 && searches < SEARCHES_MAX {
            let mut start = 0;
            while start < values.len() && searches < SEARCHES_MAX {
                let end = (start + chunk).min(values.len());
                let out = self.with_successors(&values[start..end]);
                if self.touches(self.culprit, &out) {
                    start = end;
                    continue;
                }
                searches += 1;
                let leave = |id: u32| self.touches(id, &out);
                let left: FxHashSet<u32> =
                    self.kept.iter().copied().filter(|&id| leave(id)).collect();
                if self.leave_out(|id| left.contains(&id)) {
                    values.retain(|value| !out.contains(value))
                } else {
                    start = end
                }
            }
            chunk /= 2;
        }
    }

    /// Returns the value that an operation writes, enqueues or dequeues.
    fn changes(&self, id: u32) -> Option<ValueId> {
        let op = self.op(id);
        match op.verb {
            OpKind::Enqueue | OpKind::Dequeue => Some(op.a),
            _ => op.puts(),
        }
    }

    fn touches(&self, id: u32, out: &FxHashSet<ValueId>) -> bool {
        let mut touched = values(self.op(id)).into_iter().flatten().flatten();
        touched.any(|value| out.contains(&value))
    }

    /// Returns the given values and all values that transitively replaced them.
    fn with_successors(&self, values: &[ValueId]) -> FxHashSet<ValueId> {
        let mut follows: FxHashMap<ValueId, Vec<ValueId>> = FxHashMap::default();
        for &id in &self.kept {
            let op = self.op(id);
            if op.verb == OpKind::Update {
                follows.entry(op.a).or_default().push(op.b);
            }
        }
        let mut out = FxHashSet::default();
        let mut waiting = values.to_vec();
        while let Some(value) = waiting.pop() {
            if out.insert(value) {
                waiting.extend(follows.get(&value).into_iter().flatten());
            }
        }
        out
    }
}

/// Returns the values that an operation writes, reads or dequeues, or `None` if its result also depends on other
/// values.
fn values(op: Op) -> Option<[Option<ValueId>; 2]> {
    match op.verb {
        OpKind::Read | OpKind::Write | OpKind::Enqueue | OpKind::Dequeue => {
            Some([Some(op.a), None])
        }
        OpKind::Update => Some([Some(op.a), Some(op.b)]),
        // These operations stay valid when values are removed from the history. Removing values only makes the queue
        // empty more often, and an indeterminate dequeue may have removed nothing.
        OpKind::DequeueNothing | OpKind::DequeueUnseen => Some([None, None]),
        _ => None,
    }
}

fn culprit_first(mut kept: Vec<u32>, culprit: u32) -> Vec<u32> {
    kept.retain(|&id| id != culprit);
    kept.insert(0, culprit);
    kept
}

/// Returns `culprit`, the operation with the impossible result, followed by the operations that may conflict with it.
pub(super) fn until(model: &dyn Searchable, question: &Question<Op>, culprit: u32) -> Vec<u32> {
    let all = (0..question.operations.len() as u32).collect();
    culprit_first(until_return(model, question, all, culprit), culprit)
}

fn looks(model: &dyn Searchable, question: &Question<Op>, id: u32) -> bool {
    let class = question.operations[id as usize].class;
    model.looks(&question.classes[class as usize])
}

/// Keeps the updates that were invoked before the operation with the impossible result completed, and the reads that
/// completed by then.
fn until_return(
    model: &dyn Searchable,
    question: &Question<Op>,
    ids: Vec<u32>,
    culprit: u32,
) -> Vec<u32> {
    let end = question.operations[culprit as usize].finish;
    ids.into_iter()
        .filter(|&id| {
            let operation = question.operations[id as usize];
            let returned = operation.finish <= end;
            operation.start < end && (returned || !looks(model, question, id))
        })
        .collect()
}

/// Returns the operation with an impossible result, if the operations in `ids` are not linearizable on their own.
fn impossible(
    model: &dyn Searchable,
    question: &Question<Op>,
    ids: &[u32],
    culprit: u32,
) -> Option<u32> {
    let end = question.operations[culprit as usize].finish;
    let part = Question {
        operations: ids
            .iter()
            .map(|&id| question.operations[id as usize])
            .map(|operation| Operation {
                finish: if operation.finish > end {
                    NEVER
                } else {
                    operation.finish
                },
                ..operation
            })
            .collect(),
        classes: question.classes.clone(),
    };
    match model.search(&part, STEPS) {
        Found::Impossible { culprit } => Some(ids[culprit as usize]),
        Found::Order(_) | Found::Exhausted { .. } => None,
    }
}

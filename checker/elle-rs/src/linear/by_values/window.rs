//! A depth-first search for a different order of a few operations.
//!
//! The search tries the operations in their current order, so it is fast if only a few must move. Its budget is small,
//! so a failure does not prove that no order exists.

use rustc_hash::FxHashSet;

use super::blocks::Id;
use super::register::{Effect, Operation};
use crate::history::Value;

/// The bit set of operations already placed, and the current value.
type State = (u128, Option<Value>);

pub(super) struct Search<'a> {
    operations: &'a [Operation],
    asked: Vec<Id>,
    /// For each operation, the bit set of operations that finished before it started.
    earlier: Vec<u128>,
    /// The operations that must appear in the order, that is, all except the indeterminate ones.
    required: u128,
    after: Option<Option<Value>>,
    steps: u64,
    visited: FxHashSet<State>,
    order: Vec<Id>,
}

impl<'a> Search<'a> {
    /// Creates a search over at most 128 operations, given in the order in which to try them. `after` is the required
    /// final value, if a later read depends on it.
    pub fn new(
        operations: &'a [Operation],
        candidates: Vec<Id>,
        after: Option<Option<Value>>,
        steps: u64,
    ) -> Self {
        let times: Vec<&Operation> = candidates
            .iter()
            .map(|&id| &operations[id as usize])
            .collect();
        let bits = |is: &dyn Fn(&Operation) -> bool| {
            let indexed = times.iter().enumerate();
            indexed
                .filter(|(_, operation)| is(operation))
                .fold(0u128, |bits, (index, _)| bits | 1 << index)
        };
        Search {
            earlier: times
                .iter()
                .map(|now| bits(&|other| other.finish < now.start))
                .collect(),
            required: bits(&|operation| !operation.is_pending()),
            operations,
            asked: candidates,
            after,
            steps,
            visited: FxHashSet::default(),
            order: Vec::new(),
        }
    }

    /// Searches for an order that starts from the value `before`.
    pub fn from(mut self, before: Option<Value>) -> Option<Vec<Id>> {
        self.go((0, before)).then_some(self.order)
    }

    /// Extends the order recursively. The depth is bounded by the number of operations, which is at most 128.
    fn go(&mut self, (mut done, value): State) -> bool {
        let length = self.order.len();
        self.apply_reads(&mut done, value);
        let ends = self.required & !done == 0 && self.after.is_none_or(|after| after == value);
        if ends {
            return true;
        }
        if self.visited.insert((done, value)) {
            for index in 0..self.asked.len() {
                let Some(put) = self.may_put(index, done, value) else {
                    continue;
                };
                let Some(steps) = self.steps.checked_sub(1) else {
                    break;
                };
                self.steps = steps;
                self.order.push(self.asked[index]);
                if self.go((done | 1 << index, Some(put))) {
                    return true;
                }
                self.order.pop();
            }
        }
        self.order.truncate(length);
        false
    }

    fn operation(&self, index: usize) -> &'a Operation {
        &self.operations[self.asked[index] as usize]
    }

    fn is_free(&self, index: usize, done: u128) -> bool {
        done & (1 << index) == 0 && self.earlier[index] & !done == 0
    }

    /// Places all reads that are currently possible. This needs a loop, because each read may unblock others.
    fn apply_reads(&mut self, done: &mut u128, value: Option<Value>) {
        let mut before = None;
        while before != Some(*done) {
            before = Some(*done);
            for index in 0..self.asked.len() {
                let is_read = match self.operation(index).effect {
                    Effect::Read { value: read } => read == value,
                    Effect::Refused { expected } => Some(expected) != value,
                    Effect::Write { .. } | Effect::Update { .. } => false,
                };
                if is_read && self.is_free(index, *done) {
                    *done |= 1 << index;
                    self.order.push(self.asked[index]);
                }
            }
        }
    }

    /// Returns the value that an operation writes, provided that the operation can come next and no remaining operation
    /// needs the current value.
    fn may_put(&self, index: usize, done: u128, value: Option<Value>) -> Option<Value> {
        if !self.is_free(index, done) {
            return None;
        }
        let put = match self.operation(index).effect {
            Effect::Write { value: put } => put,
            Effect::Update { old, value: put } if old == value => put,
            _ => return None,
        };
        let left = |other: &usize| *other != index && done & (1 << other) == 0;
        let needs = |other: usize| match self.operation(other).effect {
            Effect::Read { value: seen } => seen == value,
            Effect::Update { old, .. } => old == value && !self.operation(other).is_pending(),
            _ => false,
        };
        let brings = |other: usize| value.is_some() && self.operation(other).puts() == value;
        let indexes = || (0..self.asked.len()).filter(left);
        let forsakes = indexes().any(needs) && !indexes().any(brings);
        (!forsakes).then_some(put)
    }
}

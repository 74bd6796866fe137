//! Support for `:drain`, which dequeues values until the queue is empty and lists them in order in its response. A
//! drain is split into dequeues that all fall within the drain's interval. The last dequeue finds the queue empty.
//!
//! An indeterminate drain dequeued the values that it lists, and may have dequeued any others.

use super::ModelName;
use super::model::{Model, Time};
use super::ops::{Op, OpKind, unknown};
use super::values::{NIL, ValueId, Values};
use crate::history::stream::{Call, Outcome, Token};

pub(super) fn has(model: ModelName) -> bool {
    matches!(
        model,
        ModelName::FifoQueue | ModelName::UnorderedQueue | ModelName::PriorityQueue
    )
}

#[derive(Clone)]
pub(super) struct Drain {
    pub start: Time,
    /// The time of the completion, or [`NEVER`](super::model::NEVER) if the drain is indeterminate.
    pub finish: Time,
    pub place: u32,
    pub process: i64,
    /// The dequeued values, in order.
    pub taken: Vec<ValueId>,
    /// Whether the drain continued until the queue was empty. If not, it is a batch dequeue of several values.
    pub to_end: bool,
}

/// Returns the values that a drain dequeued, or `None` if it failed.
pub(super) fn taken(
    call: &Call<'_>,
    model: ModelName,
    values: &mut Values,
) -> Result<Option<Vec<ValueId>>, String> {
    if call.outcome == Outcome::Fail {
        return Ok(None);
    }
    let Some(parts) = call.output.parts() else {
        // A client that records each value as a separate dequeue completes the drain with `nil` or a keyword such as
        // `:exhausted`.
        return match call.output.token() {
            Token::Int(_) | Token::Word(_) => Err(unknown(
                call,
                "a :drain that returns the list of dequeued values",
            )),
            _ => Ok(Some(Vec::new())),
        };
    };
    let taken = parts.map(|value| match model {
        ModelName::PriorityQueue if value.int().is_none() => {
            Err(unknown(call, "integer priorities"))
        }
        _ => Ok(values.intern(value)),
    });
    taken.collect::<Result<_, _>>().map(Some)
}

/// Records which drain each dequeue of a part belongs to. For a dequeue `op`, the index into `links` is `op.b - 1`.
#[derive(Clone, Default)]
pub(super) struct Chain {
    /// For each dequeue, its drain and the number of earlier dequeues in that drain.
    links: Vec<(u32, u32)>,
    /// The positions at which drains were invoked.
    positions: Vec<u32>,
    /// The drains that may have dequeued a value or found the queue empty.
    effective: Vec<u32>,
    /// The drains that are batch dequeues.
    batches: Vec<u32>,
}

impl Chain {
    /// Adds the next drain. `is_effective` is true if it may have dequeued a value or found the queue empty.
    pub fn add(&mut self, drain: &Drain, is_effective: bool) {
        self.positions.push(drain.place);
        self.effective.extend(is_effective.then_some(drain.place));
        self.batches.extend((!drain.to_end).then_some(drain.place));
    }

    /// Creates the op for one dequeue of a drain.
    pub fn op(&mut self, verb: OpKind, a: ValueId, link: (u32, u32)) -> Op {
        self.links.push(link);
        let b = self.links.len() as ValueId;
        Op { verb, a, b }
    }

    fn link(&self, op: &Op) -> Option<(usize, u32)> {
        let at = op.b.checked_sub(1)?;
        let &(drain, nth) = self.links.get(at as usize)?;
        Some((drain as usize, nth))
    }

    /// Advances a drain by one dequeue. Returns `false` if `op` is not the drain's next dequeue.
    fn step(&self, done: &mut [u32], op: &Op) -> bool {
        let Some((drain, nth)) = self.link(op) else {
            return true;
        };
        let is_next = done[drain] == nth;
        done[drain] += u32::from(op.verb == OpKind::Dequeue);
        is_next
    }

    /// Returns whether `ops` preserves the order of the values within each drain.
    pub fn is_kept(&self, mut ops: impl Iterator<Item = Op>) -> bool {
        let mut done = vec![0; self.positions.len()];
        ops.all(|op| self.step(&mut done, &op))
    }

    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// Returns the positions of the drains that may have had an effect.
    pub fn effective(&self) -> impl Iterator<Item = u64> {
        self.effective.iter().map(|&position| position.into())
    }

    pub fn has(&self, position: u32) -> bool {
        self.positions.contains(&position) && !self.batches.contains(&position)
    }
}

/// A queue model in which each drain must dequeue its values in order.
pub(super) struct Drained<'a, M> {
    pub model: M,
    pub chain: &'a Chain,
}

impl<M: Model<Op = Op>> Model for Drained<'_, M> {
    type Op = Op;
    /// The contents of the queue, and the number of values that each drain has dequeued.
    type State = (M::State, Vec<u32>);

    fn initial(&self) -> Self::State {
        (self.model.initial(), vec![0; self.chain.positions.len()])
    }

    fn step(&self, (queue, done): &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        let mut done = done.clone();
        if self.chain.step(&mut done, op) {
            let plain = Op { b: NIL, ..*op };
            let next = &mut |queue| next((queue, done.clone()));
            self.model.step(queue, &plain, next);
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        self.model.only_looks(op)
    }
}

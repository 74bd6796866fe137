//! Models of ordered queues.

use crate::linear::model::Model;
use crate::linear::ops::{Op, OpKind};
use crate::linear::values::{ValueId, Values};

/// A FIFO queue that is initially empty.
pub struct FifoQueueModel;

impl Model for FifoQueueModel {
    type Op = Op;
    /// The values, oldest first.
    type State = Vec<ValueId>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, now: &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        match op.verb {
            OpKind::Enqueue => {
                let mut state = now.clone();
                state.push(op.a);
                next(state);
            }
            OpKind::Dequeue if now.first() == Some(&op.a) => next(now[1..].to_vec()),
            OpKind::DequeueUnseen if !now.is_empty() => next(now[1..].to_vec()),
            OpKind::DequeueNothing if now.is_empty() => next(Vec::new()),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        op.verb == OpKind::DequeueNothing
    }
}

/// A queue that is initially empty and returns the greatest number first.
pub struct PriorityQueueModel<'a> {
    /// The value table, used to look up the numbers in requests and responses.
    pub values: &'a Values,
}

impl PriorityQueueModel<'_> {
    fn number(&self, op: &Op) -> i64 {
        self.values.int(op.a).unwrap_or_default()
    }
}

impl Model for PriorityQueueModel<'_> {
    type Op = Op;
    /// The sorted numbers.
    type State = Vec<i64>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, now: &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        let rest = || now[..now.len() - 1].to_vec();
        match op.verb {
            OpKind::Enqueue => {
                let number = self.number(op);
                let mut state = now.clone();
                let at = state.partition_point(|&other| other < number);
                state.insert(at, number);
                next(state);
            }
            OpKind::Dequeue if now.last() == Some(&self.number(op)) => next(rest()),
            OpKind::DequeueUnseen if !now.is_empty() => next(rest()),
            OpKind::DequeueNothing if now.is_empty() => next(Vec::new()),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        op.verb == OpKind::DequeueNothing
    }
}

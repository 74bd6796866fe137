//! The interface between the search and the objects that it checks.

use std::hash::Hash;

/// A sequential specification of an object, on which each operation takes effect atomically.
///
/// An operation includes its result, so a step either produces that result or is impossible. A model may be
/// nondeterministic, in which case a step has several outcomes.
pub trait Model: Sync {
    /// An operation together with its result. Equal operations must be interchangeable.
    type Op: Clone + Eq + Hash + Send + Sync;
    /// A state of the object. Equal states must behave identically.
    type State: Clone + Eq + Hash + Send;

    /// Returns the initial state.
    fn initial(&self) -> Self::State;

    /// Calls `next` with each possible state after the operation. `next` is never called if the operation cannot
    /// produce its result in this state.
    fn step(&self, state: &Self::State, op: &Self::Op, next: &mut dyn FnMut(Self::State));

    /// Replaces operations with simpler ones that are equivalent within this history. Operations that become equal
    /// are interchangeable, which shortens the search.
    fn simplify(&self, _ops: &mut [Self::Op]) {}

    /// Returns whether the operation is read-only. The search never branches on a read-only operation.
    fn only_looks(&self, op: &Self::Op) -> bool;
}

/// A logical time, which is the position of an entry in the history plus one. 0 precedes all events.
pub type Time = u32;

/// The completion time of a pending (indeterminate) operation, which is later than all events.
pub const NEVER: Time = u32::MAX;

/// One operation of a [`Question`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The time of the invocation.
    pub start: Time,
    /// The time of the completion, or [`NEVER`] if the operation is pending.
    pub finish: Time,
    /// The index of the operation's class in [`Question::classes`].
    pub class: u32,
}

impl Operation {
    /// Returns whether the operation is pending, meaning that it may or may not have taken effect.
    pub fn is_pending(&self) -> bool {
        self.finish == NEVER
    }
}

/// The input of a search, which is a set of operations to linearize. Each must take effect between its invocation and
/// its completion. A pending operation may take effect at any time after its invocation, or never.
#[derive(Clone, Debug)]
pub struct Question<O> {
    /// The operations in invocation order. All times are distinct.
    pub operations: Vec<Operation>,
    /// The distinct operations, including their results.
    pub classes: Vec<O>,
}

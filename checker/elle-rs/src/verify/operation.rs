//! The verifier's representation of operations.

/// The number that identifies an interned value.
pub(super) type Number = u32;

/// The number of `nil`.
pub(super) const NIL: Number = 0;

/// The effect of an operation, according to its response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Effect {
    /// Read a value.
    Read(Number),
    Write(Number),
    /// Replaced the first value with the second.
    Update(Number, Number),
    /// A compare-and-set that did not find this expected value.
    Refused(Number),
    Append(Number),
    Delete,
    /// Holds (is write, key, value) for each step.
    Transaction(Vec<(bool, Number, Number)>),
    Acquire,
    Release,
    /// Added an element. The flag is set if the response shows that the element was absent.
    Insert(Number, bool),
    Remove(Number),
    Contains(Number, bool),
    /// Read the size of a set.
    Size(i64),
    Enqueue(Number),
    /// Took a value, or found the queue empty (`None`).
    Dequeue(Option<Number>),
    DequeueUnseen,
    /// Added to a counter.
    Plus(i64),
    /// Added the first number to a counter. The second number is the resulting value.
    PlusTo(i64, i64),
    Count(i64),
}

impl Effect {
    /// Returns whether the operation is read-only.
    pub fn looks(&self) -> bool {
        match self {
            Effect::Read(_)
            | Effect::Refused(_)
            | Effect::Contains(..)
            | Effect::Size(_)
            | Effect::Dequeue(None)
            | Effect::Count(_) => true,
            Effect::Transaction(steps) => steps.iter().all(|&(write, ..)| !write),
            _ => false,
        }
    }
}

pub(super) struct Operation {
    pub invoked: u64,
    /// The number of earlier dequeues in the same drain.
    pub nth: u32,
    /// The index of the completion event, or `None` if the operation is pending.
    pub completed: Option<u64>,
    pub ok: bool,
    pub did: Effect,
}

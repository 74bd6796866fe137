//! The representation of register operations used by the algorithms for unique values.

use crate::history::Value;
use crate::linear::model::{NEVER, Time};

/// The time of the initial write, before every event.
pub(super) const BEGINNING: Time = 0;

/// The effect of an operation, according to its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Read `value`.
    Read { value: Option<Value> },
    /// Wrote `value` unconditionally. This is a write, or an indeterminate swap, whose old value is unknown.
    Write { value: Value },
    /// Replaced `old` with `value`. This is a swap, or a compare-and-set that succeeded or may have succeeded.
    Update { old: Option<Value>, value: Value },
    /// Found a value other than `expected`, and changed nothing.
    Refused { expected: Value },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation {
    pub start: Time,
    pub finish: Time,
    pub effect: Effect,
}

impl Operation {
    pub fn is_pending(&self) -> bool {
        self.finish == NEVER
    }

    /// Returns the value that the operation writes, if any.
    pub fn puts(&self) -> Option<Value> {
        match self.effect {
            Effect::Write { value } | Effect::Update { value, .. } => Some(value),
            Effect::Read { .. } | Effect::Refused { .. } => None,
        }
    }
}

//! Duplicate writes, which the audit finds on the disks and the history checkers use to explain stale values.

use elle_rs::history::{Key, Value};

/// A value that the store wrote twice, although the client sent it once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenTwice {
    /// The client's key.
    pub key: Key,
    pub value: Value,
    /// The invocation index of the operation that wrote the value.
    pub op: Option<u64>,
    /// The times of the value's first and last commit, in milliseconds since the Unix epoch.
    pub times_ms: [u64; 2],
    /// The value that overwrote the last copy of this value, if any.
    pub replaced_by: Option<Value>,
}

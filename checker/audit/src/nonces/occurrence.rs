//! The results of nonce registry queries: where envelopes were found, and which pairs were reused.

use std::fmt;

use super::pair::Pair;

/// Where an envelope was found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NonceOccurrence {
    /// The run or directory that was audited.
    pub run: String,
    pub node: String,
    /// The kind of location, such as `tables` or `log`.
    pub place: String,
    pub path: String,
}

impl fmt::Display for NonceOccurrence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NonceOccurrence {
            run,
            node,
            place,
            path,
        } = self;
        write!(f, "run {run}, {node} {place}, {path}")
    }
}

/// A (key, nonce) pair that was used to encrypt different messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reuse {
    pub pair: Pair,
    /// Where each message was first found, in order of discovery. Holds between 2 and 8 occurrences.
    pub seen: Vec<NonceOccurrence>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Added {
    /// The number of (key, nonce) pairs that were not yet in the registry.
    pub new: u64,
    /// The number of pairs that were already known with the same tag.
    pub known: u64,
    /// The nonce reuses that were found, either within this audit or between it and an earlier one.
    pub reuses: Vec<Reuse>,
}

//! Selects among the events that one kind of trial can cause.

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Call, KeyStep};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    Crash(Crash),
    /// A node misses a key rotation.
    MissedKey,
    /// A node misses a membership change.
    MissedMember,
    KeyStep(KeyStep),
}

/// A crash during a key change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crash {
    /// For a store file, [`Call::RotateStorage`] denotes `rotate-key`.
    pub call: Call,
    pub fault: &'static FaultKind,
    pub is_leader: bool,
}

impl Aim {
    pub(super) fn crash(&self) -> Option<Crash> {
        match self {
            Aim::Crash(crash) => Some(*crash),
            _ => None,
        }
    }
}

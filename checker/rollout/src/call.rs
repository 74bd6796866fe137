//! The calls of the encryption admin API.

use serde::{Deserialize, Serialize};

use crate::release::Release;

/// A call of the encryption admin API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "&'static str")]
pub enum Call {
    /// `bootstrap`: creates the first two keys and registers every member.
    Bootstrap,
    /// `enable-storage-envelope`: enables storage encryption (phase 1).
    EnableStorageEnvelope,
    /// `enable-raft-envelope`: enables Raft log encryption (phase 2).
    EnableRaftEnvelope,
    /// `rotate-storage`: activates a new storage key.
    RotateStorage,
    /// `rotate-raft`: activates a new Raft key.
    RotateRaft,
    /// `register-writer`: registers the leader's own epoch under the storage key again.
    RegisterWriter,
    /// `resync`: requests the leader's keys and changes nothing.
    Resync,
    /// `rewrap-deks`: wraps every key with the current KEK.
    RewrapDeks,
    /// `rewrite`: makes every member remove the data that is encrypted with inactive keys from its disk.
    Rewrite,
    /// `retire-dek`: retires the newest inactive storage key.
    RetireDek,
    /// `retire-raft-dek`: retires the newest inactive Raft key.
    RetireRaftDek,
}

impl Call {
    pub const ALL: [Call; 11] = [
        Call::Bootstrap,
        Call::EnableStorageEnvelope,
        Call::EnableRaftEnvelope,
        Call::RotateStorage,
        Call::RotateRaft,
        Call::RegisterWriter,
        Call::Resync,
        Call::RewrapDeks,
        Call::Rewrite,
        Call::RetireDek,
        Call::RetireRaftDek,
    ];

    /// Returns whether the call retires a key.
    pub const fn retires(self) -> bool {
        matches!(self, Call::RetireDek | Call::RetireRaftDek)
    }

    /// Returns whether the call was introduced in release 9.
    pub const fn is_lifecycle(self) -> bool {
        matches!(self.needs(), Release::R9)
    }

    /// Returns the oldest release that every member must run for the call to be accepted.
    pub const fn needs(self) -> Release {
        match self {
            Call::EnableStorageEnvelope => Release::R6D,
            Call::EnableRaftEnvelope => Release::R6E,
            Call::RewrapDeks | Call::Rewrite | Call::RetireDek | Call::RetireRaftDek => Release::R9,
            _ => Release::FIRST_WITH_KEYS,
        }
    }

    /// Returns the name used in plans.
    pub const fn as_str(self) -> &'static str {
        match self {
            Call::Bootstrap => "bootstrap",
            Call::EnableStorageEnvelope => "enable-storage-envelope",
            Call::EnableRaftEnvelope => "enable-raft-envelope",
            Call::RotateStorage => "rotate-storage",
            Call::RotateRaft => "rotate-raft",
            Call::RegisterWriter => "register-writer",
            Call::Resync => "resync",
            Call::RewrapDeks => "rewrap-deks",
            Call::Rewrite => "rewrite",
            Call::RetireDek => "retire-dek",
            Call::RetireRaftDek => "retire-raft-dek",
        }
    }
}

/// The error returned when a string is not the name of a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown call `{0}`; expected one of {names}", names = Call::ALL.map(Call::as_str).join(", "))]
pub struct UnknownCall(String);

impl std::str::FromStr for Call {
    type Err = UnknownCall;

    fn from_str(text: &str) -> Result<Self, UnknownCall> {
        let mut all = Call::ALL.into_iter();
        all.find(|call| call.as_str() == text)
            .ok_or_else(|| UnknownCall(text.to_owned()))
    }
}

impl TryFrom<String> for Call {
    type Error = UnknownCall;

    fn try_from(text: String) -> Result<Self, UnknownCall> {
        text.parse()
    }
}

impl From<Call> for &'static str {
    fn from(call: Call) -> Self {
        call.as_str()
    }
}

impl std::fmt::Display for Call {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

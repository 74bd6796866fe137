//! The replicated part of the sidecar's contents. It is a row of the state machine and is identical on all replicas at
//! the same log index. Snapshots include this row, so a node that installs a snapshot has the wrapped keys before it
//! applies any further entries, even though it skipped the encryption entries.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::payload::Purpose;

/// The row's key.
pub const KEY: &[u8] = b"!encryption|state";

/// The IDs of the active keys, where 0 means none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Active {
    /// The storage key's ID.
    pub storage: u32,
    /// The Raft key's ID.
    pub raft: u32,
}

impl Active {
    /// Returns the ID of the active key for a purpose.
    pub fn of(&self, purpose: Purpose) -> u32 {
        match purpose {
            Purpose::Storage => self.storage,
            Purpose::Raft => self.raft,
        }
    }
}

/// A key in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownKey {
    pub id: u32,
    /// What the key encrypts.
    pub purpose: Purpose,
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub wrapped: Bytes,
}

/// The replicated encryption state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct State {
    /// The index of the last applied bootstrap, rotation, cutover, rewrap or retirement.
    pub raft_applied_index: u64,
    /// Whether values are encrypted.
    pub storage_envelope_active: bool,
    /// The log index of the storage cutover.
    pub storage_envelope_cutover_index: u64,
    /// Entries after this index are encrypted. A value of 0 means that no entries are encrypted.
    pub raft_envelope_cutover_index: u64,
    /// The active keys.
    pub active: Active,
    /// All keys that have not been retired, in creation order.
    pub keys: Vec<KnownKey>,
    /// The IDs of the retired keys, which are never used again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<u32>,
    /// Whether a rewrap or a retirement has been applied. Earlier releases cannot install such a state.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_release_9: bool,
}

impl State {
    /// Returns true if the cluster has keys.
    pub fn is_bootstrapped(&self) -> bool {
        self.active.storage != 0
    }

    /// Returns true if the key with this ID is the active key of its purpose.
    pub fn is_active(&self, id: u32) -> bool {
        id == self.active.storage || id == self.active.raft
    }

    pub fn key(&self, id: u32) -> Option<&KnownKey> {
        self.keys.iter().find(|key| key.id == id)
    }
}

/// Serializes bytes as base64.
pub fn to_base64<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

/// Deserializes bytes from base64.
pub fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let text = String::deserialize(deserializer)?;
    STANDARD
        .decode(text)
        .map(Bytes::from)
        .map_err(serde::de::Error::custom)
}

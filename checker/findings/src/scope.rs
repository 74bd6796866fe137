//! The nodes, data and code that an occurrence concerns.

use std::collections::BTreeSet;
use std::ops::Not;

use keyquake_record::ReaderRole;
use keyquake_workloads::Protocol;
use serde::{Deserialize, Serialize};

/// The facts by which lists group findings under a probable cause. They affect neither IDs nor acceptances.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OccurrenceScope {
    pub nodes: BTreeSet<String>,
    /// The first Raft log entry that should have been encrypted.
    pub log_index: Option<u64>,
    /// For a crash, the first stack frame in the store's code.
    pub frame: Option<String>,
    /// The command, if only one fails or has a wrong response.
    pub command: Option<String>,
    /// The protocol, unless it is the default of the workload.
    pub protocol: Option<Protocol>,
    /// The data type of a collection, in the plural, if the violation involves at most one write and is therefore
    /// probably caused by a read.
    pub misread_type: Option<String>,
    /// For a stale read, the role of the node that served it.
    pub reader: Option<ReaderRole>,
    pub key_failure: Option<KeyFailure>,
    /// Whether clients saw a write take effect twice.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_duplicate: bool,
    /// Whether a read is stale only if concurrent writes were applied in the order that their responses imply.
    #[serde(skip_serializing_if = "Not::not")]
    pub may_be_lost_update: bool,
    /// Whether writes are missing after a power loss.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_after_power_loss: bool,
}

/// Why a node has the wrong keys or encryption phase. Each variant can cause the ones after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyFailure {
    /// The node started, although a startup guard should have stopped it.
    MissedGuard,
    MissingKeys,
    EncryptionOff,
}

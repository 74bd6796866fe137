//! The formats that keyquake both writes and reads: canaries, key files, wrapped keys, sidecars and node IDs.
//!
//! This is a separate crate, without clients or async code, because it is needed by two crates that must not depend on
//! each other. `systems` writes values and generates keys, and the auditor scans for the values and unwraps the keys.
//! No code is shared with the reference store.

pub mod canary;
pub mod cipher;
pub mod file_version;
pub mod keys;
pub mod node_id;
pub mod sidecar;
pub mod text_file;

use std::fmt;

/// The purpose of a data-encryption key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Values in the storage engine.
    Storage,
    /// Proposal payloads in the Raft log.
    Raft,
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Purpose::Storage => "storage",
            Purpose::Raft => "raft",
        })
    }
}

//! The messages that the `raft` crate sends and stores, wire-compatible with the upstream `raft-proto`. The upstream
//! crate needs `protobuf` 2 (see the sibling crate `protobuf`) and generates code in every build.

mod accessors;
mod changes;
pub mod eraftpb;

pub use changes::{ConfChangeI, conf_state_eq, new_conf_change_single};

/// The types that `raft::prelude` re-exports.
pub mod prelude {
    pub use crate::eraftpb::{
        ConfChange, ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2,
        ConfState, Entry, EntryType, HardState, Message, MessageType, Snapshot, SnapshotMetadata,
    };
}

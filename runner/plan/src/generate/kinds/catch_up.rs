//! Trials in which a running node misses steps of the rollout, and catches up from a snapshot.

use keyquake_nemesis::PAUSE;

use crate::Encryption;
use crate::generate::kind::{ClusterSize, Preferences, Snapshots, TrialKind};

pub static CATCH_UP: TrialKind = TrialKind {
    name: "catch-up",
    share: |store| if store.has_rollout { 2 } else { 0 },
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        levels: &[Encryption::Storage, Encryption::Raft],
        snapshots: Snapshots::Frequent,
        ..Preferences::ROLLOUT
    },
    has_steps: |_| true,
    // A restart would discard the state in memory that the snapshot has to replace.
    faults: &[|kind| kind == &PAUSE],
    ..TrialKind::BASE
};

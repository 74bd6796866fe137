//! Trials with operator steps in several Raft groups.

use crate::Encryption;
use crate::generate::kind::{ClusterSize, Preferences, TrialKind};

pub static GROUP_STEPS: TrialKind = TrialKind {
    name: "group-steps",
    share: |store| if store.has_raft_groups { 2 } else { 0 },
    prefers: Preferences {
        has_groups: true,
        size: ClusterSize::Tolerant,
        levels: &[Encryption::Keys, Encryption::Storage, Encryption::Raft],
        ..Preferences::NONE
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

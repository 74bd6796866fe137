//! Trials with random faults in several Raft groups.

use crate::generate::kind::{ClusterSize, Preferences, TrialKind};
use crate::generate::swarm::Swarm;

pub static GROUP_FAULTS: TrialKind = TrialKind {
    name: "group-faults",
    share: |store| if store.has_raft_groups { 2 } else { 0 },
    keeps_load: true,
    prefers: Preferences {
        has_groups: true,
        size: ClusterSize::Tolerant,
        ..Preferences::NONE
    },
    // All default workloads run, because only some of them have transactions across groups.
    schedule: |draft| Swarm::new(draft).apply(draft),
    ..TrialKind::BASE
};

//! Trials with random faults in several Raft groups.

use crate::generate::kind::{Preferences, TrialKind};

pub static GROUP_FAULTS: TrialKind = TrialKind {
    name: "group-faults",
    about: "Any faults, in several Raft groups",
    share: |store| if store.has_raft_groups { 1 } else { 0 },
    prefers: Preferences {
        has_groups: true,
        ..Preferences::NONE
    },
    ..TrialKind::BASE
};

//! Trials with random faults in a single Raft group.

use crate::generate::kind::TrialKind;

pub static ANY_FAULTS: TrialKind = TrialKind {
    name: "any-faults",
    about: "Any faults",
    share: |store| if store.has_rollout { 1 } else { 2 },
    ..TrialKind::BASE
};

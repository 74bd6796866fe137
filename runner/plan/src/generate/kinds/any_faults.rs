//! Trials with random faults in a single Raft group.

use crate::generate::kind::TrialKind;

pub static ANY_FAULTS: TrialKind = TrialKind {
    name: "any-faults",
    share: |_| 2,
    ..TrialKind::BASE
};

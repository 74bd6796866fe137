//! Trials that cut the power of a single node, where no replica can mask a lost write.

use keyquake_nemesis::{POWER_LOSS, RESTART};

use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};

pub static STANDALONE_POWER_LOSSES: TrialKind = TrialKind {
    name: "standalone-power-losses",
    share: |_| 1,
    prefers: Preferences::of_size(ClusterSize::Single),
    faults: &[|kind| kind == &POWER_LOSS, |kind| kind == &RESTART],
    other_faults: OtherFaults::Untried,
    schedule: super::crashes::schedule,
    ..TrialKind::BASE
};

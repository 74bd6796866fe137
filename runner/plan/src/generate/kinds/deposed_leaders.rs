//! Trials in which clients of every protocol keep using a leader that the other nodes replace.

use keyquake_nemesis::{PARTITION_ONE, PAUSE, PlannedFault, Target};

use crate::generate::episodes::BRIEF;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::TrialScript;
use crate::generate::variety::WorkloadSet;

pub static DEPOSED_LEADERS: TrialKind = TrialKind {
    name: "deposed-leaders",
    share: |store| if store.reports_leader { 1 } else { 0 },
    is_in_gates: false,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    faults: &[|kind| kind == &PAUSE, |kind| kind == &PARTITION_ONE],
    other_faults: OtherFaults::None,
    workloads: WorkloadSet::EachProtocol,
    script: Some(script),
    ..TrialKind::BASE
};

/// The time for the deposed leader to rejoin, in milliseconds.
const REJOIN: u64 = 3_000;

fn script(mut script: TrialScript<'_, '_>) {
    let kinds = script.faults(|kind| [&PAUSE, &PARTITION_ONE].contains(&kind));
    for kind in kinds.into_iter().cycle() {
        // The fault must continue for a while after the election.
        let hold = 2 * script.failover() + script.rng.between(BRIEF);
        if !script.add(hold, [PlannedFault::held(0, hold, kind, Target::Leader)]) {
            return;
        }
        script.at += REJOIN;
    }
}

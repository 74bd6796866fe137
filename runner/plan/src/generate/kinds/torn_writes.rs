//! Trials that cut the power while a node syncs a log record that spans several pages.

use keyquake_cluster::FileEvent;
use keyquake_nemesis::generate::FAULT_GAP;
use keyquake_nemesis::{PAUSE, POWER_LOSS, PlannedFault, Target, When};

use crate::generate::episodes::BRIEF;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::{TrialScript, file_trigger};
use crate::generate::variety::WorkloadSet;

pub static TORN_WRITES: TrialKind = TrialKind {
    name: "torn-writes",
    share: |store| if store.raft_log.file.is_some() { 1 } else { 0 },
    is_in_gates: false,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    faults: &[|kind| kind == &POWER_LOSS, |kind| kind == &PAUSE],
    other_faults: OtherFaults::None,
    workloads: WorkloadSet::WithSmallValues,
    script: Some(script),
    ..TrialKind::BASE
};

/// The duration of the fault that arms each trigger, in milliseconds.
const ARMING: u64 = 100;

fn script(mut script: TrialScript<'_, '_>) {
    let Some(log) = script.draft.store.raft_log.file.clone() else {
        return;
    };
    let nodes = u64::from(script.draft.plan.cluster.nodes);
    let faults = &script.draft.allowed.faults;
    if nodes < 3
        || !faults.contains(&&POWER_LOSS)
        || !faults.contains(&&PAUSE)
        || !script.has_file_triggers()
    {
        return;
    }
    // Always hit the same node, so that a majority remains if it does not recover.
    let node = script.rng.below(nodes);
    let [victim, other] = [node, (node + 1) % nodes].map(|node| Target::Nodes(vec![node as u16]));
    loop {
        // A trigger is armed with the preceding entry that has a start time.
        let arming = PlannedFault::held(0, ARMING, &PAUSE, other.clone());
        let trigger = file_trigger(log.clone(), Some(FileEvent::Tearable), 1);
        let loss = PlannedFault {
            when: Some(When {
                trigger,
                within: None,
            }),
            ..PlannedFault::generated(&mut script.rng, 0, BRIEF.0, &POWER_LOSS, victim.clone())
        };
        if !script.add(script.failover() / 2 + FAULT_GAP.1, [arming, loss]) {
            return;
        }
    }
}

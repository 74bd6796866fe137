//! Trials that combine watches with the background work and the leader changes that affect them.

use keyquake_nemesis::generate::FAULT_GAP;
use keyquake_nemesis::{PlannedFault, Target};
use keyquake_workloads::{Protocol, WATCH};

use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::TrialScript;
use crate::generate::state::LoadChanges;
use crate::generate::variety::WorkloadSet;

pub static WATCHERS: TrialKind = TrialKind {
    name: "watchers",
    share: |store| {
        if store.capabilities(Protocol::Resp).watches {
            2
        } else {
            0
        }
    },
    is_in_gates: false,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    has_steps: |_| true,
    faults: &[|kind| kind.isolates.is_some()],
    other_faults: OtherFaults::None,
    workloads: WorkloadSet::All,
    script: Some(script),
    ..TrialKind::BASE
};

/// The time reserved for a task, in milliseconds.
const TASK: u64 = 1_000;
/// The operations per second unless the store is saturated.
const RATE: f64 = 200.0;

fn script(mut script: TrialScript<'_, '_>) {
    if let Some(mut load) =
        LoadChanges::start(script.draft).filter(|load| load.options.workload.is_empty())
    {
        load.plan.workloads.retain(|one| one.name == &WATCH);
        for workload in &mut load.plan.workloads {
            workload.rate = load.options.rate.unwrap_or(RATE);
        }
        if load.rng.once_in(2) {
            load.saturate(|_| true);
        }
    }
    let mut kinds = script
        .faults(|kind| kind.isolates.is_some())
        .into_iter()
        .cycle();
    while script.left() > 0 {
        let node = script.rng.below(script.draft.plan.cluster.nodes.into()) as u16;
        let tasks = Vec::from_iter(
            script
                .draft
                .steps
                .iter()
                .flat_map(|steps| steps.tasks(node)),
        );
        for task in script.rng.shuffled(&tasks) {
            script.add(TASK, [task]);
        }
        if let Some(kind) = kinds.next() {
            let hold = 2 * script.failover();
            let fault = PlannedFault::generated(&mut script.rng, 0, hold, kind, Target::Leader);
            script.add(hold, [fault]);
        }
        script.at += FAULT_GAP.1;
    }
}

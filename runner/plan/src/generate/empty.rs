//! Generates trials that restart a store before its first write. Recovery code that works on data often fails on files
//! that are empty or don't exist yet.

use std::time::Duration;

use keyquake_nemesis::{FaultKind, PlannedFault, SeededRng, Target};

use super::episodes::BRIEF;
use super::maintenance::MaintenanceSteps;
use super::state::LONG_ENOUGH;
use super::{TrialSchedule, swarm};
use crate::Plan;

const KEY: [u8; 32] = *b"keyquake empty   ________ plan 1";
const FIRST_AT: Duration = Duration::from_millis(500);

/// Restarts all nodes and rotates the key, in random order. The workloads and the other faults start afterwards.
pub fn restart_first(
    plan: &mut Plan,
    enabled: &[&'static FaultKind],
    steps: Option<&MaintenanceSteps>,
) {
    let mut rng = SeededRng::new(KEY, plan.seed);
    let mut first = Vec::from_iter(steps.and_then(|steps| steps.rotation.clone()));
    let restarts = enabled
        .iter()
        .filter(|kind| kind.stops_nodes() && kind.terminates_nodes);
    for kind in restarts.take(2) {
        let hold = rng.between(BRIEF);
        first.push(PlannedFault::generated(
            &mut rng,
            0,
            hold,
            kind,
            Target::All,
        ));
    }
    if first.is_empty() || plan.time < LONG_ENOUGH {
        return;
    }
    // The workloads get more than half of the trial.
    let interval = Duration::from_secs(plan.time.as_secs() / 7);
    let mut start = FIRST_AT;
    plan.faults = rng.shuffled(&first);
    for entry in &mut plan.faults {
        entry.at = start;
        start += interval;
    }
    let (time, nodes) = (plan.time - start, plan.cluster.nodes);
    for mut entry in swarm::generate(
        plan.seed,
        time,
        nodes,
        enabled,
        steps,
        TrialSchedule::Random,
        keyquake_systems::facts(plan.cluster.system).recovery_bound,
    ) {
        if entry.when.is_none() {
            entry.at += start;
        }
        plan.faults.push(entry);
    }
    // The probe writes too.
    plan.probe = false;
    for workload in &mut plan.workloads {
        workload.starts_at = start;
    }
}

//! Generates trials that restart a store before its first write. Recovery code that works on data often fails on files
//! that are empty or don't exist yet.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, RESTART, SeededRng, Target};

use crate::generate::draft::Draft;
use crate::generate::episodes::BRIEF;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::state::{LONG_ENOUGH, LoadChanges};
use crate::generate::swarm::{self, Swarm};

pub static EMPTY: TrialKind = TrialKind {
    name: "empty",
    share: |_| 1,
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::AtMostThree,
        is_encrypted: true,
        ..Preferences::NONE
    },
    has_steps: |store| store.maintenance.is_some(),
    faults: &[|kind| kind.is_crash, |kind| kind == &RESTART],
    other_faults: OtherFaults::Untried,
    schedule,
    ..TrialKind::BASE
};

const KEY: [u8; 32] = *b"keyquake empty   ________ plan 1";
const FIRST_AT: Duration = Duration::from_millis(500);

fn schedule(draft: &mut Draft<'_>) {
    Swarm::new(draft).apply(draft);
    if let Some(mut load) = LoadChanges::start(draft) {
        load.concentrate(false);
    }
    restart_first(draft);
}

/// Restarts all nodes and rotates the key, in random order. The workloads and the other faults start afterwards.
fn restart_first(draft: &mut Draft<'_>) {
    let (plan, enabled, steps) = (&mut draft.plan, &draft.allowed.faults, draft.steps.as_ref());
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
    let mut later = Swarm::new(draft);
    later.time -= start;
    for mut entry in swarm::generate(later, draft) {
        if entry.when.is_none() {
            entry.at += start;
        }
        draft.plan.faults.push(entry);
    }
    // The probe writes too.
    draft.plan.probe = false;
    for workload in &mut draft.plan.workloads {
        workload.starts_at = start;
    }
}

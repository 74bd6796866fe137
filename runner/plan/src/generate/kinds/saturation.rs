//! Trials in which one workload runs as fast as the store allows, while maintenance tasks follow each other.

use keyquake_workloads::COMMANDS;

use crate::generate::draft::Draft;
use crate::generate::episodes::Pattern;
use crate::generate::kind::{ClusterSize, Preferences, TrialKind};
use crate::generate::state::LoadChanges;
use crate::generate::swarm::{Swarm, Tasks};

pub static SATURATION: TrialKind = TrialKind {
    name: "saturation",
    share: |store| if store.tasks().is_empty() { 1 } else { 2 },
    is_in_gates: false,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    has_steps: |store| store.maintenance.is_some(),
    schedule,
    ..TrialKind::BASE
};

fn schedule(draft: &mut Draft<'_>) {
    let mut swarm = Swarm::with_patterns(draft, &[Pattern::Single]);
    swarm.tasks = Tasks::InSeries;
    swarm.apply(draft);
    if draft.request.options.rate.is_some() {
        return LoadChanges::vary(draft);
    }
    let Some(mut load) = LoadChanges::start(draft) else {
        return;
    };
    load.concentrate(false);
    let workloads = &mut load.plan.workloads;
    // Large values would stall a store that is under full load.
    if workloads.iter().any(|one| !one.large_values) {
        workloads.retain(|one| !one.large_values);
    }
    *workloads = load.rng.shuffled(workloads);
    load.saturate(|one| !one.large_values && one.name != &COMMANDS);
}

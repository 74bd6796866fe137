//! Trials in which each fault interrupts or overlaps a maintenance task.

use keyquake_nemesis::FULL_DISK;

use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::state::LoadChanges;
use crate::generate::swarm::{Swarm, Tasks};

pub static TASKS: TrialKind = TrialKind {
    name: "tasks",
    share: |store| {
        if !store.tasks().is_empty() || store.rotates_online() {
            2
        } else {
            0
        }
    },
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    has_steps: |_| true,
    faults: &[|kind| kind.is_crash, |kind| kind == &FULL_DISK],
    other_faults: OtherFaults::Untried,
    schedule,
    ..TrialKind::BASE
};

fn schedule(draft: &mut Draft<'_>) {
    let mut swarm = Swarm::new(draft);
    swarm.tasks = Tasks::UnderFaults;
    swarm.apply(draft);
    LoadChanges::vary(draft);
}

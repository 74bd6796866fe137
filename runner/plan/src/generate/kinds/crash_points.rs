//! Generates trials that crash a node at the disk operations of its tasks and key rotations. Two of these operations
//! can be less than a millisecond apart, so a delay rarely lands between them.
//!
//! Each step runs while the clients pause, so that the operations that a trigger counts are those of the step. If the
//! step has fewer operations than the trigger waits for, the node crashes once the clients write again.
//!
//! The campaign file must list `operator`, a crash, and a fault that mounts the nodes' disks.

use std::time::Duration;

use keyquake_nemesis::generate::last_heal;
use keyquake_nemesis::{FaultKind, PlannedFault, SeededRng, Target, When};
use keyquake_workloads::Load;

use crate::Plan;
use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::maintenance::{MaintenanceSteps, is_task};
use crate::generate::script::file_trigger;
use crate::generate::state::LoadChanges;
use crate::generate::swarm::Swarm;

pub static CRASH_POINTS: TrialKind = TrialKind {
    name: "crash-points",
    share: |store| {
        if !store.tasks().is_empty() || store.key_rotation().is_some() {
            3
        } else {
            0
        }
    },
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::AtMostThree,
        is_encrypted: true,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    faults: &[|kind| kind.is_crash, |kind| kind.is_crash],
    other_faults: OtherFaults::Untried,
    without_disks: Some(&super::tasks::TASKS),
    schedule,
    ..TrialKind::BASE
};

const KEY: [u8; 32] = *b"keyquake points  ________ plan 1";
/// The time of the first step, shortly after the first pause of [`Load::Pauses`] starts. All times are in milliseconds.
const FIRST_AT: u64 = 5_400;
/// The period of [`Load::Pauses`].
const PERIOD: usize = 8_000;
/// The timeout of a trigger, which outlasts the pause.
const WITHIN: u64 = 6_000;
/// The choices for the time that a node stays down. The longer one gives its peers time to notice.
const HOLDS: [u64; 2] = [200, 1_800];
/// The highest disk operation at which a task crashes. A task typically commits a few log entries or replaces a file.
const TASK_OPERATIONS: u64 = 16;
/// The highest disk operation at which a rotation crashes if it includes a shutdown and a start.
const RESTART_OPERATIONS: u64 = 64;

fn schedule(draft: &mut Draft<'_>) {
    Swarm::new(draft).apply(draft);
    if let Some(mut load) = LoadChanges::start(draft) {
        load.concentrate(false);
    }
    if let Some(steps) = draft.steps.as_ref().filter(|_| draft.allowed.has_disks) {
        replace_schedule(&mut draft.plan, &draft.allowed.faults, steps);
    }
}

/// Replaces the plan's schedule, unless there is no step to interrupt, no crash among the `enabled` faults, or no time.
fn replace_schedule(plan: &mut Plan, enabled: &[&'static FaultKind], steps: &MaintenanceSteps) {
    let mut rng = SeededRng::new(KEY, plan.seed);
    let crashes = Vec::from_iter(enabled.iter().copied().filter(|kind| kind.is_crash));
    let latest = last_heal(plan.time).saturating_sub(WITHIN + HOLDS[1]);
    let mut schedule = Vec::new();
    for at in (FIRST_AT..=latest).step_by(PERIOD) {
        let node = rng.below(plan.cluster.nodes.into()) as u16;
        let mut possible = Vec::from_iter(steps.tasks(node).chain(steps.rolling_rotation()));
        let (Some(step), Some(kind)) =
            (rng.one_of(&mut possible), rng.one_of(&mut crashes.clone()))
        else {
            return;
        };
        let (target, operations) = if is_task(&step) {
            (step.target.clone(), TASK_OPERATIONS)
        } else {
            // The first node restarts while the clients still pause.
            (Target::Nodes(vec![0]), RESTART_OPERATIONS)
        };
        let hold = HOLDS[rng.below(2) as usize];
        let crash = PlannedFault {
            when: Some(at_disk_operation(&mut rng, operations)),
            ..PlannedFault::generated(&mut rng, 0, hold, kind, target)
        };
        let at = Duration::from_millis(at);
        schedule.extend([PlannedFault { at, ..step }, crash]);
    }
    if schedule.is_empty() {
        return;
    }
    plan.faults = schedule;
    plan.probe = false;
    for workload in &mut plan.workloads {
        workload.load = Load::Pauses;
    }
}

/// Returns a trigger for one of the target's first `most` disk operations. Earlier ones are more likely, because fewer
/// steps have the later ones.
fn at_disk_operation(rng: &mut SeededRng, most: u64) -> When {
    let number = 1 + rng.below(most).min(rng.below(most));
    When {
        trigger: file_trigger("*".to_owned(), None, number),
        within: Some(Duration::from_millis(WITHIN)),
    }
}

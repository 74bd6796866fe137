//! Trials that kill a single node after it has received the largest values, undisturbed.

use keyquake_nemesis::generate::last_heal;
use keyquake_nemesis::{KILL, RESTART};
use keyquake_workloads::WorkloadOptions;

use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::state::{LoadChanges, keep_steady};
use crate::generate::swarm::Swarm;
use crate::generate::variety::{LARGE_RATE, WorkloadSet};

pub static STANDALONE_KILLS: TrialKind = TrialKind {
    name: "standalone-kills",
    share: |_| 1,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Single),
    faults: &[|kind| kind == &KILL, |kind| kind == &RESTART],
    other_faults: OtherFaults::Untried,
    workloads: WorkloadSet::WithLargestValues,
    schedule,
    ..TrialKind::BASE
};

/// The time by which a workload with large values has written one of each size, in milliseconds.
const POPULATED_AT: u64 = 15_000;
/// The minimum time that must remain for faults after [`POPULATED_AT`], in milliseconds.
const FAULTS_MIN: u64 = 8_000;

fn schedule(draft: &mut Draft<'_>) {
    let mut swarm = Swarm::with_patterns(draft, &super::crashes::PATTERNS);
    if POPULATED_AT + FAULTS_MIN <= last_heal(draft.plan.time) {
        swarm.first_at = POPULATED_AT;
    }
    swarm.apply(draft);
    let Some(mut load) = LoadChanges::start(draft) else {
        return;
    };
    let all = load.plan.workloads.len();
    let large = load
        .plan
        .workloads
        .extract_if(.., |one| one.large_values)
        .next();
    load.concentrate_from(all, false);
    let rate = load.options.rate.unwrap_or(LARGE_RATE);
    load.plan
        .workloads
        .extend(large.map(|large| WorkloadOptions { rate, ..large }));
    // The largest value is written only after about a hundred others.
    keep_steady(load.plan);
}

//! Trials that restart nodes with flags or files that they must refuse.

use keyquake_operator::{Release, split_build};

use crate::Encryption;
use crate::generate::draft::Draft;
use crate::generate::events::writes_per_second;
use crate::generate::kind::{ClusterSize, Preferences, Snapshots, TrialKind};
use crate::generate::rollout::RolloutSteps;

pub static GUARDS: TrialKind = TrialKind {
    name: "guards",
    share: |store| if store.has_rollout { 3 } else { 0 },
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        // Only the last stage of the rollout has all guards.
        release: |release| split_build(release).0 == Release::DEFAULT.as_str(),
        levels: &[Encryption::Raft],
        snapshots: Snapshots::Frequent,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    rollout,
    ..TrialKind::BASE
};

/// The seconds between two snapshots. One guard needs a snapshot, and another a rotation that is still in the log.
const SNAPSHOT_PERIOD: f64 = 3.0;

fn rollout(draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let plan = &mut draft.plan;
    if let (Some(entries), None) = (plan.cluster.snapshot_every, draft.request.options.rate) {
        let share = (entries as f64 / SNAPSHOT_PERIOD / writes_per_second(plan)).clamp(0.25, 1.0);
        for workload in &mut plan.workloads {
            workload.rate = (workload.rate * share).ceil();
        }
    }
    let mut steps = RolloutSteps::prepare(draft, false)?;
    if let RolloutSteps::Walk(initial) = &mut steps {
        initial.tests_guards = true;
    }
    steps.apply(draft);
    Ok(())
}

//! Trials that rewrap, rewrite and retire keys, or that restart nodes and rotate keys during KMS faults.

use keyquake_nemesis::{KILL, POWER_LOSS};

use crate::Encryption;
use crate::generate::draft::Draft;
use crate::generate::kind::{Preferences, TrialKind};
use crate::generate::rollout::RolloutSteps;
use crate::generate::variety::WorkloadSet;

pub static LIFECYCLE: TrialKind = TrialKind {
    name: "lifecycle",
    share: |store| if store.has_rollout { 4 } else { 0 },
    prefers: Preferences {
        has_lifecycle: true,
        // Only encrypted rows are rewritten.
        levels: &[Encryption::Storage, Encryption::Raft],
        ..Preferences::ROLLOUT
    },
    has_steps: |_| true,
    // Only a crash can interrupt the calls.
    faults: &[|kind| [&KILL, &POWER_LOSS].contains(&kind)],
    // The rewrite job must preserve the metadata of each row.
    workloads: WorkloadSet::WithExpiry,
    rollout,
    ..TrialKind::BASE
};

fn rollout(draft: &mut Draft<'_>) -> anyhow::Result<()> {
    RolloutSteps::prepare(draft, true)?.apply(draft);
    Ok(())
}

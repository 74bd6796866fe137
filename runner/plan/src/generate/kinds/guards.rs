//! Trials that restart nodes with flags or files that they must refuse.

use keyquake_operator::{Release, split_build};

use crate::Encryption;
use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, Preferences, Snapshots, TrialKind};
use crate::generate::rollout::RolloutSteps;

pub static GUARDS: TrialKind = TrialKind {
    name: "guards",
    about: "One [startup guard](encryption.md#startup-guards) after another",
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

fn rollout(draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let mut steps = RolloutSteps::prepare(draft, false)?;
    if let RolloutSteps::Walk(initial) = &mut steps {
        initial.tests_guards = true;
    }
    steps.apply(draft);
    Ok(())
}

//! Trials in which nodes crash and restart in quick succession.

use keyquake_nemesis::RESTART;

use crate::generate::draft::Draft;
use crate::generate::episodes::Pattern;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::state::LoadChanges;
use crate::generate::swarm::Swarm;

pub static CRASHES: TrialKind = TrialKind {
    name: "crashes",
    share: |_| 2,
    prefers: Preferences::of_size(ClusterSize::Several),
    faults: &[
        |kind| kind.is_crash,
        |kind| kind.is_crash || kind == &RESTART,
    ],
    other_faults: OtherFaults::Untried,
    schedule,
    ..TrialKind::BASE
};

pub(super) const PATTERNS: [Pattern; 2] = [Pattern::Recovery, Pattern::Burst];

pub(super) fn schedule(draft: &mut Draft<'_>) {
    Swarm::with_patterns(draft, &PATTERNS).apply(draft);
    LoadChanges::vary(draft);
}

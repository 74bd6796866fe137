//! Trials that start the encryption rollout on releases that don't support keys yet.

use keyquake_operator::Release;

use crate::Encryption;
use crate::generate::kind::{Preferences, TrialKind, stages};

pub static EARLY_STAGES: TrialKind = TrialKind {
    name: "early-stages",
    share: |store| if store.has_rollout { 2 } else { 0 },
    is_in_gates: false,
    prefers: Preferences {
        levels: &[Encryption::Off],
        release: |releases| stages(releases).any(|stage| stage < Release::FIRST_WITH_KEYS),
        ..Preferences::NONE
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

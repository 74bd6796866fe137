//! Trials that start the encryption rollout from plaintext.

use keyquake_operator::{Call, Release};

use crate::Encryption;
use crate::generate::kind::{ClusterSize, Preferences, TrialKind, stages};

pub static MIGRATION: TrialKind = TrialKind {
    name: "migration",
    share: |store| if store.has_rollout { 3 } else { 0 },
    prefers: Preferences {
        levels: &[Encryption::Off],
        size: ClusterSize::Several,
        release: has_both_cutovers,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

fn has_both_cutovers(releases: &str) -> bool {
    stages(releases).all(|stage| (Call::EnableRaftEnvelope.needs()..Release::R9).contains(&stage))
}

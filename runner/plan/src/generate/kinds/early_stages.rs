//! Trials that start the encryption rollout on releases that don't support keys yet.

use keyquake_operator::{Release, split_build};

use crate::Encryption;
use crate::generate::kind::{Preferences, TrialKind};

pub static EARLY_STAGES: TrialKind = TrialKind {
    name: "early-stages",
    about: "Like `migration`, but with nodes of a release that has no keys, if the campaign has one",
    share: |store| if store.has_rollout { 2 } else { 0 },
    is_in_gates: false,
    prefers: Preferences {
        levels: &[Encryption::Off],
        release: has_early_node,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

/// `releases` is one release, or a list of `NODE=RELEASE`.
fn has_early_node(releases: &str) -> bool {
    let mut stages = releases
        .split([',', '='])
        .filter_map(|name| split_build(name).0.parse::<Release>().ok());
    stages.any(|stage| stage < Release::FIRST_WITH_KEYS)
}

//! Trials with random operator steps in a single Raft group.

use crate::Encryption;
use crate::generate::kind::{Preferences, Snapshots, TrialKind};

pub static STEPS: TrialKind = TrialKind {
    name: "steps",
    share: |store| if store.has_steps() { 4 } else { 0 },
    prefers: Preferences {
        // A trial that starts from plaintext rarely has time to reach the later phases.
        levels: &[Encryption::Keys, Encryption::Storage, Encryption::Raft],
        snapshots: Snapshots::OftenFrequent,
        ..Preferences::ROLLOUT
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

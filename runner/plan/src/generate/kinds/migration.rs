//! Trials that start the encryption rollout from plaintext.

use crate::Encryption;
use crate::generate::kind::{Preferences, TrialKind};

pub static MIGRATION: TrialKind = TrialKind {
    name: "migration",
    about: "The encryption rollout, starting from plaintext",
    share: |store| if store.has_rollout { 3 } else { 0 },
    prefers: Preferences {
        levels: &[Encryption::Off],
        ..Preferences::ROLLOUT
    },
    has_steps: |_| true,
    ..TrialKind::BASE
};

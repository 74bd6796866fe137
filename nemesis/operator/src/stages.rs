//! Relates the calls that enable encryption to the stages of the rollout.

use keyquake_rollout::{Call, Release};

/// Returns the newest stage that rejects a bootstrap or a cutover.
pub fn last_release_without(call: Call) -> Release {
    match call {
        Call::EnableRaftEnvelope => Release::R6D,
        Call::EnableStorageEnvelope => Release::R6C,
        _ => Release::R6A,
    }
}

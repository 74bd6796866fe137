//! Seeded bugs in the rewrap of keys.

use std::path::Path;

use bytes::Bytes;

use crate::bugs::{self, Bug};
use crate::encryption::payload::Purpose;
use crate::encryption::sidecar::Sidecar;
use crate::encryption::state::State;

/// The extension of the file that `stale-kek-check` writes next to the sidecar.
const CHECK: &str = "check";

/// For `rewrap-stale-keys`: drops the keys that a rewrap does not list, and activates the newest remaining ones.
pub(in crate::encryption) fn keep_only(state: &mut State, wraps: &[(u32, Bytes)]) {
    let count = state.keys.len();
    state
        .keys
        .retain(|key| wraps.iter().any(|(id, _)| *id == key.id));
    if state.keys.len() < count {
        bugs::took_effect(Bug::RewrapStaleKeys);
    }
    for key in &state.keys {
        match key.purpose {
            Purpose::Storage => state.active.storage = key.id,
            Purpose::Raft => state.active.raft = key.id,
        }
    }
}

/// For `stale-kek-check`: saves one wrapped key when the node writes its sidecar for the first time.
pub(super) fn save_kek_check(first: &Sidecar, path: &Path) {
    if let Some(key) = first
        .keys
        .values()
        .next()
        .filter(|_| bugs::on(Bug::StaleKekCheck))
        && let Err(error) = std::fs::write(path.with_extension(CHECK), &key.wrapped)
    {
        tracing::error!("{error}");
    }
}

/// For `stale-kek-check`: returns the wrapped key that startup uses to verify the KEK.
pub fn stale_kek_check(sidecar: &Path) -> Option<Bytes> {
    let wrapped = std::fs::read(sidecar.with_extension(CHECK)).ok()?;
    (!wrapped.is_empty() && bugs::acts(Bug::StaleKekCheck)).then(|| wrapped.into())
}

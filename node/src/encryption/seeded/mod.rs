//! Hooks for seeded bugs in encryption and the sidecar. With no bug enabled, every function passes its input through
//! unchanged.

mod lifecycle;
mod rotation;

pub(super) use lifecycle::keep_only;
pub use lifecycle::stale_kek_check;
pub(super) use rotation::{EarlierValues, unwrap_older_keys};

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use aes_gcm::Aes256Gcm;

use super::envelope::{self, EnvelopeError, HEADER_BYTES, NONCE_BYTES, TAG_BYTES, V2_COMPRESSED};
use super::payload::Purpose;
use super::sidecar::{Sidecar, SidecarError};
use super::state::{KnownKey, State};
use crate::bugs::{self, Bug};
use crate::release::Release;

type Keys = HashMap<u32, (Purpose, Aes256Gcm)>;

/// How long the bug `sidecar-late` delays a sidecar write.
const LATE: Duration = Duration::from_secs(2);
/// The number of values after which `nonce-counter-restarts` resets the counter.
const RESTARTS_AFTER: u64 = 500;
/// The node ID that `nonce-of-another` uses.
const FOREIGN_NODE_ID: u16 = 0x4b51;

/// Writes a sidecar. `rotation` is true if it replaces an existing sidecar.
pub(super) fn write(next: &Sidecar, path: &Path, rotation: bool) -> Result<(), SidecarError> {
    if !rotation {
        lifecycle::save_kek_check(next, path);
    }
    if !(rotation && bugs::acts(Bug::SidecarLate)) {
        return next.write(path);
    }
    let (next, path) = (next.clone(), path.to_owned());
    std::thread::spawn(move || {
        std::thread::sleep(LATE);
        // If two delayed writes race, the newer sidecar wins.
        let index = Sidecar::read(&path).map_or(0, |now| now.raft_applied_index);
        if index < next.raft_applied_index
            && let Err(error) = next.write(&path)
        {
            tracing::error!("{error}");
        }
    });
    Ok(())
}

/// For `rotation-drops-old-key`: removes all storage keys except the active one from the sidecar.
pub(super) fn drop_old_keys(next: &mut Sidecar) {
    if bugs::on(Bug::RotationDropsOldKey) {
        let active = next.active.storage;
        next.keys
            .retain(|id, key| key.purpose != Purpose::Storage || *id == active);
    }
}

/// Returns true if the check of a proposer's registered epoch is skipped. Some seeded bugs need this, because the check
/// would otherwise block all further rotations.
pub(super) fn trusts_proposers() -> bool {
    let trusting = [
        Bug::SealsUnregistered,
        Bug::FollowerKeepsOldKey,
        Bug::TrustsEpochs,
    ];
    trusting.into_iter().any(bugs::on)
}

/// For `old-key-returns`: returns a state in which the given existing key is reactivated.
pub(super) fn put_back(state: &State, key: &KnownKey) -> Option<State> {
    if !bugs::on(Bug::OldKeyReturns) || state.active.of(key.purpose) == key.id {
        return None;
    }
    let mut next = state.clone();
    match key.purpose {
        Purpose::Storage => next.active.storage = key.id,
        Purpose::Raft => next.active.raft = key.id,
    }
    Some(next)
}

/// For `sidecar-by-release`: saves the sidecar of the previous release and restores the one saved for this release.
pub(super) fn change_sidecar(path: &Path, release: Release) {
    if !bugs::on(Bug::SidecarByRelease) {
        return;
    }
    let own = |release: &str| path.with_extension(release);
    let (note, now) = (own("release"), release.to_string());
    let last = std::fs::read_to_string(&note).unwrap_or_else(|_| now.clone());
    let mut copies = Vec::new();
    if last != now && path.exists() {
        copies.push((path.to_owned(), own(&last)));
        if own(&now).exists() {
            copies.push((own(&now), path.to_owned()));
        }
    }
    let mut copies = copies.iter();
    let copied = copies.try_for_each(|(from, to)| std::fs::copy(from, to).map(drop));
    if let Err(error) = copied.and_then(|()| std::fs::write(&note, &now)) {
        tracing::error!("{error}");
    }
}

/// Returns true if startup should check the sidecar's index. The check is skipped for the seeded bugs that leave the
/// sidecar behind the state, so that the node still starts.
pub(super) fn checks_sidecar_index() -> bool {
    let blind = [
        Bug::GuardRepairs,
        Bug::SidecarIndexGoesBack,
        Bug::SidecarLate,
    ];
    !blind.into_iter().any(bugs::on)
}

/// Returns true if an enabled bug disables this startup guard.
pub(super) fn skips_guard(sentinel: &str) -> bool {
    let bug = match sentinel {
        "ErrSidecarPresentWithoutFlag" => Bug::StartsWithoutFlag,
        "ErrKEKRequiredWithFlag" => Bug::StartsWithoutKek,
        "ErrKEKMismatch" => Bug::GuardSkipsKek,
        "ErrUnsupportedFilesystem" => Bug::StartsWithoutSync,
        "ErrLocalEpochExhausted" => Bug::StartsExhausted,
        "ErrLocalEpochRollback" => Bug::StartsWithOldEpoch,
        "ErrNodeIDCollision" => Bug::StartsWithTwin,
        "ErrEnvelopeCutoverDivergence" => Bug::StartsOnOtherCutover,
        _ => return false,
    };
    bugs::acts(bug)
}

pub(super) fn storage_count(count: u64) -> u64 {
    if count > RESTARTS_AFTER && bugs::acts(Bug::NonceCounterRestarts) {
        (count - 1) % RESTARTS_AFTER + 1
    } else {
        count
    }
}

pub(super) fn node_id(own: u16) -> u16 {
    if bugs::acts(Bug::NonceOfLeader) {
        FOREIGN_NODE_ID
    } else {
        own
    }
}

pub(super) fn nonce(formed: [u8; NONCE_BYTES]) -> [u8; NONCE_BYTES] {
    if bugs::acts(Bug::NonceRandom) {
        rand::random()
    } else {
        formed
    }
}

pub(super) fn bound_key(row_key: &[u8]) -> &[u8] {
    if bugs::acts(Bug::AadWithoutKey) {
        &[]
    } else {
        row_key
    }
}

/// Returns the cipher that encrypts values labeled with `key_id`.
pub(super) fn storage_cipher(keys: &Keys, key_id: u32) -> Option<&(Purpose, Aes256Gcm)> {
    if bugs::on(Bug::WrongKeyId) {
        let other = keys
            .iter()
            .find(|(id, (purpose, _))| **id != key_id && *purpose == Purpose::Storage);
        if let Some((_, other)) = other {
            return Some(other);
        }
    }
    keys.get(&key_id)
}

/// For `old-keys-evicted`: returns true for a list item if the node has registered for two newer storage keys.
pub(super) fn is_evicted(keys: &Keys, registered: &[u32], key_id: u32, row_key: &[u8]) -> bool {
    let newer = registered
        .iter()
        .skip_while(|id| **id != key_id)
        .skip(1)
        .filter(|id| matches!(keys.get(*id), Some((Purpose::Storage, _))));
    bugs::on(Bug::OldKeysEvicted)
        && row_key.starts_with(b"!lst|itm|")
        && newer.count() >= 2
        && bugs::acts(Bug::OldKeysEvicted)
}

/// Tries all keys after a failed decryption, because a node with the bug `wrong-key-id` must still be able to read its
/// own writes.
pub(super) fn open_under_any(
    keys: &Keys,
    sealed: &[u8],
    aad: &[u8],
    opened: Result<Vec<u8>, EnvelopeError>,
) -> Result<Vec<u8>, EnvelopeError> {
    if opened.is_ok() || !bugs::on(Bug::WrongKeyId) {
        return opened;
    }
    let mut others = keys
        .values()
        .filter_map(|(_, cipher)| envelope::open(cipher, sealed, aad).ok());
    others.next().map_or(opened, Ok)
}

/// For `compressed-not-encrypted`: replaces the ciphertext of a compressed value with its Snappy block.
pub(super) fn expose_block(sealed: &mut [u8], block: &[u8]) {
    if sealed.starts_with(&V2_COMPRESSED) && bugs::acts(Bug::CompressedNotEncrypted) {
        sealed[HEADER_BYTES..][..block.len()].copy_from_slice(block);
    }
}

/// Returns the block that [`expose_block`] stored in a well-formed envelope.
pub(super) fn exposed_block(sealed: &[u8]) -> Option<Vec<u8>> {
    (sealed.starts_with(&V2_COMPRESSED) && bugs::on(Bug::CompressedNotEncrypted))
        .then(|| sealed[HEADER_BYTES..sealed.len() - TAG_BYTES].to_vec())
}

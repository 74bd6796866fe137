//! The startup guards of release 6C and later. A guard that fails aborts startup with a single-line message that names
//! the error and the relevant flag. Guards never modify anything.

use thiserror::Error;

use super::node::Encryption;
use super::payload::Purpose;
use super::registry::node_id;
use super::sidecar::{self, Sidecar, SidecarError, SidecarKey};
use super::state::State;
use crate::bugs::{self, Bug};
use crate::peers::Peers;
use crate::release::Release;

/// The error from a failed startup guard. Contains the complete error message.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct GuardError(pub String);

/// The state that the guards compare with the flags and the sidecar.
pub struct GuardInputs<'a> {
    /// This node's copy of the replicated state.
    pub state: &'a State,
    /// This node's last registered epoch for each key, from the local registry or the leader's.
    pub last_seen: &'a [(u32, u16)],
    /// The current members, or the members given in the command-line flags.
    pub members: &'a Peers,
    /// The cutover index in the header of the snapshot that precedes the log, or 0 if there is none. That snapshot is
    /// not necessarily the newest file, because a newer one may have been received but not installed.
    pub snapshot_cutover: u64,
}

/// Returns the guard's error, unless a seeded bug disables the guard.
fn refuse(sentinel: &str, flag: &str, text: &str) -> Result<(), GuardError> {
    if super::seeded::skips_guard(sentinel) {
        return Ok(());
    }
    Err(GuardError(format!(
        "encryption startup guards refused process start: {sentinel}: {text} ({flag})"
    )))
}

/// Reads the sidecar and runs all startup guards.
///
/// # Errors
/// Returns a [`GuardError`] if the node must refuse to start.
pub fn check(
    encryption: &Encryption,
    inputs: &GuardInputs<'_>,
) -> Result<Option<Sidecar>, GuardError> {
    let release = encryption.release();
    if release < Release::Stage6B {
        return Ok(None);
    }
    if let Some(path) = encryption.path() {
        super::seeded::change_sidecar(path, release);
    }
    let guarded = release >= Release::Stage6C;
    let present = encryption.path().is_some_and(std::path::Path::exists);
    if guarded && !encryption.enabled() && (present || inputs.state.is_bootstrapped()) {
        refuse(
            "ErrSidecarPresentWithoutFlag",
            "--encryption-enabled",
            "sidecar present on disk but --encryption-enabled is not set",
        )?;
        return Ok(None);
    }
    if guarded && encryption.enabled() && encryption.kek().is_none() {
        refuse(
            "ErrKEKRequiredWithFlag",
            "--kekFile",
            "--encryption-enabled is set but no KEK source (--kekFile) was provided",
        )?;
    }
    let Some(path) = encryption.path() else {
        if guarded && inputs.state.is_bootstrapped() {
            sidecar_behind_log(
                "this node's log has encryption entries, but no sidecar path is set",
            )?;
        }
        return Ok(None);
    };
    let sidecar = match Sidecar::read(path) {
        Ok(sidecar) => Some(sidecar),
        Err(SidecarError::Missing) => None,
        Err(error) => {
            return Err(GuardError(format!(
                "encryption startup guards refused process start: sidecar {}: {error} \
                 (--encryptionSidecarPath)",
                path.display()
            )));
        }
    };
    if guarded {
        check_durability(encryption)?;
        check_agreement(sidecar.as_ref(), inputs)?;
    }
    if guarded && sidecar.is_none() {
        check_joining_node(inputs.last_seen)?;
    }
    if let Some(sidecar) = &sidecar
        && guarded
    {
        check_release(release, sidecar)?;
        check_keys(encryption, sidecar)?;
        check_members(sidecar, inputs.members)?;
        check_epochs(sidecar, inputs.last_seen)?;
    }
    Ok(sidecar)
}

fn sidecar_behind_log(text: &str) -> Result<(), GuardError> {
    refuse(
        "ErrSidecarBehindRaftLog",
        "--encryptionSidecarPath",
        &format!(
            "sidecar raft_applied_index is behind the raftengine's persisted applied index: \
             {text} (gap_covers_encryption_relevant_entry)"
        ),
    )
}

fn check_durability(encryption: &Encryption) -> Result<(), GuardError> {
    let Some(path) = encryption.path() else {
        return Ok(());
    };
    match sidecar::probe_directory(path) {
        Ok(()) => Ok(()),
        Err(error) => refuse(
            "ErrUnsupportedFilesystem",
            "--encryptionSidecarPath",
            &format!(
                "filesystem does not support durable directory sync: {}: {error}",
                sidecar::parent_dir(path).display()
            ),
        ),
    }
}

/// Checks the sidecar against the state. The sidecar is always written first, so it must not be behind the state or
/// have a different cutover index.
fn check_agreement(sidecar: Option<&Sidecar>, inputs: &GuardInputs<'_>) -> Result<(), GuardError> {
    let index = sidecar.map_or(0, |s| s.raft_applied_index);
    if inputs.state.raft_applied_index > index && super::seeded::checks_sidecar_index() {
        sidecar_behind_log(&format!(
            "the sidecar is at index {index}, but this node has applied an encryption entry at index {}",
            inputs.state.raft_applied_index
        ))?;
    }
    let cutover = sidecar.map_or(0, |s| s.raft_envelope_cutover_index);
    if inputs.snapshot_cutover != 0 && inputs.snapshot_cutover != cutover {
        return refuse(
            "ErrEnvelopeCutoverDivergence",
            "--encryptionSidecarPath",
            &format!(
                "raft envelope cutover index differs between restored snapshot header ({}) and \
                 sidecar ({cutover})",
                inputs.snapshot_cutover
            ),
        );
    }
    Ok(())
}

/// Refuses to start if the release does not support the storage or Raft log encryption that is already enabled.
fn check_release(release: Release, sidecar: &Sidecar) -> Result<(), GuardError> {
    let too_old = |text| refuse("ErrReleaseTooOld", "--release", text);
    if sidecar.storage_envelope_active && release < Release::Stage6D {
        return too_old("storage encryption is enabled, but this release cannot encrypt values");
    }
    if sidecar.raft_envelope_cutover_index != 0 && release < Release::Stage6E {
        return too_old(
            "Raft log encryption is enabled, but this release cannot decrypt log entries",
        );
    }
    Ok(())
}

fn check_keys(encryption: &Encryption, sidecar: &Sidecar) -> Result<(), GuardError> {
    for (id, key) in &sidecar.keys {
        if let Err(error) = encryption.unwrap(&key.wrapped) {
            refuse(
                "ErrKEKMismatch",
                "--kekFile",
                &format!(
                    "configured KEK cannot unwrap one or more wrapped DEKs in the sidecar: \
                     key_id={id} purpose={:?}: {error}",
                    key.purpose
                ),
            )?;
        }
    }
    Ok(())
}

fn check_members(sidecar: &Sidecar, members: &Peers) -> Result<(), GuardError> {
    if sidecar.active.storage == 0 {
        return Ok(());
    }
    for (one, peer) in members {
        let same = |other: &&u64| *other > one && node_id(**other) == node_id(*one);
        if let Some(other) = members.keys().find(same) {
            refuse(
                "ErrNodeIDCollision",
                "--raftId",
                &format!(
                    "two distinct full_node_id values in the local route-catalog hash to the \
                     same 16-bit node_id: {one:#x} ({}) and {other:#x} ({})",
                    peer.id, members[other].id
                ),
            )?;
        }
    }
    Ok(())
}

/// Checks that a node with a new disk can start at an epoch higher than any that was previously used under its ID.
fn check_joining_node(last_seen: &[(u32, u16)]) -> Result<(), GuardError> {
    match last_seen.iter().find(|(_, seen)| *seen == u16::MAX) {
        None => Ok(()),
        Some((id, _)) => refuse(
            "ErrLocalEpochExhausted",
            "--raftId",
            &format!(
                "this raftId has used every local_epoch up to 0xFFFF for key_id={id}; run rotate-dek, or join with a \
                 different raftId"
            ),
        ),
    }
}

fn check_epochs(sidecar: &Sidecar, last_seen: &[(u32, u16)]) -> Result<(), GuardError> {
    for (id, key) in active(sidecar) {
        if key.local_epoch == u16::MAX {
            refuse(
                "ErrLocalEpochExhausted",
                "--encryptionSidecarPath",
                &format!(
                    "active DEK has reached local_epoch=0xFFFF saturation: key_id={id}; rotate-dek \
                     is required before this node can start"
                ),
            )?;
        }
        let seen = last_seen.iter().find(|(dek_id, _)| *dek_id == id);
        if let Some((_, seen)) = seen
            && key.local_epoch < *seen
            && !bugs::on(Bug::EpochNotSynced)
        {
            refuse(
                "ErrLocalEpochRollback",
                "--encryptionSidecarPath",
                &format!(
                    "sidecar local_epoch for the active storage DEK is at or below the local \
                     writer-registry's last_seen_local_epoch: sidecar local_epoch={} < registry \
                     last_seen_local_epoch={seen} (dek_id={id}) before startup bump",
                    key.local_epoch
                ),
            )?;
        }
    }
    Ok(())
}

/// Returns the active keys whose epoch is incremented at each startup. The Raft key is omitted before the Raft cutover,
/// as in elastickv's guards, because it encrypts nothing and its epoch stays 0 until then.
pub(super) fn active(sidecar: &Sidecar) -> Vec<(u32, &SidecarKey)> {
    let mut ids = vec![sidecar.active.of(Purpose::Storage)];
    if sidecar.raft_envelope_cutover_index != 0 {
        ids.push(sidecar.active.of(Purpose::Raft));
    }
    ids.into_iter()
        .filter_map(|id| Some((id, sidecar.keys.get(&id)?)))
        .collect()
}

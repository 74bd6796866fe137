//! A node's local encryption state, shared by all threads: its KEK, its sidecar, the loaded keys, this process's
//! epochs, and the keys that it is registered to encrypt with.

mod sealing;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use aes_gcm::Aes256Gcm;
use aes_gcm::aead::KeyInit;
use thiserror::Error;

use super::kek::{Dek, KekError, UnwrapError};
use super::kek_source::KekSource;
use super::payload::Purpose;
use super::registry::{Slot, Writer};
use super::seeded::EarlierValues;
use super::sidecar::{Epochs, Sidecar, SidecarError};
use super::state::State;
use crate::bugs::{self, Bug};
use crate::flags::Flags;
use crate::peers;
use crate::release::Release;

/// An error updating this node's sidecar and loaded keys to match the replicated state.
#[derive(Debug, Error)]
pub enum AdoptError {
    /// This node cannot load the keys, so it must halt (HaltApply).
    #[error("{0}")]
    CannotHold(String),
    /// The sidecar could not be written.
    #[error(transparent)]
    Sidecar(#[from] SidecarError),
}

/// The keys that this process has loaded, and which of them it may encrypt with.
struct HeldKeys {
    sidecar: Option<Sidecar>,
    keys: HashMap<u32, (Purpose, Aes256Gcm)>,
    epochs: Epochs,
    /// The keys for which this process has a committed registry row, in the order in which it learned of them.
    registered: Vec<u32>,
    /// The keys of the replicated state, in creation order.
    created: Vec<u32>,
}

/// The encryption state of one node.
pub struct Encryption {
    release: Release,
    full_node_id: u64,
    enabled: bool,
    kek: Option<KekSource>,
    path: Option<PathBuf>,
    held: RwLock<HeldKeys>,
    storage_count: AtomicU64,
    raft_count: AtomicU64,
    rotation_pending: AtomicBool,
    /// State used by seeded bugs.
    earlier: EarlierValues,
}

impl Encryption {
    /// Creates the encryption state from the flags. This reads no files other than the KEK file.
    ///
    /// # Errors
    /// Fails if the KEK source is unusable.
    pub fn new(flags: &Flags) -> Result<Self, KekError> {
        let kek = KekSource::of(flags)?;
        let path = &flags.encryption_sidecar_path;
        Ok(Self {
            release: flags.release,
            full_node_id: peers::raft_id(&flags.raft_id),
            enabled: flags.encryption_enabled,
            kek,
            path: (!path.is_empty()).then(|| PathBuf::from(path)),
            held: RwLock::new(HeldKeys {
                sidecar: None,
                keys: HashMap::new(),
                epochs: Epochs::default(),
                registered: Vec::new(),
                created: Vec::new(),
            }),
            storage_count: AtomicU64::new(0),
            raft_count: AtomicU64::new(0),
            rotation_pending: AtomicBool::new(false),
            earlier: EarlierValues::default(),
        })
    }

    fn held(&self) -> RwLockReadGuard<'_, HeldKeys> {
        self.held.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn held_mut(&self) -> RwLockWriteGuard<'_, HeldKeys> {
        self.held.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the release that this process emulates.
    pub fn release(&self) -> Release {
        self.release
    }

    /// Returns the FNV-1a 64 hash of this node's Raft ID.
    pub fn full_node_id(&self) -> u64 {
        self.full_node_id
    }

    /// Returns true if `--encryption-enabled` is set.
    pub fn enabled(&self) -> bool {
        self.enabled
    }

    pub fn kek(&self) -> Option<&KekSource> {
        self.kek.as_ref()
    }

    /// Returns the sidecar path, if one is configured.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// Returns true if mutating calls are allowed. They require `--encryption-enabled`, a KEK, a sidecar path and a
    /// release that can propose encryption entries.
    pub fn may_mutate(&self) -> bool {
        if self.release == Release::Stage6A && bugs::on(Bug::InertProposes) {
            return true;
        }
        let flag = self.enabled || bugs::acts(Bug::GateTwoOfThree);
        self.release >= Release::Stage6B && flag && self.kek.is_some() && self.path.is_some()
    }

    /// Returns true if this member reports itself as capable of encryption, which a cutover requires of every member.
    pub fn is_capable(&self) -> bool {
        self.release >= Release::Stage6D
            && self.enabled
            && self.kek.is_some()
            && self.path.is_some()
    }

    /// Returns true while the startup rotation is in progress.
    pub fn rotation_pending(&self) -> bool {
        self.rotation_pending.load(Ordering::Acquire)
    }

    /// Marks the startup rotation as in progress or finished.
    pub fn set_rotation_pending(&self, pending: bool) {
        self.rotation_pending.store(pending, Ordering::Release);
    }

    /// Checks that this node can apply entries that contain keys.
    ///
    /// # Errors
    /// Returns the reason for halting.
    pub fn can_hold_keys(&self) -> Result<(), String> {
        if self.release < Release::Stage6B || self.kek.is_none() {
            return Err(
                "ErrKEKNotConfigured: KEK not configured on this node; cannot unwrap \
                 wrapped DEK material (--kekFile)"
                    .to_owned(),
            );
        }
        if self.path.is_none() {
            return Err("sidecar path is not configured on this node \
                 (--encryptionSidecarPath); keys would be lost"
                .to_owned());
        }
        Ok(())
    }

    /// Returns true if this release can encrypt values.
    pub fn seals_values(&self) -> bool {
        self.release >= Release::Stage6D
    }

    /// Returns true if the sidecar shows that this node has applied the storage cutover.
    pub fn has_storage_cutover(&self) -> bool {
        let held = self.held();
        (held.sidecar.as_ref()).is_some_and(|sidecar| sidecar.storage_envelope_active)
    }

    /// For `phase-one-turns-off`: returns true if the sidecar shows that values are stored unencrypted.
    pub fn forgot_phase_1(&self) -> bool {
        bugs::on(Bug::PhaseOneTurnsOff)
            && self
                .sidecar()
                .is_some_and(|sidecar| !sidecar.storage_envelope_active)
    }

    /// Returns true if this release can encrypt log entries.
    pub fn seals_entries(&self) -> bool {
        self.release >= Release::Stage6E
    }

    /// Returns true if this release can read V2 envelopes.
    pub fn reads_v2(&self) -> bool {
        self.release >= Release::Stage6E
    }

    /// Unwraps a key with this node's KEK.
    ///
    /// # Errors
    /// Returns an [`UnwrapError`] if unwrapping fails or there is no KEK.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Dek, UnwrapError> {
        match &self.kek {
            Some(kek) => kek.unwrap(wrapped),
            None => Err(UnwrapError::DoesNotOpen),
        }
    }

    /// Returns the sidecar as this process last wrote or read it.
    pub fn sidecar(&self) -> Option<Sidecar> {
        self.held().sidecar.clone()
    }

    /// Returns the index of the last encryption entry that the sidecar reflects, or 0 if there is no sidecar.
    pub fn sidecar_index(&self) -> u64 {
        self.held()
            .sidecar
            .as_ref()
            .map_or(0, |sidecar| sidecar.raft_applied_index)
    }

    /// Returns true if `state` contains a key that this node can't load until the KMS responds.
    pub fn waits_for_kms(&self, state: &State) -> bool {
        let held = self.held();
        let new = state
            .keys
            .iter()
            .filter(|key| !held.keys.contains_key(&key.id));
        // Use `count` rather than `any`, so that a KMS request is started for every missing key, not just the first.
        new.filter(|key| {
            self.unwrap(&key.wrapped)
                .is_err_and(|error| error.is_transient())
        })
        .count()
            > 0
    }

    /// Returns this process's epochs.
    pub fn epochs(&self) -> Epochs {
        self.held().epochs
    }

    /// Initializes the state from the sidecar on disk and the epochs that this process will encrypt with.
    pub fn start(&self, sidecar: Option<Sidecar>, epochs: Epochs) {
        let mut held = self.held_mut();
        held.epochs = epochs;
        if let Some(sidecar) = &sidecar {
            for (id, key) in &sidecar.keys {
                self.hold(&mut held, *id, key.purpose, &key.wrapped);
            }
        }
        held.sidecar = sidecar;
    }

    fn hold(&self, held: &mut HeldKeys, id: u32, purpose: Purpose, wrapped: &[u8]) {
        if held.keys.contains_key(&id) && !bugs::on(Bug::BootstrapReplacesKeys) {
            return;
        }
        match self.unwrap(wrapped) {
            Ok(dek) => {
                let cipher = Aes256Gcm::new(&(*dek).into());
                held.keys.insert(id, (purpose, cipher));
            }
            // Skip a key that cannot be unwrapped. The startup guards and the applier report that error.
            Err(error) => tracing::warn!(key_id = id, "{error}"),
        }
    }

    /// Loads keys from the log before their entries are applied.
    pub fn hold_early(&self, state: &State) {
        let mut held = self.held_mut();
        for key in &state.keys {
            self.hold(&mut held, key.id, key.purpose, &key.wrapped);
        }
    }

    /// Updates this node to match a newer replicated state. The sidecar is written durably before the keys are loaded.
    ///
    /// # Errors
    /// See [`AdoptError`]. Nothing changes on error.
    pub fn adopt(&self, state: &State) -> Result<(), AdoptError> {
        if !state.is_bootstrapped() {
            return Ok(());
        }
        self.can_hold_keys().map_err(AdoptError::CannotHold)?;
        let mut held = self.held_mut();
        let known = held.sidecar.as_ref().map_or(0, |s| s.raft_applied_index);
        // During log replay, the sidecar is newer than the state. Skip the keys that have since been retired, and use
        // the sidecar's wrapped bytes for the others, because they may have been rewrapped.
        let ahead = held
            .sidecar
            .as_ref()
            .filter(|_| state.raft_applied_index < known);
        let mut keys = state.keys.clone();
        if let Some(sidecar) = ahead {
            keys.retain_mut(|key| {
                let newer = sidecar.keys.get(&key.id);
                newer
                    .inspect(|newer| key.wrapped = newer.wrapped.clone())
                    .is_some()
            });
        }
        // Check here that the keys can be unwrapped, because keys from a snapshot bypass the same check in the applier.
        for key in keys.iter().filter(|key| !held.keys.contains_key(&key.id)) {
            self.unwrap(&key.wrapped).map_err(|error| {
                AdoptError::CannotHold(format!("ErrKEKMismatch: {error} (key_id {})", key.id))
            })?;
        }
        if state.raft_applied_index > known
            && let Some(path) = self.path.clone()
        {
            let mut next = Sidecar::project(held.sidecar.as_ref(), state, held.epochs);
            if let Some(before) = &held.sidecar {
                self.keep_old_key(before, &mut next);
            }
            super::seeded::drop_old_keys(&mut next);
            super::seeded::write(&next, &path, known != 0)?;
            if let (Some(before), Some(kek)) = (held.sidecar.replace(next), &self.kek) {
                let retired = state.retired.iter().filter_map(|id| before.keys.get(id));
                retired.for_each(|key| kek.forget(&key.wrapped));
            }
        }
        for key in &keys {
            self.hold(&mut held, key.id, key.purpose, &key.wrapped);
        }
        held.keys.retain(|id, _| !state.retired.contains(id));
        held.created = state.keys.iter().map(|key| key.id).collect();
        Ok(())
    }

    /// Like [`Encryption::adopt`], but for the state in a snapshot.
    ///
    /// # Errors
    /// See [`Encryption::adopt`].
    pub fn adopt_from_snapshot(&self, state: &State) -> Result<(), AdoptError> {
        if state.needs_release_9 && self.release < Release::Stage9 {
            return Err(AdoptError::CannotHold(format!(
                "snapshot requires release 9, but this node runs {}",
                self.release
            )));
        }
        let before = self.storage_key();
        self.adopt(state)?;
        self.earlier.hide_rotation(before, state.active.storage);
        Ok(())
    }

    /// Applies the bug `follower-keeps-old-key` on nodes whose full node ID is even.
    fn keep_old_key(&self, before: &Sidecar, next: &mut Sidecar) {
        if bugs::on(Bug::FollowerKeepsOldKey)
            && before.active.storage != 0
            && self.full_node_id & 1 == 0
        {
            next.active.storage = before.active.storage;
        }
    }

    /// Records a committed registry row. If the row is this process's own, the process may now encrypt with that key.
    pub fn note_row(&self, slot: Slot, writer: Writer) {
        if writer.full_node_id != self.full_node_id {
            return;
        }
        let mut held = self.held_mut();
        let purpose = held.keys.get(&slot.dek_id).map(|(purpose, _)| *purpose);
        if purpose.is_some_and(|purpose| held.epochs.of(purpose) == writer.last_seen) {
            mark(&mut held, slot.dek_id);
        }
    }

    /// Records that this process's registry row for a key is committed.
    pub fn mark_registered(&self, dek_id: u32) {
        mark(&mut self.held_mut(), dek_id);
    }

    /// Returns true if this process may encrypt with a key.
    pub fn is_registered(&self, dek_id: u32) -> bool {
        self.held().registered.contains(&dek_id)
    }

    /// Returns the active keys for which this process is not yet registered, each with the process's epoch.
    pub fn missing_registrations(&self) -> Vec<(u32, u16)> {
        if !self.seals_values() || !self.enabled {
            return Vec::new();
        }
        let held = self.held();
        let Some(sidecar) = &held.sidecar else {
            return Vec::new();
        };
        [Purpose::Raft, Purpose::Storage]
            .into_iter()
            .map(|purpose| (sidecar.active.of(purpose), held.epochs.of(purpose)))
            .filter(|(id, _)| *id != 0 && !held.registered.contains(id))
            .collect()
    }

    /// Returns the storage key to encrypt with. This is the active key if this process is registered for it. Otherwise,
    /// it is the newest key for which the process is registered.
    pub fn storage_key(&self) -> Option<u32> {
        let held = self.held();
        let active = held.sidecar.as_ref()?.active.storage;
        if held.registered.contains(&active) {
            return Some(active);
        }
        let storage = |id: &&u32| {
            held.keys
                .get(id)
                .is_some_and(|(purpose, _)| *purpose == Purpose::Storage)
        };
        // During log replay, the sidecar has keys that are newer than all those of the state.
        let rank = |id: &&u32| held.created.iter().take_while(|one| one != id).count();
        held.registered
            .iter()
            .filter(storage)
            .max_by_key(rank)
            .copied()
    }
}

fn mark(held: &mut HeldKeys, dek_id: u32) {
    if !held.registered.contains(&dek_id) {
        held.registered.push(dek_id);
    }
}

#[cfg(test)]
mod tests;

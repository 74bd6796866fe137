//! Computes the effect of encryption entries. The effect depends only on the replicated state, so all replicas agree.
//! An entry that cannot be applied halts the node.

use thiserror::Error;

use super::kek::{Dek, UnwrapError};
use super::lifecycle;
use super::node::Encryption;
use super::payload::{KeyEntry, Purpose, WriterRow};
use super::registry::{self, Registration, Slot, Writer};
use super::state::{KnownKey, State};
use crate::bugs::{self, Bug};
use crate::fsm::FsmError;

/// The changes that an entry makes.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EntryEffect {
    /// The new state, if it changes.
    pub state: Option<State>,
    /// New registry rows.
    pub rows: Vec<(Slot, Writer)>,
    /// The ID of the key that the entry retires. Its registry rows are deleted.
    pub retired: Option<u32>,
}

/// Why an entry was not applied.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// The node must halt at this entry. The message starts with the error name.
    #[error("{0}")]
    Halt(String),
    /// The entry must be retried once the KMS has unwrapped its keys.
    #[error("waiting for the KMS")]
    WaitsForKms,
    /// The state could not be read.
    #[error(transparent)]
    Fsm(#[from] FsmError),
}

fn halt<T>(text: impl Into<String>) -> Result<T, ApplyError> {
    Err(ApplyError::Halt(text.into()))
}

/// Applies an entry to `state`. `writer` looks up registry rows.
///
/// # Errors
/// See [`ApplyError`].
pub fn apply(
    encryption: &Encryption,
    state: &State,
    writer: impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    entry: &KeyEntry,
    index: u64,
) -> Result<EntryEffect, ApplyError> {
    knows(encryption, entry)?;
    let mut change = EntryEffect::default();
    // Detect entries that are replayed after a restart, because the KMS may no longer be able to unwrap their keys.
    let is_replay = encryption.sidecar_index() >= index;
    match entry {
        KeyEntry::Register(row) => {
            register_once(&mut change, &writer, row)?;
        }
        KeyEntry::Bootstrap {
            storage,
            raft,
            rows,
        } => {
            let keys = first_keys(storage, raft);
            if state.is_bootstrapped() && !bugs::on(Bug::BootstrapReplacesKeys) {
                if state.keys.starts_with(&keys) {
                    return Ok(change);
                }
                return halt("cluster already bootstrapped with other keys; cannot re-bootstrap");
            }
            if !is_replay {
                for key in &keys {
                    unwrap(encryption, key.id, &key.wrapped)?;
                }
            }
            for row in rows {
                merge(&mut change, &writer, row)?;
            }
            let mut next = state.clone();
            next.active.storage = storage.0;
            next.active.raft = raft.0;
            next.keys = keys;
            change.state = Some(next);
        }
        KeyEntry::Rotate {
            purpose,
            wrapped,
            row,
        } => {
            let key = KnownKey {
                id: row.dek_id,
                purpose: *purpose,
                wrapped: wrapped.clone(),
            };
            match state.key(key.id) {
                // This entry is a late duplicate of an earlier rotation, which must not reactivate an old key.
                Some(known) if *known == key => {
                    change.state = super::seeded::put_back(state, known);
                    if let Some(next) = &mut change.state {
                        next.raft_applied_index = index;
                    }
                    return Ok(change);
                }
                Some(_) => return halt("key_id already loaded with different key material"),
                None if state.retired.contains(&key.id) && !bugs::acts(Bug::RetiredKeyReturns) => {
                    return Ok(change);
                }
                None => {}
            }
            if !is_replay {
                unwrap(encryption, key.id, &key.wrapped)?;
            }
            merge(&mut change, &writer, row)?;
            change.state = Some(rotated(state, key));
        }
        KeyEntry::EnableStorage { row } => {
            if state.storage_envelope_active || row.dek_id != state.active.storage {
                return Ok(change);
            }
            merge(&mut change, &writer, row)?;
            let mut next = state.clone();
            next.storage_envelope_active = true;
            next.storage_envelope_cutover_index = index;
            change.state = Some(next);
        }
        KeyEntry::EnableRaft { row } => {
            let again = state.raft_envelope_cutover_index != 0 && !bugs::on(Bug::CutoverMoves);
            if again || row.dek_id != state.active.raft {
                return Ok(change);
            }
            merge(&mut change, &writer, row)?;
            let mut next = state.clone();
            next.raft_envelope_cutover_index = index - u64::from(bugs::on(Bug::CutoverEntrySealed));
            change.state = Some(next);
        }
        KeyEntry::Rewrap(wraps) => {
            if !is_replay {
                check_same_keys(encryption, state, wraps)?;
            }
            change.state = Some(lifecycle::rewrapped(state, wraps));
        }
        KeyEntry::Retire(id) => {
            change.state = lifecycle::retired(state, *id);
            change.retired = change.state.as_ref().map(|_| *id);
        }
    }
    if let Some(next) = &mut change.state {
        next.raft_applied_index = index;
    }
    Ok(change)
}

/// Returns the storage key and the Raft key of a bootstrap entry.
pub(super) fn first_keys(
    storage: &(u32, bytes::Bytes),
    raft: &(u32, bytes::Bytes),
) -> Vec<KnownKey> {
    let key = |(id, wrapped): &(u32, bytes::Bytes), purpose| KnownKey {
        id: *id,
        purpose,
        wrapped: wrapped.clone(),
    };
    vec![key(storage, Purpose::Storage), key(raft, Purpose::Raft)]
}

fn rotated(state: &State, key: KnownKey) -> State {
    let mut next = state.clone();
    let slot = match key.purpose {
        Purpose::Storage => &mut next.active.storage,
        Purpose::Raft => &mut next.active.raft,
    };
    *slot = key.id;
    next.retired.retain(|id| *id != key.id);
    next.keys.push(key);
    next
}

/// Halts if this release does not support the entry or the node has no KEK.
fn knows(encryption: &Encryption, entry: &KeyEntry) -> Result<(), ApplyError> {
    let release = encryption.release();
    let stage = entry.stage();
    if !matches!(entry, KeyEntry::Register(_)) && release >= crate::release::Release::Stage6A {
        encryption.can_hold_keys().or_else(halt)?;
    }
    if release < stage {
        return halt(format!(
            "entry requires release {stage}, but this node runs {release}"
        ));
    }
    Ok(())
}

fn unwrap(encryption: &Encryption, id: u32, wrapped: &[u8]) -> Result<Dek, ApplyError> {
    encryption.unwrap(wrapped).or_else(|error| match error {
        UnwrapError::Unavailable(_) if bugs::acts(Bug::KmsTimeoutHalts) => {
            halt(format!("ErrKEKMismatch: failed to unwrap key_id {id}"))
        }
        error if error.is_transient() => Err(ApplyError::WaitsForKms),
        error => halt(format!("ErrKEKMismatch: {error} (key_id {id})")),
    })
}

/// Halts unless each rewrapped key unwraps to the same key that this node already has under that ID.
fn check_same_keys(
    encryption: &Encryption,
    state: &State,
    wraps: &[(u32, bytes::Bytes)],
) -> Result<(), ApplyError> {
    // Request all keys before waiting for any, so that the KMS handles them concurrently.
    let unwrapped = Vec::from_iter(
        wraps
            .iter()
            .map(|(id, wrapped)| (*id, unwrap(encryption, *id, wrapped))),
    );
    for (id, dek) in unwrapped {
        if let Some(known) = state.key(id)
            && dek? != unwrap(encryption, id, &known.wrapped)?
        {
            return halt(format!(
                "ErrKEKMismatch: the rewrap entry has different key material for key_id {id}"
            ));
        }
    }
    Ok(())
}

/// Applies a writer registration entry (opcode `0x03`). The node halts unless the registry row is new or has a higher
/// epoch.
fn register_once(
    change: &mut EntryEffect,
    writer: &impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    row: &WriterRow,
) -> Result<(), ApplyError> {
    let slot = Slot::of(row);
    match registry::register(writer(slot)?, row) {
        Registration::Insert(new) | Registration::Advance(new) => {
            change.rows.push((slot, new));
            Ok(())
        }
        Registration::Same => halt(format!(
            "ErrLocalEpochRollback: writer-registry local_epoch {} is already registered",
            row.local_epoch
        )),
        Registration::Stale(known) if bugs::acts(Bug::RegistryTakesLower) => {
            let last_seen = row.local_epoch;
            change.rows.push((slot, Writer { last_seen, ..known }));
            Ok(())
        }
        Registration::Stale(known) => halt(rollback_message(row, known)),
        Registration::Collision(known) => halt(collision(row, known)),
    }
}

/// Adds a registry row from a bootstrap, rotation or cutover entry. Unlike in a registration entry, the row may repeat
/// an epoch that is already registered.
fn merge(
    change: &mut EntryEffect,
    writer: &impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    row: &WriterRow,
) -> Result<(), ApplyError> {
    let slot = Slot::of(row);
    let earlier = change.rows.iter().rev().find(|(known, _)| *known == slot);
    let before = match earlier {
        Some((_, writer)) => Some(*writer),
        None => writer(slot)?,
    };
    match registry::register(before, row) {
        Registration::Insert(new) | Registration::Advance(new) => change.rows.push((slot, new)),
        Registration::Same => {}
        Registration::Stale(known) => return halt(rollback_message(row, known)),
        Registration::Collision(known) => return halt(collision(row, known)),
    }
    Ok(())
}

pub(super) fn rollback_message(row: &WriterRow, known: Writer) -> String {
    format!(
        "ErrLocalEpochRollback: writer-registry local_epoch rollback: {} is below last_seen {} \
         (dek_id {}, full_node_id {:#x})",
        row.local_epoch, known.last_seen, row.dek_id, row.full_node_id
    )
}

pub(super) fn collision(row: &WriterRow, known: Writer) -> String {
    format!(
        "ErrNodeIDCollision: writer-registry uint16 collision: {:#x} and {:#x} have the same 16-bit node ID; choose a \
         different raftID",
        row.full_node_id, known.full_node_id
    )
}

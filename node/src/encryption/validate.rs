//! Validates encryption requests on the leader before they are proposed. It filters out requests that no replica could
//! apply and late duplicates that would undo a later change.

use std::collections::BTreeMap;

use thiserror::Error;

use super::applier::{collision, first_keys, rollback_message};
use super::node::Encryption;
use super::payload::{KeyEntry, WriterRow};
use super::registry::{self, Registration, Slot, Writer};
use super::state::State;
use crate::bugs::{self, Bug};
use crate::fsm::FsmError;
use crate::peers::Peers;

/// What to do with a valid request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// Append the request to the log.
    Propose,
    /// The request is already in effect. For a cutover, the value is the log index of the original cutover.
    NoChange(Option<u64>),
}

/// The reason why a request is not proposed.
#[derive(Debug, Error)]
pub enum KeyRejection {
    /// The request was rejected with a named error, and nothing was proposed.
    #[error("encryption: {0}")]
    Refused(String),
    /// The state could not be read.
    #[error(transparent)]
    Fsm(#[from] FsmError),
}

fn refuse<T>(text: impl Into<String>) -> Result<T, KeyRejection> {
    Err(KeyRejection::Refused(text.into()))
}

const NOT_BOOTSTRAPPED: &str = "ErrEncryptionNotBootstrapped: cluster is not bootstrapped: \
     cluster not bootstrapped (Active.Storage == 0) — call BootstrapEncryption first";

/// Validates a request against the state that will result from applying the entire log.
///
/// # Errors
/// See [`KeyRejection`].
pub fn validate(
    encryption: &Encryption,
    state: &State,
    members: &Peers,
    writer: impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    entry: &KeyEntry,
) -> Result<Acceptance, KeyRejection> {
    let bootstrap = matches!(entry, KeyEntry::Bootstrap { .. });
    if !bootstrap && !state.is_bootstrapped() && !bugs::on(Bug::InertProposes) {
        return refuse(NOT_BOOTSTRAPPED);
    }
    match entry {
        KeyEntry::Register(row) => {
            if state.key(row.dek_id).is_none() && !bugs::on(Bug::InertProposes) {
                return refuse(format!("dek_id {} is not known", row.dek_id));
            }
            check_colliding_member(members, row)?;
            match registry::register(writer(Slot::of(row))?, row) {
                Registration::Insert(_) | Registration::Advance(_) => Ok(Acceptance::Propose),
                Registration::Same => Ok(Acceptance::NoChange(None)),
                Registration::Stale(_) if bugs::acts(Bug::RegistryTakesLower) => {
                    Ok(Acceptance::Propose)
                }
                Registration::Stale(known) => refuse(rollback_message(row, known)),
                Registration::Collision(known) => refuse(collision(row, known)),
            }
        }
        KeyEntry::Bootstrap {
            storage,
            raft,
            rows,
        } => {
            let keys = first_keys(storage, raft);
            if state.is_bootstrapped() && !bugs::on(Bug::BootstrapReplacesKeys) {
                if state.keys.starts_with(&keys) {
                    return Ok(Acceptance::NoChange(None));
                }
                return refuse(
                    "cluster already bootstrapped with other keys; a second bootstrap never \
                     replaces keys",
                );
            }
            for key in &keys {
                check_wrapped(encryption, &key.wrapped)?;
            }
            check_batch(members, rows, &writer)
        }
        KeyEntry::Rotate {
            purpose,
            wrapped,
            row,
        } => {
            if state.retired.contains(&row.dek_id) && !bugs::on(Bug::RetiredKeyReturns) {
                return refuse(format!(
                    "ErrKeyIDRetired: key_id {} was retired",
                    row.dek_id
                ));
            }
            if let Some(known) = state.key(row.dek_id) {
                if known.purpose == *purpose && known.wrapped == *wrapped {
                    if super::seeded::put_back(state, known).is_some() {
                        return Ok(Acceptance::Propose);
                    }
                    return Ok(Acceptance::NoChange(None));
                }
                return refuse(format!(
                    "key_id {} already loaded with different key material",
                    row.dek_id
                ));
            }
            check_wrapped(encryption, wrapped)?;
            let dek_id = state.active.of(*purpose);
            let active = WriterRow { dek_id, ..*row };
            // On a release that does not encrypt values, the proposer may have no registry row for the active key,
            // because it does not register for keys from other nodes' rotations.
            if encryption.seals_values() || writer(Slot::of(&active))?.is_some() {
                check_proposer(members, &writer, &active)?;
            } else {
                check_member(members, &active)?;
            }
            Ok(Acceptance::Propose)
        }
        KeyEntry::EnableStorage { row } => {
            if state.storage_envelope_active {
                let index = state.storage_envelope_cutover_index;
                return Ok(Acceptance::NoChange(Some(index)));
            }
            check_cutover(state.active.storage, members, &writer, row)
        }
        KeyEntry::EnableRaft { row } => {
            let index = state.raft_envelope_cutover_index;
            if index != 0 && !bugs::on(Bug::CutoverMoves) {
                return Ok(Acceptance::NoChange(Some(index)));
            }
            check_cutover(state.active.raft, members, &writer, row)
        }
        KeyEntry::Rewrap(_) => Ok(Acceptance::Propose),
        KeyEntry::Retire(id) => check_retirement(state, *id),
    }
}

/// Checks that the replicated state allows a key to be retired.
///
/// # Errors
/// Fails if the key is unknown or active.
pub fn check_retirement(state: &State, id: u32) -> Result<Acceptance, KeyRejection> {
    if state.retired.contains(&id) {
        return Ok(Acceptance::NoChange(None));
    }
    if state.key(id).is_none() {
        return refuse(format!("dek_id {id} is not known"));
    }
    if state.is_active(id) && !bugs::acts(Bug::RetireAcceptsActiveKey) {
        return refuse(format!(
            "ErrDEKActive: key_id {id} is active; rotate it first"
        ));
    }
    Ok(Acceptance::Propose)
}

fn check_wrapped(encryption: &Encryption, wrapped: &[u8]) -> Result<(), KeyRejection> {
    if bugs::on(Bug::ProposesUnopened) {
        return Ok(());
    }
    match encryption.unwrap(wrapped) {
        Ok(_) => Ok(()),
        Err(error) if error.is_transient() => refuse(format!("ErrKMSUnavailable: {error}")),
        Err(error) => refuse(format!("ErrKEKMismatch: {error}")),
    }
}

fn check_colliding_member(members: &Peers, row: &WriterRow) -> Result<(), KeyRejection> {
    let namesake = members.keys().find(|id| {
        **id != row.full_node_id && registry::node_id(**id) == registry::node_id(row.full_node_id)
    });
    match namesake {
        None => Ok(()),
        Some(&full_node_id) => refuse(collision(
            row,
            Writer {
                full_node_id,
                first_seen: 0,
                last_seen: 0,
            },
        )),
    }
}

/// Checks that a bootstrap has a row for every member, with no 16-bit ID collisions and no epoch rollbacks.
fn check_batch(
    members: &Peers,
    rows: &[WriterRow],
    writer: &impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
) -> Result<Acceptance, KeyRejection> {
    let mut slots: BTreeMap<Slot, u64> = BTreeMap::new();
    for row in rows {
        check_colliding_member(members, row)?;
        let slot = Slot::of(row);
        if let Some(other) = slots.insert(slot, row.full_node_id) {
            return refuse(format!(
                "ErrNodeIDCollision: writer_batch has {other:#x} and {:#x}, which have the same low 16 bits",
                row.full_node_id
            ));
        }
        match registry::register(writer(slot)?, row) {
            Registration::Stale(known) => return refuse(rollback_message(row, known)),
            Registration::Collision(known) => return refuse(collision(row, known)),
            _ => {}
        }
        // Every process has epoch 0 until the first keys exist. If this row had a higher epoch, the process's later
        // registration would be an epoch rollback.
        if row.local_epoch != 0 {
            return refuse(format!(
                "writer_batch must have local_epoch 0 for every member, but {:#x} has local_epoch {}",
                row.full_node_id, row.local_epoch
            ));
        }
    }
    for (id, peer) in members {
        if !rows.iter().any(|row| row.full_node_id == *id) {
            return refuse(format!(
                "writer_batch must have a row for every member; {} ({id:#x}) is missing",
                peer.id
            ));
        }
    }
    Ok(Acceptance::Propose)
}

fn check_cutover(
    active: u32,
    members: &Peers,
    writer: &impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    row: &WriterRow,
) -> Result<Acceptance, KeyRejection> {
    if row.dek_id != active {
        return refuse("cutover proposal raced a RotateDEK; try again");
    }
    check_proposer(members, writer, row)?;
    // A member without a registry row could not encrypt its first value.
    for (id, peer) in members {
        let slot = Slot {
            dek_id: active,
            node_id: registry::node_id(*id),
        };
        if writer(slot)?.is_none() {
            return refuse(format!(
                "capability check refused cutover (not-registered member full_node_id={id} {})",
                peer.id
            ));
        }
    }
    Ok(Acceptance::Propose)
}

fn check_member(members: &Peers, row: &WriterRow) -> Result<(), KeyRejection> {
    check_colliding_member(members, row)?;
    if !members.contains_key(&row.full_node_id) {
        return refuse(format!(
            "proposer_node_id {:#x} is not a member's",
            row.full_node_id
        ));
    }
    Ok(())
}

/// Checks that the proposer is a member and that its epoch matches its registered epoch.
fn check_proposer(
    members: &Peers,
    writer: &impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
    row: &WriterRow,
) -> Result<(), KeyRejection> {
    check_member(members, row)?;
    match writer(Slot::of(row))? {
        Some(known) if row.local_epoch < known.last_seen => refuse(rollback_message(row, known)),
        _ if super::seeded::trusts_proposers() => Ok(()),
        None => refuse(format!(
            "proposer {:#x} is not registered yet under dek_id {}; try again",
            row.full_node_id, row.dek_id
        )),
        Some(known) if row.local_epoch > known.last_seen => refuse(format!(
            "proposer_local_epoch {} is not the proposer's: it is registered with local_epoch {} under dek_id {}",
            row.local_epoch, known.last_seen, row.dek_id
        )),
        Some(_) => Ok(()),
    }
}

//! The encryption rows of the state machine (the replicated state and the writer registry), and the entries that
//! change them.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use fjall::{Keyspace, Readable};

use super::{Fsm, FsmError, SnapshotError, rows};
use crate::bugs::{self, Bug};
use crate::encryption::{
    self, AdoptError, ApplyError, EnvelopeError, KekSource, KeyEntry, STATE_KEY, Slot, State,
    Writer, node_id,
};
use crate::wire::Command;

/// The delay between the state write and the sidecar write in `state-before-sidecar`.
const SIDECAR_LATER: Duration = Duration::from_millis(50);

/// Checks whether a row holds the encryption state or a part of the writer registry.
pub(super) fn is_encryption_row(key: &[u8]) -> bool {
    key.starts_with(b"!encryption|")
}

/// Parses the encryption state row.
pub(super) fn parse(value: &[u8]) -> Result<State, FsmError> {
    serde_json::from_slice(value)
        .map_err(|error| FsmError::Row(format!("store: encryption state row: {error}")))
}

/// Reads the encryption state row, or returns the default if there is none.
pub(super) fn read(rows: &Keyspace) -> Result<State, FsmError> {
    match rows.get(STATE_KEY)? {
        Some(value) => parse(&value),
        None => Ok(State::default()),
    }
}

/// Parses a registry row, if there is one.
pub(super) fn parse_writer(row: Option<impl AsRef<[u8]>>) -> Result<Option<Writer>, FsmError> {
    let corrupt = || FsmError::Row("store: writer registry row is not 12 bytes".to_owned());
    row.map(|row| Writer::decode(row.as_ref()).ok_or_else(corrupt))
        .transpose()
}

/// Returns a node's last registered epoch for each key in `state`.
pub(super) fn last_seen(
    state: &State,
    full_node_id: u64,
    read_writer: impl Fn(Slot) -> Result<Option<Writer>, FsmError>,
) -> Result<Vec<(u32, u16)>, FsmError> {
    let mut seen = Vec::new();
    for key in &state.keys {
        let slot = Slot {
            dek_id: key.id,
            node_id: node_id(full_node_id),
        };
        if let Some(writer) = read_writer(slot)?.filter(|w| w.full_node_id == full_node_id) {
            seen.push((key.id, writer.last_seen));
        }
    }
    Ok(seen)
}

impl Fsm {
    /// Returns the replicated encryption state.
    pub fn keys(&self) -> Arc<State> {
        self.keys
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Reloads the encryption rows. Called at startup and after a snapshot is installed.
    ///
    /// # Errors
    /// Fails on a disk error or a corrupt row.
    pub fn reload_keys(&self) -> Result<(), FsmError> {
        self.set_keys(read(&self.rows())?);
        let full_node_id = self.encryption.full_node_id();
        for key in &self.keys().keys {
            let slot = Slot {
                dek_id: key.id,
                node_id: node_id(full_node_id),
            };
            if let Some(writer) = self.writer(slot)? {
                self.encryption.note_row(slot, writer);
            }
        }
        Ok(())
    }

    fn set_keys(&self, state: State) {
        *self.keys.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(state);
    }

    /// Returns true if new values are encrypted.
    pub(super) fn seals(&self) -> bool {
        let has_cutover = if self.follows_keys {
            self.encryption.has_storage_cutover() && !bugs::acts(Bug::GroupStaysClear)
        } else {
            self.keys().storage_envelope_active
        };
        has_cutover && self.encryption.seals_values() && !self.encryption.forgot_phase_1()
    }

    /// Returns true if a command has to wait for encryption keys. This happens if its values must be encrypted but this
    /// node has not applied the storage cutover yet, or this process is not registered for any key.
    pub fn waits_for_keys(&self, command: &Command) -> bool {
        (command.must_seal && !self.encryption.has_storage_cutover())
            || (self.seals() && self.encryption.storage_key().is_none())
    }

    /// Returns true if the error will resolve once this node catches up in the group that holds the keys. A snapshot
    /// can contain rows encrypted with a key that the node has not seen yet.
    pub fn is_key_pending(&self, error: &FsmError) -> bool {
        self.follows_keys && matches!(error, FsmError::Envelope(EnvelopeError::UnknownKey(_)))
    }

    /// Returns a registry row.
    ///
    /// # Errors
    /// Fails on a disk error or a corrupt row.
    pub fn writer(&self, slot: Slot) -> Result<Option<Writer>, FsmError> {
        parse_writer(self.with_engine(|_, rows| rows.get(slot.key()))??)
    }

    /// Returns a node's last registered epoch for each key.
    ///
    /// # Errors
    /// See [`Fsm::writer`].
    pub fn last_seen(&self, full_node_id: u64) -> Result<Vec<(u32, u16)>, FsmError> {
        last_seen(&self.keys(), full_node_id, |slot| self.writer(slot))
    }

    /// Applies an encryption entry. It durably writes the sidecar first, and then the rows together with the applied
    /// index.
    ///
    /// # Errors
    /// See [`ApplyError`]. The applied index does not advance on error.
    pub fn apply_keys(&self, index: u64, entry: &KeyEntry) -> Result<(), ApplyError> {
        let state = self.keys();
        let writer = |slot| self.writer(slot);
        let change = encryption::apply(&self.encryption, &state, writer, entry, index)?;
        // A plan can use this log line as a trigger, to inject a fault between the disk writes that follow.
        tracing::info!(index, "applying an encryption entry");
        let sidecar_later =
            matches!(entry, KeyEntry::Rotate { .. }) && bugs::acts(Bug::StateBeforeSidecar);
        if let Some(next) = change.state.as_ref().filter(|_| !sidecar_later) {
            self.encryption.adopt(next).map_err(halt)?;
        }
        let mut batch = self.database().batch();
        for (slot, writer) in &change.rows {
            batch.insert(&self.rows(), slot.key(), writer.encode());
        }
        if let Some(dek_id) = change.retired {
            for row in self.rows().prefix(Slot::prefix(dek_id)) {
                batch.remove(&self.rows(), row.key().map_err(FsmError::from)?);
            }
        }
        if let Some(next) = &change.state {
            let row = serde_json::to_vec(next)
                .map_err(|error| FsmError::Row(format!("store: encryption state row: {error}")))?;
            batch.insert(&self.rows(), STATE_KEY, row);
        }
        batch.insert(&self.rows(), rows::META_APPLIED, index.to_le_bytes());
        batch.commit().map_err(FsmError::from)?;
        if let Some(next) = change.state.as_ref().filter(|_| sidecar_later) {
            std::thread::sleep(SIDECAR_LATER);
            self.encryption.adopt(next).map_err(halt)?;
        }
        if let Some(next) = change.state {
            self.set_keys(next);
        }
        for (slot, writer) in change.rows {
            self.encryption.note_row(slot, writer);
        }
        Ok(())
    }

    /// Durably adopts the keys of a snapshot from another node, before the snapshot is installed.
    ///
    /// # Errors
    /// Returns [`ApplyError::Halt`] if this node cannot load the keys. Nothing changes in that case.
    pub fn adopt_snapshot(&self, index: u64) -> Result<(), ApplyError> {
        match self.state_row_of_snapshot(index)? {
            Some((value, cutover)) => self.adopt_row(&value, cutover, index),
            None => Ok(()),
        }
    }

    /// Returns true if the snapshot file for `index` has a key that the KMS has not unwrapped yet. Any error in the file is
    /// reported when it is installed.
    pub fn snapshot_waits_for_kms(&self, index: u64) -> bool {
        matches!(self.encryption.kek(), Some(KekSource::Kms(_)))
            && matches!(self.state_row_of_snapshot(index), Ok(Some((value, _)))
            if parse(&value).is_ok_and(|state| self.encryption.waits_for_kms(&state)))
    }

    /// Returns a snapshot file's encryption state row, and the cutover index in its header.
    fn state_row_of_snapshot(&self, index: u64) -> Result<Option<(Vec<u8>, u64)>, FsmError> {
        let mut file = self.files.read(index, self.encryption.seals_entries())?;
        // Rows are sorted by key.
        while let Some((key, value)) = file.next_row()?
            && key.as_slice() <= STATE_KEY
        {
            if key == STATE_KEY {
                return Ok(Some((value, file.cutover())));
            }
        }
        Ok(None)
    }

    fn adopt_row(&self, value: &[u8], cutover: u64, index: u64) -> Result<(), ApplyError> {
        if self.encryption.release() == crate::release::Release::Stage5D {
            return Ok(());
        }
        let state = parse(value)?;
        let lost = bugs::on(Bug::SnapshotLosesCutover) || !self.encryption.seals_entries();
        if state.raft_envelope_cutover_index != cutover && !lost {
            return Err(ApplyError::Fsm(FsmError::Snapshot(
                SnapshotError::Damaged {
                    path: self.files.path(index),
                    what: "its header and its rows have different cutover indexes",
                },
            )));
        }
        self.encryption.adopt_from_snapshot(&state).map_err(halt)
    }

    /// Returns the cutover index to store in the header of the snapshot file for `snapshot`.
    pub(super) fn cutover_at(&self, snapshot: &fjall::Snapshot) -> Result<u64, FsmError> {
        if !self.encryption.seals_entries() || bugs::on(Bug::SnapshotLosesCutover) {
            return Ok(0);
        }
        match snapshot.get(&self.rows(), STATE_KEY)? {
            Some(value) => Ok(parse(&value)?.raft_envelope_cutover_index),
            None => Ok(0),
        }
    }
}

fn halt(error: AdoptError) -> ApplyError {
    ApplyError::Halt(error.to_string())
}

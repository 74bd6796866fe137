//! Recovers the state at startup, from the database or from the latest snapshot.
//!
//! A node that refuses to start must not change its disk. Recovery therefore has two phases: [`StoredState::open`]
//! provides the keys that the startup guards check, and [`StoredState::recover`] replaces the rows afterwards.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{ASIDE, DATABASE, Fsm, FsmError, SnapshotFiles, discard, keys};
use crate::database;
use crate::encryption::{Encryption, STATE_KEY, Slot, State};

/// The journal size up to which startup always replays the journal, instead of reloading the state from a snapshot.
const SHORT_JOURNAL: u64 = 1 << 20;

/// The state on disk, before recovery.
pub struct StoredState {
    dir: PathBuf,
    encryption: Arc<Encryption>,
    files: SnapshotFiles,
    /// The index of the snapshot that precedes the log.
    snapshot_index: u64,
    /// The open database, or `None` if the snapshot is going to replace it.
    fsm: Option<Fsm>,
}

/// The encryption state that a node will have after recovery.
pub struct StoredKeys {
    pub state: State,
    /// This node's last registered epoch for each key.
    pub last_seen: Vec<(u32, u16)>,
    /// The cutover index in the snapshot's header, or 0 if there is none.
    pub snapshot_cutover: u64,
}

impl StoredState {
    /// Opens the state without changing any row. Recovery uses the snapshot if the database is behind it, or if loading
    /// it is faster than replaying the journal. In the second case, `needs_database` can return true to prevent that.
    ///
    /// # Errors
    /// See [`Fsm::open`].
    pub fn open(
        dir: &Path,
        encryption: Arc<Encryption>,
        snapshot_index: u64,
        needs_database: impl FnOnce() -> bool,
    ) -> Result<Self, FsmError> {
        let files = SnapshotFiles::open(dir)?;
        let path = dir.join(DATABASE);
        let journal =
            database::journal_bytes(&path).map_err(|source| FsmError::Disk { path, source })?;
        let is_replay_slow = journal > SHORT_JOURNAL
            && files
                .verified_bytes(snapshot_index)
                .is_ok_and(|bytes| bytes < journal / 4);
        let fsm = if is_replay_slow && !needs_database() {
            None
        } else {
            match Fsm::open(dir, encryption.clone()) {
                Ok(fsm) => (fsm.applied()? >= snapshot_index).then_some(fsm),
                // A power loss can drop a page in the middle of an unsynced batch, which the engine treats as corruption.
                Err(FsmError::Engine(fjall::Error::JournalRecovery(_))) => None,
                Err(error) => return Err(error),
            }
        };
        Ok(Self {
            dir: dir.to_owned(),
            encryption,
            files,
            snapshot_index,
            fsm,
        })
    }

    /// Wraps the state of a node that has no log to recover from.
    pub fn initial(fsm: Fsm) -> Self {
        Self {
            dir: fsm.dir.clone(),
            encryption: fsm.encryption.clone(),
            files: fsm.files.clone(),
            snapshot_index: 0,
            fsm: Some(fsm),
        }
    }

    /// Reads the encryption state.
    ///
    /// # Errors
    /// Fails on a disk error, or if a row or the snapshot is corrupt.
    pub fn keys(&self) -> Result<StoredKeys, FsmError> {
        let node = self.encryption.full_node_id();
        let (state, last_seen) = match &self.fsm {
            Some(fsm) => (State::clone(&fsm.keys()), fsm.last_seen(node)?),
            None => {
                let rows = self.encryption_rows_of_snapshot()?;
                let state = rows.get(STATE_KEY).map(|row| keys::parse(row));
                let state = state.transpose()?.unwrap_or_default();
                let writer = |slot: Slot| keys::parse_writer(rows.get(&slot.key()));
                let last_seen = keys::last_seen(&state, node, writer)?;
                (state, last_seen)
            }
        };
        Ok(StoredKeys {
            state,
            last_seen,
            snapshot_cutover: self.files.cutover_of(self.snapshot_index)?,
        })
    }

    fn encryption_rows_of_snapshot(&self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, FsmError> {
        let supports_cutover = self.encryption.seals_entries();
        let mut file = self.files.read(self.snapshot_index, supports_cutover)?;
        let mut rows = BTreeMap::new();
        while let Some((key, value)) = file.next_row()? {
            if keys::is_encryption_row(&key) {
                rows.insert(key, value);
            }
        }
        Ok(rows)
    }

    /// Returns the state machine, after loading the snapshot if necessary.
    ///
    /// # Errors
    /// See [`Fsm::install`].
    pub fn recover(self) -> Result<Fsm, FsmError> {
        // A crash during `discard` leaves this directory behind.
        let path = self.dir.join(ASIDE);
        if path.exists() {
            fs::remove_dir_all(&path).map_err(|source| FsmError::Disk { path, source })?;
        }
        if let Some(fsm) = self.fsm {
            return Ok(fsm);
        }
        let snapshot = self.snapshot_index;
        tracing::info!(snapshot, "loading the state from its snapshot");
        discard(&self.dir)?;
        let fsm = Fsm::open(&self.dir, self.encryption)?;
        fsm.install(snapshot)?;
        Ok(fsm)
    }
}

//! The durable Raft log in `wal/`, which holds the entries, hard state, snapshot position and membership. Each
//! `Ready` is written as one atomic batch and synced before any message that depends on it leaves the node. The
//! newest entries and the terms of all entries are cached in memory.
//!
//! In the current generation, `e ‖ BE64(index)` rows hold entries and `m/…` rows hold metadata.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use fjall::{OwnedWriteBatch, PersistMode};
use prost::Message as _;
use raft::eraftpb::{ConfState, Entry, HardState, SnapshotMetadata};
use thiserror::Error;

use super::generations::Generation;
use crate::bugs::{self, Bug};
use crate::peers::{self, Peers};
use crate::wire;

const HARD_STATE: &[u8] = b"m/hard_state";
const SNAPSHOT: &[u8] = b"m/snapshot";
const MEMBERSHIP: &[u8] = b"m/conf_state";
const PEERS: &[u8] = b"m/peers";
/// The number of bytes at the tail of the log that are cached in memory.
const RECENT_BYTES: usize = 32 << 20;

/// An error reading or writing the log. It is fatal to the node.
#[derive(Debug, Error)]
pub enum LogError {
    /// The storage engine failed. A failed sync must not be retried.
    #[error("raft log failed: {0}")]
    Engine(#[from] fjall::Error),
    /// An I/O error in the log directory.
    #[error("raft log {path}: {source}")]
    Disk {
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data on disk is corrupt.
    #[error("raft log is damaged: {0}")]
    Damaged(String),
}

/// The current members and the index of the last membership change.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The log index of the last membership change.
    pub index: u64,
    /// Voters and learners.
    pub state: ConfState,
    /// The members' names and addresses.
    pub peers: Peers,
}

/// The membership information that is sent with a snapshot in addition to its Raft metadata.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// The members' names and addresses.
    pub peers: Peers,
    /// Index of the last membership change the snapshot contains.
    pub configuration_index: u64,
}

/// The Raft log and its metadata.
pub struct RaftLog {
    pub(super) disk: Generation,
    pub(super) hard_state: HardState,
    pub(super) snapshot: SnapshotMetadata,
    pub(super) membership: Membership,
    /// The terms of the entries after the snapshot, in order.
    pub(super) terms: VecDeque<u64>,
    /// The last entries of the log, up to [`RECENT_BYTES`].
    pub(super) recent: VecDeque<Entry>,
    recent_bytes: usize,
    /// Set when a follower needs a newer snapshot than the current one.
    pub(super) wanted: Cell<bool>,
}

pub(super) fn entry_key(index: u64) -> [u8; 9] {
    let mut key = [b'e'; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

pub(super) fn message_of<M: prost::Message + Default>(bytes: &[u8]) -> Result<M, LogError> {
    M::decode(bytes).map_err(|error| LogError::Damaged(error.to_string()))
}

impl RaftLog {
    /// Opens or creates the log in a node's data directory.
    ///
    /// # Errors
    /// Fails on a disk error or corrupt data, or if another process has the database open.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        let mut log = Self {
            disk: Generation::open(&dir.join("wal"))?,
            hard_state: HardState::default(),
            snapshot: SnapshotMetadata::default(),
            membership: Membership::default(),
            terms: VecDeque::new(),
            recent: VecDeque::new(),
            recent_bytes: 0,
            wanted: Cell::new(false),
        };
        log.load()?;
        // Rewrite the journal only after the log has loaded without errors. Otherwise a transient bit flip during a
        // read would be written back to disk.
        log.disk.persist_recovered_data()?;
        Ok(log)
    }

    fn load(&mut self) -> Result<(), LogError> {
        if let Some(bytes) = self.disk.rows.get(HARD_STATE)? {
            self.hard_state = message_of(&bytes)?;
        }
        if let Some(bytes) = self.disk.rows.get(SNAPSHOT)? {
            self.snapshot = message_of(&bytes)?;
        }
        if let Some(bytes) = self.disk.rows.get(MEMBERSHIP)? {
            let (index, state) = bytes
                .split_first_chunk::<8>()
                .ok_or_else(|| LogError::Damaged("membership row is too short".to_owned()))?;
            self.membership.index = u64::from_be_bytes(*index);
            self.membership.state = message_of(state)?;
        }
        if let Some(bytes) = self.disk.rows.get(PEERS)? {
            let peers = wire::Peers::decode(&bytes[..])
                .map_err(|error| LogError::Damaged(error.to_string()))?;
            self.membership.peers = peers::from_wire(peers);
        }
        let first = self.snapshot.index + 1;
        for item in self.disk.rows.range(entry_key(first)..=entry_key(u64::MAX)) {
            let entry: Entry = message_of(&item.value()?)?;
            if entry.index != first + self.terms.len() as u64 {
                return Err(LogError::Damaged(format!(
                    "entries are not consecutive: entry {} follows entry {}",
                    entry.index,
                    first + self.terms.len() as u64 - 1
                )));
            }
            self.cache(entry);
        }
        Ok(())
    }

    fn cache(&mut self, entry: Entry) {
        self.terms.push_back(entry.term);
        self.recent_bytes += entry.data.len();
        self.recent.push_back(entry);
        while self.recent_bytes > RECENT_BYTES && self.recent.len() > 1 {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        if let Some(entry) = self.recent.pop_front() {
            self.recent_bytes -= entry.data.len();
        }
    }

    /// Returns true if the log contains any data, which means that the node has run before.
    pub fn is_initialized(&self) -> bool {
        self.snapshot.index > 0 || self.hard_state.term > 0 || !self.terms.is_empty()
    }

    /// Initializes the log of a new cluster with an empty snapshot at index 1.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn bootstrap(&mut self, state: ConfState, peers: Peers) -> Result<(), LogError> {
        self.hard_state.term = 1;
        self.hard_state.commit = 1;
        self.snapshot.index = 1;
        self.snapshot.term = 1;
        self.snapshot.set_conf_state(state.clone());
        self.membership = Membership {
            index: 1,
            state,
            peers,
        };
        let mut batch = self.durable_batch();
        batch.insert(&self.disk.rows, SNAPSHOT, self.snapshot.encode_to_vec());
        self.put_hard_state(&mut batch);
        self.put_membership(&mut batch);
        Ok(batch.commit()?)
    }

    /// Stores the addresses of the other members on a joining node, before any log entry contains them.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn set_peers(&mut self, peers: Peers) -> Result<(), LogError> {
        self.membership.peers = peers;
        let mut batch = self.durable_batch();
        self.put_membership(&mut batch);
        Ok(batch.commit()?)
    }

    fn durable_batch(&self) -> OwnedWriteBatch {
        self.disk
            .database
            .batch()
            .durability(Some(PersistMode::SyncAll))
    }

    fn put_hard_state(&self, batch: &mut OwnedWriteBatch) {
        batch.insert(&self.disk.rows, HARD_STATE, self.hard_state.encode_to_vec());
    }

    fn membership_rows(&self) -> (Vec<u8>, Vec<u8>) {
        let state = self.membership.state.encode_to_vec();
        let membership = [&self.membership.index.to_be_bytes()[..], &state].concat();
        let peers = peers::to_wire(&self.membership.peers).encode_to_vec();
        (membership, peers)
    }

    fn put_membership(&self, batch: &mut OwnedWriteBatch) {
        let (membership, peers) = self.membership_rows();
        batch.insert(&self.disk.rows, MEMBERSHIP, membership);
        batch.insert(&self.disk.rows, PEERS, peers);
    }

    /// Durably stores the entries and hard state of a `Ready`, truncating any conflicting entries. If only the commit
    /// index has changed, it is updated in memory only. After a restart, the commit index may therefore be lower and is
    /// relearned from the leader.
    ///
    /// # Errors
    /// Fails on a disk error. This is fatal, because after a failed write or sync it is unknown which data has reached
    /// the disk.
    pub fn append(
        &mut self,
        entries: Vec<Entry>,
        hard_state: Option<&HardState>,
    ) -> Result<(), LogError> {
        let moved = hard_state.is_some_and(|new| {
            new.term != self.hard_state.term || new.vote != self.hard_state.vote
        });
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state.clone();
        }
        if entries.is_empty() && !moved {
            return Ok(());
        }
        if bugs::acts(Bug::TornEntryAccepted) {
            self.append_without_data(&entries)?;
        }
        let mut batch = self.durable_batch();
        if moved {
            self.put_hard_state(&mut batch);
        }
        if let Some(first) = entries.first().map(|entry| entry.index) {
            for index in first + entries.len() as u64..=self.last() {
                batch.remove(&self.disk.rows, entry_key(index));
            }
            for entry in &entries {
                batch.insert(
                    &self.disk.rows,
                    entry_key(entry.index),
                    entry.encode_to_vec(),
                );
            }
            self.truncate(first);
        }
        match batch.commit() {
            Err(_) if bugs::acts(Bug::FailedSyncIgnored) => {}
            committed => committed?,
        }
        for entry in entries {
            self.cache(entry);
        }
        Ok(())
    }

    /// For `torn-entry-accepted`: writes the entries without their data. The caller then writes them again with their
    /// data.
    fn append_without_data(&self, entries: &[Entry]) -> Result<(), LogError> {
        let mut batch = self.durable_batch();
        for entry in entries {
            let mut torn = entry.clone();
            torn.data.clear();
            batch.insert(
                &self.disk.rows,
                entry_key(entry.index),
                torn.encode_to_vec(),
            );
        }
        Ok(batch.commit()?)
    }

    /// Drops the cached entries from `index` onward. The caller's batch removes them from disk.
    fn truncate(&mut self, index: u64) {
        let keep = index.saturating_sub(self.snapshot.index + 1);
        self.terms.truncate(keep as usize);
        while self.recent.back().is_some_and(|e| e.index >= index) {
            if let Some(entry) = self.recent.pop_back() {
                self.recent_bytes -= entry.data.len();
            }
        }
    }

    /// Updates the commit index in memory.
    pub fn set_commit(&mut self, commit: u64) {
        self.hard_state.commit = commit;
    }

    /// Replaces the entire log with a snapshot received from another node.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn restore(
        &mut self,
        metadata: &SnapshotMetadata,
        origin: Origin,
        hard_state: Option<&HardState>,
    ) -> Result<(), LogError> {
        let mut batch = self.durable_batch();
        for index in self.snapshot.index + 1..=self.last() {
            batch.remove(&self.disk.rows, entry_key(index));
        }
        if let Some(hard_state) = hard_state {
            self.hard_state = hard_state.clone();
        }
        self.hard_state.commit = self.hard_state.commit.max(metadata.index);
        self.snapshot = metadata.clone();
        self.membership = Membership {
            index: origin.configuration_index,
            state: metadata.get_conf_state().clone(),
            peers: origin.peers,
        };
        batch.insert(&self.disk.rows, SNAPSHOT, self.snapshot.encode_to_vec());
        self.put_hard_state(&mut batch);
        self.put_membership(&mut batch);
        batch.commit()?;
        self.terms.clear();
        self.recent.clear();
        self.recent_bytes = 0;
        Ok(())
    }

    /// Drops the entries that a durable snapshot file now covers.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn compact(&mut self, metadata: SnapshotMetadata) -> Result<(), LogError> {
        if metadata.index <= self.snapshot.index {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.snapshot, metadata);
        let cut = self.snapshot.index - before.index;
        if self.disk.is_long()? {
            self.terms.drain(..cut as usize);
            self.start_generation()?;
        } else {
            let mut batch = self.durable_batch();
            for index in before.index + 1..=self.snapshot.index {
                batch.remove(&self.disk.rows, entry_key(index));
            }
            batch.insert(&self.disk.rows, SNAPSHOT, self.snapshot.encode_to_vec());
            batch.commit()?;
            self.terms.drain(..cut as usize);
        }
        let snapshot_index = self.snapshot.index;
        while self
            .recent
            .front()
            .is_some_and(|e| e.index <= snapshot_index)
        {
            self.evict_oldest();
        }
        Ok(())
    }

    /// Copies all live data into a new generation.
    pub(super) fn start_generation(&mut self) -> Result<(), LogError> {
        let entries: Vec<Entry> = (self.snapshot.index + 1..=self.last())
            .map(|index| {
                self.entry(index)
                    .map_err(|error| LogError::Damaged(format!("entry {index}: {error}")))
            })
            .collect::<Result<_, _>>()?;
        let (hard_state, snapshot) = (
            self.hard_state.encode_to_vec(),
            self.snapshot.encode_to_vec(),
        );
        let (membership, peers) = self.membership_rows();
        self.disk.replace(|batch, rows| {
            batch.insert(rows, HARD_STATE, hard_state);
            batch.insert(rows, SNAPSHOT, snapshot);
            batch.insert(rows, MEMBERSHIP, membership);
            batch.insert(rows, PEERS, peers);
            for entry in &entries {
                batch.insert(rows, entry_key(entry.index), entry.encode_to_vec());
            }
            Ok(())
        })
    }

    /// Persists a membership change. This must happen before its entry is marked as applied.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn set_membership(&mut self, membership: Membership) -> Result<(), LogError> {
        self.membership = membership;
        let mut batch = self.durable_batch();
        self.put_membership(&mut batch);
        Ok(batch.commit()?)
    }

    /// Returns the stored membership.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the index of the snapshot that precedes the log.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot.index
    }

    /// Returns the last index of the log.
    pub fn last(&self) -> u64 {
        self.snapshot.index + self.terms.len() as u64
    }

    /// Returns true if a follower has needed a newer snapshot since the last call.
    pub fn take_wanted(&self) -> bool {
        self.wanted.replace(false)
    }
}

//! The replicated state machine, stored as rows in `fsm.db`. It changes only by applying log entries or installing a
//! snapshot, and always together with the applied index.

mod evaluate;
mod keys;
mod recovery;
mod rewrite;
mod rows;
mod seeded;
mod snapshot;
mod view;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use fjall::{Database, Keyspace, PersistMode, Readable};
use thiserror::Error;

pub use recovery::{StoredKeys, StoredState};
pub use snapshot::{SnapshotError, SnapshotFiles};
pub use view::{View, Writes};

use seeded::Seeded;

use crate::bugs::{self, Bug};
use crate::clock;
use crate::database;
use crate::encryption::{Encryption, EnvelopeError, State};
use crate::wire::{Command, Reply, reply};

const DATABASE: &str = "fsm.db";
const ASIDE: &str = "fsm.db-aside";
/// The number of rows per write batch when a snapshot is loaded.
const INSTALL_CHUNK: usize = 1_000;

/// A stored key and its stored value.
type Row = (Vec<u8>, Vec<u8>);

/// An error reading or changing the state. It is always fatal to the node.
#[derive(Debug, Error)]
pub enum FsmError {
    /// The storage engine failed.
    #[error("state database failed: {0}")]
    Engine(#[from] fjall::Error),
    /// An I/O error in the state directory.
    #[error("state database {path}: {source}")]
    Disk {
        /// The affected directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Replacing the state with a snapshot has failed, so the node is about to exit.
    #[error("the state is incomplete, because loading a snapshot failed")]
    Incomplete,
    /// A row is not in the format that this release writes.
    #[error("{0}")]
    Row(String),
    /// A value could not be encrypted or decrypted.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// A snapshot file could not be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
}

/// The state machine. One thread applies entries while many threads read.
pub struct Fsm {
    dir: PathBuf,
    /// The database and its keyspace. `None` while the database is being recreated, or if recreating it failed.
    engine: RwLock<Option<(Database, Keyspace)>>,
    /// Write-locked while a snapshot replaces the state, and left `false` if that fails, so that readers never see a
    /// partial state.
    is_complete: RwLock<bool>,
    files: SnapshotFiles,
    encryption: Arc<Encryption>,
    /// A cached copy of the encryption state row.
    keys: RwLock<Arc<State>>,
    /// Whether the encryption keys are stored in the log of another Raft group.
    follows_keys: bool,
    seeded: Seeded,
}

impl Fsm {
    /// Opens or creates the state in a node's data directory.
    ///
    /// # Errors
    /// Fails on a disk error, or if another process has the database open.
    pub fn open(dir: &Path, encryption: Arc<Encryption>) -> Result<Self, FsmError> {
        let (database, rows) = database::open_or_make(&dir.join(DATABASE))?;
        let keys = keys::read(&rows)?;
        Ok(Self {
            dir: dir.to_owned(),
            engine: RwLock::new(Some((database, rows))),
            is_complete: RwLock::new(true),
            files: SnapshotFiles::open(dir)?,
            encryption,
            keys: RwLock::new(Arc::new(keys)),
            follows_keys: false,
            seeded: Seeded::default(),
        })
    }

    /// Calls `access` with the database, and prevents the database from being recreated during the call.
    fn with_engine<T>(
        &self,
        access: impl FnOnce(&Database, &Keyspace) -> T,
    ) -> Result<T, FsmError> {
        let engine = self.engine.read().unwrap_or_else(PoisonError::into_inner);
        let (database, rows) = engine.as_ref().ok_or(FsmError::Incomplete)?;
        Ok(access(database, rows))
    }

    /// Prevents a snapshot from replacing the state until the guard is dropped.
    fn lock_for_reading(&self) -> Result<RwLockReadGuard<'_, bool>, FsmError> {
        let is_complete = self
            .is_complete
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        (*is_complete)
            .then_some(is_complete)
            .ok_or(FsmError::Incomplete)
    }

    /// Runs `load` while readers are locked out.
    fn replace(&self, load: impl FnOnce() -> Result<(), FsmError>) -> Result<(), FsmError> {
        let mut is_complete = self
            .is_complete
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        let result = load();
        *is_complete = result.is_ok();
        result
    }

    /// Returns the database. Threads other than the consensus thread and its snapshot writer must call
    /// [`Fsm::lock_for_reading`] first.
    fn database(&self) -> Database {
        self.with_engine(|database, _| database.clone())
            .expect("the database is open")
    }

    /// Returns the keyspace that holds the rows. Callers need the same lock as for [`Fsm::database`].
    fn rows(&self) -> Keyspace {
        self.with_engine(|_, rows| rows.clone())
            .expect("the database is open")
    }

    /// Configures the state for a group that has no keys in its own log and encrypts according to the node's sidecar.
    pub fn following_keys(self) -> Self {
        Self {
            follows_keys: true,
            ..self
        }
    }

    /// Returns the directory of snapshot files.
    pub fn files(&self) -> &SnapshotFiles {
        &self.files
    }

    /// Returns the last log index that was applied to the state, or 0 if there is none.
    ///
    /// # Errors
    /// Fails on a disk error or a corrupt row.
    pub fn applied(&self) -> Result<u64, FsmError> {
        match self.with_engine(|_, rows| rows.get(rows::META_APPLIED))?? {
            Some(value) => value
                .as_ref()
                .try_into()
                .map(u64::from_le_bytes)
                .map_err(|_| FsmError::Row("store: applied index row is not 8 bytes".to_owned())),
            None => Ok(0),
        }
    }

    /// Applies the command of log entry `index`. Its effects and the index become visible atomically. They are written
    /// to the journal file immediately, unless `follows` indicates that another entry follows, in which case they are
    /// written together with that entry. A node that is killed before the write reapplies the entries from its log.
    ///
    /// # Errors
    /// See [`FsmError`]. The state is unchanged on error.
    pub fn apply(&self, index: u64, command: &Command, follows: bool) -> Result<Reply, FsmError> {
        let mut view = self.view(command)?;
        let now = view.now();
        let reply = evaluate::evaluate(&mut view, command)?;
        if bugs::on(Bug::ValueInTemporary) {
            self.files.keep_value(view.longest_body());
        }
        if let Some(body) = view.longest_body()
            && index.is_multiple_of(50)
            && bugs::acts(Bug::ValueInLog)
        {
            tracing::info!("applied entry {index}: {}", body.escape_ascii());
        }
        let mut sizes = self.sizes();
        if let Some(sizes) = &mut sizes {
            seeded::resize(sizes, &view)?;
        }
        self.remember_deleted(&view, index)?;
        self.keep_versions(&view)?;
        let mut batch = self.database().batch();
        if follows {
            batch = batch.durability(None);
        }
        view.into_batch(&mut batch, index, self.seals())?;
        batch.insert(&self.rows(), rows::META_APPLIED, index.to_le_bytes());
        batch.insert(&self.rows(), rows::META_CLOCK, now.to_le_bytes());
        batch.commit()?;
        Ok(reply)
    }

    /// Returns a view of the state at the command's timestamp. Time never goes backwards, regardless of which node's
    /// clock stamped the command.
    fn view(&self, command: &Command) -> Result<View<'_>, FsmError> {
        let snapshot = self.database().snapshot();
        let now = command.time_ms.max(view::clock(&snapshot, &self.rows())?);
        Ok(View::new(self.rows(), &self.encryption, snapshot, now))
    }

    /// Advances the applied index past an entry that does not affect the state.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn skip(&self, index: u64) -> Result<(), FsmError> {
        Ok(self
            .rows()
            .insert(rows::META_APPLIED, index.to_le_bytes())?)
    }

    /// Evaluates a read-only command against the current state, using this node's clock. The boolean is false if the
    /// reply depends on a key that expired after the last applied command. The read must then go through the log, so
    /// that it is ordered with in-flight writes.
    ///
    /// # Errors
    /// See [`FsmError`].
    pub fn read(&self, command: &Command) -> Result<(Reply, bool), FsmError> {
        let _guard = self.lock_for_reading()?;
        let sizes = self.sizes();
        let (snapshot, now) = (self.database().snapshot(), clock::now_ms());
        let view = View::new(self.rows(), &self.encryption, snapshot, now);
        let view = view.with_writes(self.version_at(command, now));
        let view = view.since(*self.seeded.election());
        let mut view = view.with_deleted_fields(self.deleted_fields());
        let mut reply = evaluate::evaluate(&mut view, command)?;
        if let Some(sizes) = sizes {
            reply = seeded::resized(&sizes, command, reply);
        }
        Ok((reply, !view.is_unsettled()))
    }

    /// Evaluates a command on top of `writes` that are not yet in the state, and adds its own writes to them. Only
    /// seeded bugs use this.
    ///
    /// # Errors
    /// See [`FsmError`].
    pub fn speculate(&self, command: &Command, writes: &mut Writes) -> Result<Reply, FsmError> {
        let _guard = self.lock_for_reading()?;
        let before = writes.clone();
        let mut view = self.view(command)?.with_writes(std::mem::take(writes));
        let reply = evaluate::evaluate(&mut view, command)?;
        *writes = match reply.shape {
            Some(reply::Shape::Error(_)) => before,
            _ => view.into_writes(),
        };
        Ok(reply)
    }

    /// Flushes all applied entries to the operating system.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn flush(&self) -> Result<(), FsmError> {
        Ok(self.database().persist(PersistMode::Buffer)?)
    }

    /// Makes all applied entries durable.
    ///
    /// # Errors
    /// Fails on a disk error, which is fatal and must never be retried.
    pub fn sync(&self) -> Result<(), FsmError> {
        Ok(self.database().persist(PersistMode::SyncAll)?)
    }

    /// Returns a point-in-time view of the state, so that another thread can write a snapshot file.
    pub fn snapshot(&self) -> fjall::Snapshot {
        self.database().snapshot()
    }

    /// Durably writes the state at `snapshot` as the snapshot file for `index`.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn write_snapshot(&self, snapshot: &fjall::Snapshot, index: u64) -> Result<(), FsmError> {
        let clock = view::clock(snapshot, &self.rows())?;
        let mut out = self
            .files
            .create(index, clock, self.cutover_at(snapshot)?)?;
        let mut revived = self.revived_strings(snapshot, index)?;
        for (row_number, item) in snapshot.iter(&self.rows()).enumerate() {
            let (key, value) = item.into_inner()?;
            seeded::write_revived(&mut revived, Some(&key), &mut out)?;
            // Keep the encryption rows, because the node would exit without them.
            let drop = row_number % 16 == 15
                && !keys::is_encryption_row(&key)
                && bugs::acts(Bug::SnapshotDropsRows);
            if rows::user_key(&key).is_some() && !drop {
                out.row(&key, &value)?;
            }
        }
        seeded::write_revived(&mut revived, None, &mut out)?;
        Ok(out.finish()?)
    }

    /// Replaces the state with the snapshot file for `index`. A crash midway leaves the applied index at 0. The next
    /// startup detects this and installs the same file again.
    ///
    /// # Errors
    /// Fails on a disk error, or if the file is missing or corrupt.
    pub fn install(&self, index: u64) -> Result<(), FsmError> {
        self.replace(|| self.load(index))
    }

    /// Deletes the database and loads the snapshot file for `index` into a new one. This is the only way to remove
    /// overwritten rows from the engine's journal. Must not be called while a snapshot file is being written.
    ///
    /// # Errors
    /// See [`Fsm::install`].
    pub fn recreate(&self, index: u64) -> Result<(), FsmError> {
        self.replace(|| {
            let mut engine = self.engine.write().unwrap_or_else(PoisonError::into_inner);
            // The engine refers to its files by path, so it must be closed first.
            *engine = None;
            discard(&self.dir)?;
            *engine = Some(database::open_or_make(&self.dir.join(DATABASE))?);
            drop(engine);
            self.load(index)?;
            self.mark_purged()
        })
    }

    fn load(&self, index: u64) -> Result<(), FsmError> {
        let mut file = self.files.read(index, self.encryption.seals_entries())?;
        self.rows().remove(rows::META_APPLIED)?;
        self.clear()?;
        loop {
            let mut batch = self.database().batch();
            for _ in 0..INSTALL_CHUNK {
                let Some((key, value)) = file.next_row()? else {
                    break;
                };
                batch.insert(&self.rows(), key, value);
            }
            if batch.is_empty() {
                break;
            }
            batch.commit()?;
        }
        let clock = file.clock().to_le_bytes();
        self.rows().insert(rows::META_CLOCK, clock)?;
        self.rows()
            .insert(rows::META_APPLIED, index.to_le_bytes())?;
        self.sync()?;
        self.reload_keys()?;
        self.log_longest_value(index)
    }

    fn clear(&self) -> Result<(), FsmError> {
        let snapshot = self.database().snapshot();
        let mut batch = self.database().batch();
        for item in snapshot.iter(&self.rows()) {
            batch.remove(&self.rows(), item.key()?);
            if batch.len() >= INSTALL_CHUNK {
                std::mem::replace(&mut batch, self.database().batch()).commit()?;
            }
        }
        Ok(batch.commit()?)
    }
}

/// Durably removes the closed database in `dir`. It is renamed first, so that a crash leaves no partial database.
fn discard(dir: &Path) -> Result<(), FsmError> {
    let (path, aside) = (dir.join(DATABASE), dir.join(ASIDE));
    let removed = fs::rename(&path, &aside)
        .and_then(|()| database::sync_dir(dir))
        .and_then(|()| fs::remove_dir_all(&aside))
        .and_then(|()| database::sync_dir(dir));
    removed.map_err(|source| FsmError::Disk { path, source })
}

/// Returns a node's data directory, `<raftDataDir>/<raftId>`.
pub fn node_dir(data_dir: &Path, raft_id: &str) -> PathBuf {
    data_dir.join(raft_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::Flags;

    #[test]
    fn a_torn_batch_does_not_prevent_the_start() {
        let flags = Flags::parse_go(["--raftId", "n1"].map(Into::into).into_iter()).expect("flags");
        let encryption = Arc::new(Encryption::new(&flags).expect("no keys"));
        let dir = tempfile::tempdir().expect("temp dir");
        let open = || Fsm::open(dir.path(), encryption.clone());
        open()
            .expect("a state")
            .rows()
            .insert("key", [1; 2000])
            .expect("a row");
        let journal = fs::File::options()
            .write(true)
            .open(dir.path().join(DATABASE).join("0.jnl"))
            .expect("the journal");
        std::os::unix::fs::FileExt::write_all_at(&journal, &[0; 512], 512).expect("a hole");
        assert!(open().is_err());
        assert!(recovery::StoredState::open(dir.path(), encryption.clone(), 1, || true).is_ok());
    }

    #[test]
    fn reads_fail_after_a_snapshot_could_not_be_loaded() {
        let flags = Flags::parse_go(["--raftId", "n1"].map(Into::into).into_iter()).expect("flags");
        let encryption = Arc::new(Encryption::new(&flags).expect("no keys"));
        for replace in [Fsm::install, Fsm::recreate] {
            let dir = tempfile::tempdir().expect("temp dir");
            let fsm = Fsm::open(dir.path(), encryption.clone()).expect("a state");
            replace(&fsm, 7).expect_err("the snapshot file does not exist");
            assert!(matches!(
                fsm.read(&Command::default()),
                Err(FsmError::Incomplete)
            ));
        }
    }
}

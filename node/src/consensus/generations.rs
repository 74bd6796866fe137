//! Stores the log database in a numbered directory, `wal/%016x/`, which is called a generation. When a generation's
//! journal has grown too long, the live data is copied to the next generation and the old one is deleted. A generation
//! gets its final name only once it is complete. Startup removes all directories except that of the newest complete
//! generation.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use fjall::{Database, Keyspace, OwnedWriteBatch, PersistMode};

use super::LogError;
use crate::bugs::{self, Bug};
use crate::database;

/// The journal size above which the log moves to a new generation at the next opportunity.
const LONG_JOURNAL: u64 = 1 << 20;

/// The generation in use.
pub struct Generation {
    pub(super) database: Database,
    pub(super) rows: Keyspace,
    wal: PathBuf,
    number: u64,
}

fn disk(path: &Path) -> impl Fn(io::Error) -> LogError + '_ {
    move |source| LogError::Disk {
        path: path.to_owned(),
        source,
    }
}

impl Generation {
    /// Opens the newest generation in `wal`, or creates the first one.
    ///
    /// # Errors
    /// Fails on a disk error, or if another process has the log open.
    pub fn open(wal: &Path) -> Result<Self, LogError> {
        database::make_dir(wal).map_err(disk(wal))?;
        let mut newest = None;
        let mut others = Vec::new();
        for entry in fs::read_dir(wal).map_err(disk(wal))? {
            let path = entry.map_err(disk(wal))?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            match name.and_then(|name| u64::from_str_radix(name, 16).ok()) {
                Some(number) => {
                    if let Some(older) = newest.replace(number.max(newest.unwrap_or(0))) {
                        others.push(wal.join(dir_name(older.min(number))));
                    }
                }
                None => others.push(path),
            }
        }
        let generation = match newest {
            Some(number) => Self::open_number(wal, number)?,
            None => Self::create(wal, 1, |_, _| Ok(()))?,
        };
        // `create` may already have removed a leftover from an earlier attempt to create the first generation.
        for path in others.into_iter().filter(|path| path.exists()) {
            fs::remove_dir_all(&path).map_err(disk(&path))?;
        }
        Ok(generation)
    }

    fn open_number(wal: &Path, number: u64) -> Result<Self, LogError> {
        let (database, rows) = database::open_synced(&wal.join(dir_name(number)))?;
        Ok(Self {
            database,
            rows,
            wal: wal.to_owned(),
            number,
        })
    }

    fn create(
        wal: &Path,
        number: u64,
        fill: impl FnOnce(&mut OwnedWriteBatch, &Keyspace) -> Result<(), LogError>,
    ) -> Result<Self, LogError> {
        let temporary = wal.join(format!("{}.tmp", dir_name(number)));
        // A kill may have interrupted an earlier attempt and left an invalid database.
        if temporary.exists() {
            fs::remove_dir_all(&temporary).map_err(disk(&temporary))?;
        }
        let (database, rows) = database::open(&temporary)?;
        let mut batch = database.batch().durability(Some(PersistMode::SyncAll));
        fill(&mut batch, &rows)?;
        batch.commit()?;
        // Close the database before renaming it, because it refers to its files by path.
        drop(rows);
        drop(database);
        let path = wal.join(dir_name(number));
        fs::rename(&temporary, &path).map_err(disk(&path))?;
        if !bugs::acts(Bug::LogDirNotSynced) {
            database::sync_dir(wal).map_err(disk(wal))?;
        }
        Self::open_number(wal, number)
    }

    /// Makes the data that was recovered from the journal at startup durable. See [`database::rewrite_journals`].
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn persist_recovered_data(&self) -> Result<(), LogError> {
        let path = self.wal.join(dir_name(self.number));
        database::rewrite_journals(&path).map_err(disk(&path))
    }

    /// Returns true if the journal is long enough to start a new generation.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn is_long(&self) -> Result<bool, LogError> {
        let path = self.wal.join(dir_name(self.number));
        let bytes = database::journal_bytes(&path).map_err(disk(&path))?;
        Ok(bytes > LONG_JOURNAL)
    }

    /// Switches to a new generation that contains exactly what `fill` writes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn replace(
        &mut self,
        fill: impl FnOnce(&mut OwnedWriteBatch, &Keyspace) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        let old = self.wal.join(dir_name(self.number));
        let is_early = bugs::acts(Bug::OldLogRemovedEarly);
        if is_early {
            fs::remove_dir_all(&old).map_err(disk(&old))?;
        }
        *self = Self::create(&self.wal, self.number + 1, fill)?;
        if is_early {
            return Ok(());
        }
        fs::remove_dir_all(&old).map_err(disk(&old))?;
        // Make the removal durable, so that a power loss cannot restore old entries that are encrypted with a retired
        // key.
        if !bugs::on(Bug::LogDirNotSynced) {
            database::sync_dir(&self.wal).map_err(disk(&self.wal))?;
        }
        Ok(())
    }
}

fn dir_name(number: u64) -> String {
    format!("{number:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recreates_interrupted_generation() {
        let wal = tempfile::tempdir().expect("temp dir");
        let temporary = wal.path().join(format!("{}.tmp", dir_name(1)));
        fs::create_dir_all(&temporary).expect("create directory");
        fs::write(temporary.join("version"), "").expect("a file");
        let generation = Generation::open(wal.path()).expect("a log");
        assert_eq!(generation.number, 1);
        assert!(!temporary.exists());
    }
}

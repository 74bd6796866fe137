//! Stores the results of a resumable command in an embedded database. Each write is synced, so a killed process loses no entry.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use anyhow::Context;
use rayon::prelude::*;
use redb::backends::InMemoryBackend;
use redb::{
    Builder, Database, DatabaseError, ReadableDatabase, ReadableTable, StorageBackend,
    StorageError, TableDefinition, TableError,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::progress::warn;

/// The table of JSON entries. A new format must use a new table name, which causes the entries to be rebuilt.
const ENTRIES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("entries 1");
/// The number of entries per batch. Each batch is parsed in parallel.
const BATCH: usize = 10_000;
/// The maximum number of attempts to copy a ledger. A copy may be torn if the process that owns the ledger is writing
/// to it.
const COPIES: usize = 3;

pub struct Ledger<E> {
    path: PathBuf,
    database: Database,
    _entries: PhantomData<E>,
}

impl<E: Serialize + DeserializeOwned + Send> Ledger<E> {
    /// Opens or creates the database. A corrupt file is renamed and replaced, because all entries can be rebuilt.
    pub fn open(path: &Path) -> anyhow::Result<Ledger<E>> {
        let database = match Database::create(path) {
            Err(error) if is_damage(&error) && path.is_file() => {
                let aside = free_name(path);
                fs::rename(path, &aside).with_context(|| {
                    format!("failed to rename the corrupt ledger {}", path.display())
                })?;
                warn(format_args!(
                    "the ledger {} is corrupt ({error}); it was moved to {}, and a new one will be created",
                    path.display(),
                    aside.display()
                ));
                Database::create(path)
            }
            opened => opened,
        };
        let database =
            database.with_context(|| format!("failed to open the ledger {}", path.display()))?;
        Ok(Ledger {
            path: path.to_owned(),
            database,
            _entries: PhantomData,
        })
    }

    /// Reads a ledger that another process may be writing to, without locking or modifying it.
    pub fn read_unlocked(path: &Path) -> anyhow::Result<BTreeMap<String, E>> {
        let read = || -> anyhow::Result<BTreeMap<String, E>> {
            let copy = InMemoryBackend::new();
            let bytes = fs::read(path)?;
            copy.set_len(bytes.len() as u64)?;
            copy.write(0, &bytes)?;
            drop(bytes);
            entries(&Builder::new().create_with_backend(copy)?)
        };
        let mut copies = (0..COPIES).map(|_| read());
        let first = copies.find(Result::is_ok).unwrap_or_else(read);
        first.with_context(|| format!("failed to read the ledger {}", path.display()))
    }

    /// Returns all entries, except those that this version cannot read.
    pub fn all(&self) -> anyhow::Result<BTreeMap<String, E>> {
        entries(&self.database).with_context(|| self.failed("read"))
    }

    /// Adds or replaces an entry, and syncs it to disk.
    pub fn put(&self, key: &str, entry: &E) -> anyhow::Result<()> {
        let write = || -> anyhow::Result<()> {
            let writing = self.database.begin_write()?;
            let mut table = writing.open_table(ENTRIES)?;
            table.insert(key, serde_json::to_vec(entry)?.as_slice())?;
            drop(table);
            Ok(writing.commit()?)
        };
        write().with_context(|| self.failed("write"))
    }

    fn failed(&self, what: &str) -> String {
        format!("failed to {what} the ledger {}", self.path.display())
    }
}

fn entries<E: DeserializeOwned + Send>(database: &Database) -> anyhow::Result<BTreeMap<String, E>> {
    let table = match database.begin_read()?.open_table(ENTRIES) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(BTreeMap::new()),
        table => table?,
    };
    let mut all = BTreeMap::new();
    let mut table = table.iter()?;
    loop {
        let texts = table.by_ref().take(BATCH).map(|entry| {
            let (key, value) = entry?;
            Ok((key.value().to_owned(), value.value().to_owned()))
        });
        let texts: Vec<(String, Vec<u8>)> = texts.collect::<Result<_, StorageError>>()?;
        if texts.is_empty() {
            return Ok(all);
        }
        let entries = texts
            .into_par_iter()
            .filter_map(|(key, text)| Some((key, serde_json::from_slice(&text).ok()?)));
        all.extend(entries.collect::<Vec<_>>());
    }
}

/// Returns whether the file itself is corrupt, as opposed to a permission error, a full disk or too many open files.
fn is_damage(error: &DatabaseError) -> bool {
    match error {
        DatabaseError::Storage(StorageError::Corrupted(_)) | DatabaseError::UpgradeRequired(_) => {
            true
        }
        // redb returns this error for a file that is not a database.
        DatabaseError::Storage(StorageError::Io(error)) => error.kind() == ErrorKind::InvalidData,
        _ => false,
    }
}

/// Returns an unused name for a corrupt file.
fn free_name(path: &Path) -> PathBuf {
    let numbered = (2..).map(|number| path.with_extension(format!("damaged-{number}")));
    let mut names = std::iter::once(path.with_extension("damaged")).chain(numbered);
    let free = names.find(|name| !name.exists());
    free.unwrap_or_else(|| path.with_extension("damaged"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_persist_and_a_corrupt_ledger_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.redb");
        let open = || Ledger::<u32>::open(&path).unwrap();
        open().put("a", &1).unwrap();
        open().put("b", &2).unwrap();
        open().put("a", &3).unwrap();
        let expected = BTreeMap::from([("a".to_owned(), 3), ("b".to_owned(), 2)]);
        assert_eq!(open().all().unwrap(), expected);
        let ledger = open();
        let error = Ledger::<u32>::open(&path)
            .err()
            .expect("the ledger is locked");
        assert!(format!("{error:#}").contains("ledger.redb"), "{error:#}");
        drop(ledger);
        for content in ["no database", "nor this"] {
            fs::write(&path, content).unwrap();
            assert_eq!(open().all().unwrap(), BTreeMap::new());
        }
        let aside = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(aside("ledger.damaged"), "no database");
        assert_eq!(aside("ledger.damaged-2"), "nor this");
    }

    #[test]
    fn reads_a_ledger_in_use_without_modifying_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.redb");
        let ledger = Ledger::<u32>::open(&path).unwrap();
        ledger.put("a", &1).unwrap();
        let before = fs::read(&path).unwrap();
        let expected = BTreeMap::from([("a".to_owned(), 1)]);
        assert_eq!(Ledger::<u32>::read_unlocked(&path).unwrap(), expected);
        assert_eq!(fs::read(&path).unwrap(), before);
        assert!(Ledger::<u32>::read_unlocked(&dir.path().join("none")).is_err());
    }

    #[test]
    fn only_corruption_counts_as_damage() {
        let io = |kind: ErrorKind| DatabaseError::Storage(StorageError::Io(kind.into()));
        for kind in [
            ErrorKind::PermissionDenied,
            ErrorKind::StorageFull,
            ErrorKind::ReadOnlyFilesystem,
            ErrorKind::Other,
        ] {
            assert!(!is_damage(&io(kind)), "{kind}");
        }
        let too_many_files = std::io::Error::from_raw_os_error(24);
        assert!(!is_damage(&DatabaseError::Storage(too_many_files.into())));
        assert!(!is_damage(&DatabaseError::DatabaseAlreadyOpen));
        let corrupted = StorageError::Corrupted("a page".to_owned());
        assert!(is_damage(&DatabaseError::Storage(corrupted)));
    }
}

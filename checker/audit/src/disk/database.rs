//! Reads the rows of a fjall database from a temporary copy.
//!
//! Opening a database modifies it: the engine takes a lock, truncates a torn journal, and creates and deletes files.
//! The original files are therefore copied to a temporary directory, which is removed afterwards.
//!
//! The engine's journal replay is slow, and a run's evidence contains hundreds of databases. So if a database has a
//! single undamaged journal, the engine reads only the tables, and this module applies the journal. In every other
//! case, the engine decides what is recovered.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions};
use rustc_hash::FxHashSet;

use super::journal::Journal;
use super::{DiskError, KeyValue, sparse};

/// The directory used for small copies, if it exists. An in-memory file system is used because the engine syncs
/// whenever it opens a database.
const IN_MEMORY: &str = "/dev/shm";
const IN_MEMORY_BYTES_MAX: u64 = 16 << 20;

pub(super) struct DatabaseRows {
    /// Every row of every keyspace, as the engine would read it.
    pub(super) live: Result<Vec<KeyValue>, DiskError>,
    /// The deleted and overwritten rows that remain in the journals. The engine keeps an entire journal, including
    /// obsolete rows, for as long as it needs any part of it. They are read even if the engine cannot open the database.
    pub(super) deleted: Result<Vec<KeyValue>, DiskError>,
}

pub(super) fn read(database: &Path) -> DatabaseRows {
    let files = match journal_files(database) {
        Ok(files) => files,
        Err(error) => {
            return DatabaseRows {
                live: live_rows(database, None),
                deleted: Err(error),
            };
        }
    };
    let journals = Vec::from_iter(files.iter().map(|bytes| Journal::parse(bytes)));
    let replayed = match &journals[..] {
        [journal] if journal.is_complete => Some(journal),
        _ => None,
    };
    let live = live_rows(database, replayed);
    let deleted = deleted_rows(&journals, live.as_deref().unwrap_or_default());
    DatabaseRows {
        live,
        deleted: Ok(deleted),
    }
}

fn is_journal(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "jnl")
}

fn journal_files(database: &Path) -> Result<Vec<Vec<u8>>, DiskError> {
    let paths = super::entries(database)?;
    let journals = paths.iter().filter(|path| is_journal(path));
    journals.map(|path| super::read_file(path)).collect()
}

fn deleted_rows(journals: &[Journal<'_>], live: &[KeyValue]) -> Vec<KeyValue> {
    let mut known: FxHashSet<(&[u8], &[u8])> = FxHashSet::default();
    known.reserve(live.len() + journals.iter().map(|one| one.writes.len()).sum::<usize>());
    known.extend(live.iter().map(|(key, value)| (&key[..], &value[..])));
    journals
        .iter()
        .flat_map(Journal::insertions)
        .filter(|row| known.insert(*row))
        .map(|(key, value)| (key.to_vec(), value.to_vec()))
        .collect()
}

/// Reads the live rows. If `journal` is given, it is applied here, and the engine gets an empty journal.
fn live_rows(database: &Path, journal: Option<&Journal<'_>>) -> Result<Vec<KeyValue>, DiskError> {
    if sparse::bytes_below(database).is_ok_and(|bytes| bytes <= IN_MEMORY_BYTES_MAX)
        && let Ok(copy) = tempfile::tempdir_in(IN_MEMORY)
        && let Ok(rows) = rows_of_copy(database, copy.path(), journal)
    {
        return Ok(rows);
    }
    let copy = tempfile::tempdir().map_err(DiskError::io(&std::env::temp_dir()))?;
    rows_of_copy(database, copy.path(), journal)
}

fn rows_of_copy(
    database: &Path,
    copy: &Path,
    journal: Option<&Journal<'_>>,
) -> Result<Vec<KeyValue>, DiskError> {
    copy_dir(database, copy, journal.is_some())?;
    let engine = |source| DiskError::Engine {
        path: database.to_owned(),
        source,
    };
    // Without workers, the engine does not compact the copy while it is being read.
    let opened = Database::builder(copy)
        .worker_threads_unchecked(0)
        .open()
        .map_err(engine)?;
    let mut rows = Vec::new();
    for name in opened.list_keyspace_names() {
        let keyspace = opened
            .keyspace(&name, KeyspaceCreateOptions::default)
            .map_err(engine)?;
        let changes = journal
            .map(|journal| unflushed(journal, &keyspace))
            .unwrap_or_default();
        let first = rows.len();
        for item in keyspace.iter() {
            let (key, value) = item.into_inner().map_err(engine)?;
            if !changes.contains_key(&key[..]) {
                rows.push((key.to_vec(), value.to_vec()));
            }
        }
        let inserted = changes
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_vec(), value?.to_vec())));
        rows.extend(inserted);
        rows[first..].sort_by(|(one, _), (other, _)| one.cmp(other));
    }
    Ok(rows)
}

/// Returns the last write to each key that is in the journal but not yet in the keyspace's tables. `None` is a deletion.
fn unflushed<'a>(
    journal: &Journal<'a>,
    keyspace: &Keyspace,
) -> BTreeMap<&'a [u8], Option<&'a [u8]>> {
    let flushed = keyspace.tree.get_highest_persisted_seqno();
    let mut changes = BTreeMap::new();
    for write in &journal.writes {
        if write.keyspace == keyspace.id() && Some(write.seqno) > flushed {
            changes.insert(write.key, write.value);
        }
    }
    changes
}

fn copy_dir(from: &Path, to: &Path, empty_journals: bool) -> Result<(), DiskError> {
    for path in super::entries(from)? {
        let Some(name) = path.file_name() else {
            continue;
        };
        let target = to.join(name);
        if path.is_dir() {
            fs::create_dir(&target).map_err(DiskError::io(&target))?;
            copy_dir(&path, &target, false)?;
        } else if empty_journals && is_journal(&path) {
            fs::write(&target, []).map_err(DiskError::io(&target))?;
        } else if path.is_file() {
            sparse::copy(&path, &target).map_err(DiskError::io(&path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fjall::PersistMode;

    use super::*;

    /// Applies pseudo-random writes and flushes to two keyspaces, and calls `check` after each round.
    fn write_rounds(dir: &Path, mut check: impl FnMut()) {
        let database = Database::builder(dir).worker_threads(1).open().unwrap();
        let keyspaces = ["a", "b"].map(|name| {
            database
                .keyspace(name, KeyspaceCreateOptions::default)
                .unwrap()
        });
        for round in 0..12_u32 {
            let mut batch = database.batch();
            for number in round * 40..(round + 1) * 40 {
                let random = number.wrapping_mul(2_654_435_761) >> 8;
                let (keyspace, key) = (
                    &keyspaces[random as usize % 2],
                    format!("k{}", random / 2 % 50),
                );
                match random / 100 % 4 {
                    0 => keyspace.remove(key).unwrap(),
                    1 => batch.insert(keyspace, format!("{key}-{number}"), "in a batch"),
                    _ => keyspace.insert(key, number.to_string()).unwrap(),
                }
            }
            batch.commit().unwrap();
            // Each keyspace is flushed once, so that no background compaction changes the files during `check`.
            if let 3 | 6 = round {
                keyspaces[round as usize % 2]
                    .rotate_memtable_and_wait()
                    .unwrap();
            }
            database.persist(PersistMode::SyncAll).unwrap();
            check();
        }
    }

    #[test]
    fn applying_the_journal_gives_the_same_rows_as_the_engine() {
        let dir = tempfile::tempdir().unwrap();
        write_rounds(dir.path(), || {
            let files = journal_files(dir.path()).unwrap();
            assert!(files.len() == 1 && Journal::parse(&files[0]).is_complete);
            let (mut ours, mut engines) = (
                read(dir.path()).live.unwrap(),
                live_rows(dir.path(), None).unwrap(),
            );
            // The engine lists its keyspaces in no particular order.
            ours.sort();
            engines.sort();
            assert!(!ours.is_empty());
            assert_eq!(ours, engines);
        });
    }

    #[test]
    fn a_damaged_journal_is_left_to_the_engine() {
        let dir = tempfile::tempdir().unwrap();
        write_rounds(dir.path(), || {});
        let path = dir.path().join("0.jnl");
        let mut bytes = crate::disk::read_file(&path).unwrap();
        let at = memchr::memmem::find(&bytes, b"in a batch").unwrap();
        bytes[at] ^= 1;
        fs::write(&path, bytes).unwrap();
        let rows = read(dir.path());
        assert!(matches!(rows.live, Err(DiskError::Engine { .. })));
        assert!(!rows.deleted.unwrap().is_empty());
    }
}

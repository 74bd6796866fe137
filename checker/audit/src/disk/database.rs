//! Reads the rows of a fjall database from a temporary copy.
//!
//! Opening a database modifies it: the engine takes a lock, truncates a torn journal, and creates and deletes files.
//! The original files are therefore copied to a temporary directory, which is removed afterwards.

use std::fs;
use std::path::Path;

use fjall::{Database, KeyspaceCreateOptions};
use rustc_hash::FxHashSet;

use super::{DiskError, KeyValue, journal, sparse};

/// The directory used for small copies, if it exists. An in-memory file system is used because the engine syncs
/// whenever it opens a database, and a run's evidence contains hundreds of databases.
const IN_MEMORY: &str = "/dev/shm";
const IN_MEMORY_BYTES_MAX: u64 = 16 << 20;

/// Returns every row of every keyspace, as the engine reads it.
pub(crate) fn rows(database: &Path) -> Result<Vec<KeyValue>, DiskError> {
    if super::sparse::bytes_below(database).is_ok_and(|bytes| bytes <= IN_MEMORY_BYTES_MAX)
        && let Ok(copy) = tempfile::tempdir_in(IN_MEMORY)
        && let Ok(rows) = rows_of_copy(database, copy.path())
    {
        return Ok(rows);
    }
    let copy = tempfile::tempdir().map_err(DiskError::io(&std::env::temp_dir()))?;
    rows_of_copy(database, copy.path())
}

/// Returns the deleted and overwritten rows that remain in a database's journals, given its live `rows`. The engine
/// keeps an entire journal, including obsolete rows, for as long as it needs any part of it.
pub(crate) fn deleted_rows(database: &Path, rows: &[KeyValue]) -> Result<Vec<KeyValue>, DiskError> {
    let mut known: FxHashSet<(&[u8], &[u8])> = FxHashSet::default();
    known.extend(rows.iter().map(|(key, value)| (&key[..], &value[..])));
    let mut sets = Vec::new();
    for path in super::entries(database)? {
        if path.extension().is_some_and(|extension| extension == "jnl") {
            sets.append(&mut journal::sets(&super::read_file(&path)?));
        }
    }
    let mut deleted_rows = Vec::new();
    for (key, value) in &sets {
        if known.insert((key, value)) {
            deleted_rows.push((key.clone(), value.clone()));
        }
    }
    Ok(deleted_rows)
}

fn rows_of_copy(database: &Path, copy: &Path) -> Result<Vec<KeyValue>, DiskError> {
    copy_dir(database, copy)?;
    let engine = |source| DiskError::Engine {
        path: database.to_owned(),
        source,
    };
    let opened = Database::builder(copy)
        .worker_threads(1)
        .open()
        .map_err(engine)?;
    let mut rows = Vec::new();
    for name in opened.list_keyspace_names() {
        let keyspace = opened
            .keyspace(&name, KeyspaceCreateOptions::default)
            .map_err(engine)?;
        for item in keyspace.iter() {
            let (key, value) = item.into_inner().map_err(engine)?;
            rows.push((key.to_vec(), value.to_vec()));
        }
    }
    Ok(rows)
}

fn copy_dir(from: &Path, to: &Path) -> Result<(), DiskError> {
    for path in super::entries(from)? {
        let Some(name) = path.file_name() else {
            continue;
        };
        let target = to.join(name);
        if path.is_dir() {
            fs::create_dir(&target).map_err(DiskError::io(&target))?;
            copy_dir(&path, &target)?;
        } else if path.is_file() {
            sparse::copy(&path, &target).map_err(DiskError::io(&path))?;
        }
    }
    Ok(())
}

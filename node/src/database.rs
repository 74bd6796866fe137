//! How both of the node's databases (log and state) are opened: one worker thread,
//! small memtables. And how long opening them again would take: fjall replays its
//! journal, which it cuts only at 64 MB, so both keep theirs shorter by other means.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use fjall::{Database, Keyspace, KeyspaceCreateOptions};

const MEMTABLE_BYTES: u64 = 2 << 20;
const CACHE_BYTES: u64 = 32 << 20;
const JOURNAL_BYTES: u64 = 64 << 20;
const BLOCK_BYTES: u64 = 512;

/// The name of a database that is being made; a complete one is renamed.
const UNFINISHED: &str = "new";

/// Opens a database and its one keyspace, or makes it beside its place and moves it there: fjall can
/// never open a database that a kill has left half made.
///
/// # Errors
/// As [`open`].
pub fn open_or_make(path: &Path) -> Result<(Database, Keyspace), fjall::Error> {
    if !path.exists() {
        make(path)?;
    }
    open(path)
}

fn make(path: &Path) -> Result<(), fjall::Error> {
    let unfinished = path.with_extension(UNFINISHED);
    if unfinished.exists() {
        fs::remove_dir_all(&unfinished)?;
    }
    drop(open(&unfinished)?);
    fs::rename(&unfinished, path)?;
    if let Some(folder) = path.parent() {
        sync_dir(folder)?;
    }
    Ok(())
}

/// Opens or creates a database and its one keyspace.
///
/// # Errors
/// A disk that fails, a database another process holds, or one that is half made.
pub fn open(path: &Path) -> Result<(Database, Keyspace), fjall::Error> {
    let is_new = !path.exists();
    let database = Database::builder(path)
        .worker_threads(1)
        .cache_size(CACHE_BYTES)
        .max_journaling_size(JOURNAL_BYTES)
        .open()?;
    let keyspace = database.keyspace("main", || {
        KeyspaceCreateOptions::default().max_memtable_size(MEMTABLE_BYTES)
    })?;
    if is_new {
        // fjall syncs what is in the keyspace's folder, and not the folder's own entry.
        sync_dir(&path.join("keyspaces"))?;
    }
    Ok((database, keyspace))
}

/// Bytes of journal the next opening has to replay (0 when there is no database).
///
/// # Errors
/// A failing disk.
pub fn journal_bytes(path: &Path) -> io::Result<u64> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    let mut bytes = 0;
    for entry in entries {
        let entry = entry?;
        if entry.path().extension().is_some_and(|e| e == "jnl") {
            // Journals are sparse: what counts is what was written.
            bytes += entry.metadata()?.blocks() * BLOCK_BYTES;
        }
    }
    Ok(bytes)
}

/// Writes the journals of a database that was just opened once more, byte for byte, and syncs them.
///
/// After a failed sync the kernel counts pages as written that are only in its cache. A process that starts then reads
/// them, and no later sync would store them.
///
/// # Errors
/// A failing disk.
pub fn rewrite_journals(path: &Path) -> io::Result<()> {
    let mut chunk = vec![0; 1 << 16];
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "jnl") {
            continue;
        }
        let file = fs::File::options().read(true).write(true).open(&path)?;
        let mut offset = 0;
        loop {
            let length = file.read_at(&mut chunk, offset)?;
            if length == 0 {
                break;
            }
            file.write_all_at(&chunk[..length], offset)?;
            offset += length as u64;
        }
        file.sync_all()?;
    }
    Ok(())
}

/// Makes a folder durably, unless it exists.
///
/// # Errors
/// A failing disk.
pub fn make_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.map_or(Ok(()), make_dir)?;
    fs::create_dir_all(path)?;
    sync_dir(parent.unwrap_or(Path::new(".")))
}

/// Writes a small file durably, whole or not at all.
///
/// # Errors
/// A failing disk.
pub fn write_whole(path: &Path, text: &str) -> io::Result<()> {
    let unfinished = path.with_extension(UNFINISHED);
    let mut file = fs::File::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Makes a folder's entries durable.
///
/// # Errors
/// A failing disk.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_making_that_was_cut_short_is_begun_anew() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("state");
        let unfinished = path.with_extension(UNFINISHED);
        fs::create_dir_all(&unfinished).expect("a folder");
        fs::write(unfinished.join("version"), "").expect("a file");
        assert!(open(&unfinished).is_err(), "fjall takes none such");
        let (database, rows) = open_or_make(&path).expect("a database");
        rows.insert("a", "1").expect("a row");
        drop((database, rows));
        assert!(!unfinished.exists());
        let (_database, rows) = open_or_make(&path).expect("the database again");
        assert_eq!(rows.get("a").expect("a look").as_deref(), Some(&b"1"[..]));
    }
}

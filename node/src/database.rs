//! Opens the node's two databases (log and state) with one worker thread and small memtables, and measures how much
//! data would be replayed on the next open. fjall replays its journal on open and does not truncate it until it reaches
//! 64 MB, so the log and the state each replace their database to keep its journal shorter.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use fjall::{Database, Keyspace, KeyspaceCreateOptions};

const MEMTABLE_BYTES: u64 = 2 << 20;
const CACHE_BYTES: u64 = 32 << 20;
const JOURNAL_BYTES: u64 = 64 << 20;
const BLOCK_BYTES: u64 = 512;

/// The file extension of a database that is still being created. The database is renamed once it is complete.
const UNFINISHED: &str = "new";

/// Opens a database and its only keyspace. A new database is created under a temporary name and then renamed, because
/// fjall can never open a database whose creation was interrupted by a kill.
///
/// # Errors
/// See [`open`].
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
    if let Some(dir) = path.parent() {
        sync_dir(dir)?;
    }
    Ok(())
}

/// Opens or creates a database and its only keyspace.
///
/// # Errors
/// Fails on a disk error, if another process has the database open, or if it was only partially created.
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
        // fjall syncs the contents of the keyspace directory, but not the directory's own entry.
        sync_dir(&path.join("keyspaces"))?;
    }
    Ok((database, keyspace))
}

/// Opens a database whose batches are all synced, and discards the last one if a power loss has torn it.
///
/// fjall discards a batch that has no end, but rejects the database if only a page in the middle of a batch is missing.
///
/// # Errors
/// See [`open`]. Also fails if an earlier batch is corrupt.
pub fn open_synced(path: &Path) -> Result<(Database, Keyspace), fjall::Error> {
    let error = match open(path) {
        Err(error @ fjall::Error::JournalRecovery(_)) => error,
        opened => return opened,
    };
    let number = |journal: &PathBuf| journal.file_stem()?.to_str()?.parse::<u64>().ok();
    let Some(newest) = journals(path)?.into_iter().max_by_key(number) else {
        return Err(error);
    };
    // The journal is preallocated with zeros, and a batch ends in a nonzero marker.
    let bytes = fs::read(&newest)?;
    let Some(end) = bytes.iter().rposition(|byte| *byte != 0) else {
        return Err(error);
    };
    let file = fs::File::options().write(true).open(newest)?;
    file.write_all_at(&[0], end as u64)?;
    let opened = open(path);
    if matches!(opened, Err(fjall::Error::JournalRecovery(_))) {
        file.write_all_at(&bytes[end..=end], end as u64)?;
    }
    opened
}

fn journals(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "jnl") {
            journals.push(path);
        }
    }
    Ok(journals)
}

/// Returns the number of journal bytes that the next open must replay, or 0 if there is no database.
///
/// # Errors
/// Fails on a disk error.
pub fn journal_bytes(path: &Path) -> io::Result<u64> {
    let journals = match journals(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        journals => journals?,
    };
    // Journals are sparse files, so count the allocated blocks instead of the length.
    let allocated = |journal: &PathBuf| Ok(journal.metadata()?.blocks() * BLOCK_BYTES);
    journals.iter().map(allocated).sum()
}

/// Rewrites the journals of a freshly opened database byte for byte and syncs them.
///
/// After a failed sync, the kernel marks pages as clean even though they exist only in the page cache. A process that
/// starts afterwards can read those pages, but unless they are rewritten, no later sync writes them to disk.
///
/// # Errors
/// Fails on a disk error.
pub fn rewrite_journals(path: &Path) -> io::Result<()> {
    let mut chunk = vec![0; 1 << 16];
    for journal in journals(path)? {
        let file = fs::File::options().read(true).write(true).open(journal)?;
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

/// Durably creates a directory if it does not exist.
///
/// # Errors
/// Fails on a disk error.
pub fn make_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    parent.map_or(Ok(()), make_dir)?;
    fs::create_dir_all(path)?;
    sync_dir(parent.unwrap_or(Path::new(".")))
}

/// Writes a small file atomically and durably.
///
/// # Errors
/// Fails on a disk error.
pub fn write_atomically(path: &Path, text: &str) -> io::Result<()> {
    let unfinished = path.with_extension(UNFINISHED);
    let mut file = fs::File::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    path.parent().map_or(Ok(()), sync_dir)
}

/// Syncs a directory, which makes its entries durable.
///
/// # Errors
/// Fails on a disk error.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes the rows `a` and `b` in a batch each, and zeroes a sector in the value of one.
    fn tear(path: &Path, torn: u8) {
        let (database, rows) = open(path).expect("a database");
        for key in *b"ab" {
            rows.insert([key], [key; 2048]).expect("a row");
        }
        drop((database, rows));
        let journal = &journals(path).expect("the journals")[0];
        let bytes = fs::read(journal).expect("the journal");
        let value = bytes.windows(16).position(|bytes| bytes == [torn; 16]);
        let file = fs::File::options().write(true).open(journal);
        file.expect("the journal")
            .write_all_at(&[0; 512], value.expect("the value") as u64 + 512)
            .expect("written");
    }

    #[test]
    fn discards_only_the_last_batch_if_it_is_torn() {
        let dir = tempfile::tempdir().expect("temp dir");
        let (last, earlier) = (dir.path().join("last"), dir.path().join("earlier"));
        tear(&last, b'b');
        assert!(open(&last).is_err(), "fjall should reject the batch");
        let (_database, rows) = open_synced(&last).expect("the database");
        let has = |key| rows.contains_key(key).expect("read row");
        assert_eq!((has("a"), has("b")), (true, false));

        tear(&earlier, b'a');
        let journal = || fs::read(&journals(&earlier).expect("the journals")[0]).expect("bytes");
        let before = journal();
        assert!(open_synced(&earlier).is_err());
        assert!(journal() == before, "the journal was modified");
    }

    #[test]
    fn restarts_interrupted_creation() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("state");
        let unfinished = path.with_extension(UNFINISHED);
        fs::create_dir_all(&unfinished).expect("create directory");
        fs::write(unfinished.join("version"), "").expect("a file");
        assert!(
            open(&unfinished).is_err(),
            "fjall should reject a partially created database"
        );
        let (database, rows) = open_or_make(&path).expect("a database");
        rows.insert("a", "1").expect("a row");
        drop((database, rows));
        assert!(!unfinished.exists());
        let (_database, rows) = open_or_make(&path).expect("the database again");
        assert_eq!(rows.get("a").expect("read row").as_deref(), Some(&b"1"[..]));
    }
}

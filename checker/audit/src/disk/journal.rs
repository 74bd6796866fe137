//! Parses fjall journals (`*.jnl`), following fjall's `journal/entry.rs`.
//!
//! A journal holds every batch that was written, including rows that were overwritten later.

use xxhash_rust::xxh3::xxh3_64;

use super::KeyValue;
use super::bytes::{Cursor, Read};

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
/// The marker that follows the checksum at the end of a batch.
const TRAILER: &[u8] = b"FJL\x03";
/// The item type of a value. The next constant is the tag for uncompressed data.
const VALUE: u8 = 0;
const PLAIN: u8 = 0;
const KEYSPACE_BYTES: usize = 8;

/// Returns the rows written by complete batches, oldest first. Stops at the first truncated or unrecognized batch.
pub(super) fn sets(journal: &[u8]) -> Vec<KeyValue> {
    let mut cursor = Cursor::new(journal);
    let mut all = Vec::new();
    while let Ok(mut batch) = batch(journal, &mut cursor) {
        all.append(&mut batch);
    }
    all
}

/// Reads one batch. It yields no rows if its checksum is wrong, as it is when a power loss has zeroed a page in it.
fn batch(journal: &[u8], cursor: &mut Cursor<'_>) -> Read<Vec<KeyValue>> {
    if cursor.byte()? != START {
        return Err("expected the start of a batch".to_owned());
    }
    cursor.u32_little()?;
    cursor.u64_little()?;
    let (start, mut sets) = (cursor.at(), Vec::new());
    loop {
        let end = cursor.at();
        match cursor.byte()? {
            ITEM => sets.extend(item(cursor)?),
            CLEAR => _ = cursor.take(KEYSPACE_BYTES)?,
            END => {
                if cursor.u64_little()? != xxh3_64(&journal[start..end]) {
                    sets.clear();
                }
                return if cursor.take(TRAILER.len())? == TRAILER {
                    Ok(sets)
                } else {
                    Err("the batch has no trailer".to_owned())
                };
            }
            tag => return Err(format!("unknown record type {tag}")),
        }
    }
}

fn item(cursor: &mut Cursor<'_>) -> Read<Option<KeyValue>> {
    let (kind, compression) = (cursor.byte()?, cursor.byte()?);
    cursor.take(KEYSPACE_BYTES)?;
    let key = usize::from(cursor.u16_little()?);
    cursor.u32_little()?;
    let value = cursor.u32_little()? as usize;
    let (key, value) = (cursor.take(key)?, cursor.take(value)?);
    if compression != PLAIN {
        return Err("compressed values are not supported".to_owned());
    }
    Ok((kind == VALUE).then(|| (key.to_vec(), value.to_vec())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use fjall::{Database, KeyspaceCreateOptions, PersistMode};

    #[test]
    fn reads_engine_journal_up_to_torn_batch() {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::builder(dir.path())
            .worker_threads(1)
            .open()
            .unwrap();
        let rows = database
            .keyspace("main", KeyspaceCreateOptions::default)
            .unwrap();
        rows.insert("k", "first").unwrap();
        rows.insert("k", "second").unwrap();
        let mut batch = database.batch();
        batch.insert(&rows, "a", "in a batch");
        batch.remove(&rows, "k");
        batch.commit().unwrap();
        rows.insert("k", "third").unwrap();
        database.persist(PersistMode::SyncAll).unwrap();
        let journal = std::fs::read_dir(dir.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .find(|path| path.extension().is_some_and(|e| e == "jnl"));
        let bytes = std::fs::read(journal.unwrap()).unwrap();
        let parse_rows = |bytes: &[u8]| {
            let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
            let of_rows = sets(bytes)
                .into_iter()
                .map(|(key, value)| (text(key), text(value)));
            Vec::from_iter(of_rows.filter(|(key, _)| ["a", "k"].contains(&key.as_str())))
        };
        let all = [
            ("k", "first"),
            ("k", "second"),
            ("a", "in a batch"),
            ("k", "third"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(parse_rows(&bytes), all);
        let mut damaged = bytes.clone();
        let at = memchr::memmem::find(&damaged, b"second").unwrap();
        damaged[at + 3..at + 6].fill(0);
        assert_eq!(parse_rows(&damaged), [&all[..1], &all[2..]].concat());
        let end = bytes
            .windows(TRAILER.len())
            .rposition(|at| at == TRAILER)
            .unwrap();
        for length in 0..=end {
            let torn = parse_rows(&bytes[..length]);
            assert!(torn.len() < all.len() && all.starts_with(&torn), "{length}");
        }
    }
}

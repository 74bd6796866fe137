//! Parses fjall journals (`*.jnl`), following fjall's `journal/entry.rs`.
//!
//! A journal holds every batch that was written, including rows that were overwritten later.

use xxhash_rust::xxh3::xxh3_64;

use super::bytes::{Cursor, Read};

const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const CLEAR: u8 = 4;
/// The marker that follows the checksum at the end of a batch.
const TRAILER: &[u8] = b"FJL\x03";
/// The item type of an insertion.
const VALUE: u8 = 0;
/// The item type of a deletion.
const TOMBSTONE: u8 = 1;
/// The tag for uncompressed data.
const PLAIN: u8 = 0;
const KEYSPACE_BYTES: usize = 8;

/// One write to a keyspace.
pub(super) struct Write<'a> {
    /// The sequence number of the batch.
    pub(super) seqno: u64,
    pub(super) keyspace: u64,
    pub(super) key: &'a [u8],
    /// The value, or `None` for a deletion.
    pub(super) value: Option<&'a [u8]>,
}

pub(super) struct Journal<'a> {
    /// The writes of all intact batches, oldest first.
    pub(super) writes: Vec<Write<'a>>,
    /// Whether `writes` describes the entire journal. This is false if the journal is torn or damaged, or has an
    /// operation other than an insertion or a deletion.
    pub(super) is_complete: bool,
}

impl<'a> Journal<'a> {
    /// Parses a journal up to the first truncated or unrecognized batch.
    pub(super) fn parse(bytes: &'a [u8]) -> Journal<'a> {
        let mut cursor = Cursor::new(bytes);
        let mut journal = Journal {
            writes: Vec::new(),
            is_complete: true,
        };
        loop {
            let (rest, intact) = (cursor.rest(), journal.writes.len());
            if journal.batch(bytes, &mut cursor).is_err() {
                journal.writes.truncate(intact);
                // The engine preallocates the file, so an undamaged journal ends in zeros. Unlike `all`, this
                // loop is vectorized.
                journal.is_complete &= rest.iter().fold(0, |any, byte| any | byte) == 0;
                return journal;
            }
        }
    }

    /// Reads one batch. It adds no writes if its checksum is wrong, as it is when a power loss has zeroed a page in it.
    fn batch(&mut self, bytes: &'a [u8], cursor: &mut Cursor<'a>) -> Read<()> {
        if cursor.byte()? != START {
            return Err("expected the start of a batch".to_owned());
        }
        let count = cursor.u32_little()? as usize;
        let seqno = cursor.u64_little()?;
        let (start, intact) = (cursor.at(), self.writes.len());
        loop {
            let end = cursor.at();
            match cursor.byte()? {
                ITEM => self.item(seqno, cursor)?,
                CLEAR => _ = cursor.take(KEYSPACE_BYTES)?,
                END => {
                    if cursor.u64_little()? != xxh3_64(&bytes[start..end]) {
                        self.writes.truncate(intact);
                        self.is_complete = false;
                    }
                    // The batch's item count includes every kind of operation, so a mismatch means that some of them
                    // are not in `writes`.
                    self.is_complete &= self.writes.len() - intact == count;
                    return if cursor.take(TRAILER.len())? == TRAILER {
                        Ok(())
                    } else {
                        Err("the batch has no trailer".to_owned())
                    };
                }
                tag => return Err(format!("unknown record type {tag}")),
            }
        }
    }

    fn item(&mut self, seqno: u64, cursor: &mut Cursor<'a>) -> Read<()> {
        let (kind, compression) = (cursor.byte()?, cursor.byte()?);
        let keyspace = cursor.u64_little()?;
        let key = usize::from(cursor.u16_little()?);
        cursor.u32_little()?;
        let value = cursor.u32_little()? as usize;
        let (key, value) = (cursor.take(key)?, cursor.take(value)?);
        if compression != PLAIN {
            return Err("compressed values are not supported".to_owned());
        }
        if kind == VALUE || kind == TOMBSTONE {
            self.writes.push(Write {
                seqno,
                keyspace,
                key,
                value: (kind == VALUE).then_some(value),
            });
        }
        Ok(())
    }

    /// Returns the key and value of every insertion, oldest first.
    pub(super) fn insertions(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.writes
            .iter()
            .filter_map(|write| Some((write.key, write.value?)))
    }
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
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let journal = Journal::parse(bytes);
            let of_rows = journal
                .insertions()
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
        assert!(Journal::parse(&bytes).is_complete);
        let mut damaged = bytes.clone();
        let at = memchr::memmem::find(&damaged, b"second").unwrap();
        damaged[at + 3..at + 6].fill(0);
        assert_eq!(parse_rows(&damaged), [&all[..1], &all[2..]].concat());
        assert!(!Journal::parse(&damaged).is_complete);
        let end = bytes
            .windows(TRAILER.len())
            .rposition(|at| at == TRAILER)
            .unwrap();
        assert!(!Journal::parse(&bytes[..end]).is_complete);
        for length in 0..=end {
            let torn = parse_rows(&bytes[..length]);
            assert!(torn.len() < all.len() && all.starts_with(&torn), "{length}");
        }
    }
}

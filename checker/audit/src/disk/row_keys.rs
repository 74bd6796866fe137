//! Decodes the row keys of elastickv's second key format, so that the rest of the audit sees only the first.
//!
//! | row | first format | second format |
//! |---|---|---|
//! | version of a value | `key ‖ stamp` | `0x01 ‖ key ‖ 0x00 0x01 ‖ stamp`, with `0xff` after each zero of the key |
//! | metadata | `name` | `0x00 ‖ name` |
//!
//! The live database's manifest names its format. Snapshots and unfinished databases may come from another release,
//! so the first byte of each of their keys decides.

use super::{DiskContents, Row, Table};

/// The name that a manifest gives to the first format.
pub(super) const FIRST_FORMAT: &[u8] = b"leveldb.BytewiseComparator";
pub(super) const SECOND_FORMAT: &[u8] = b"elastickv.mvcc.memcomparable.v2";
/// The size of the inverted commit timestamp that follows the user key in a row's key.
pub(crate) const STAMP_BYTES: usize = 8;
const METADATA: u8 = 0x00;
const VERSION: u8 = 0x01;
const TERMINATOR: [u8; 2] = [0x00, 0x01];
const AFTER_ZERO: u8 = 0xff;

impl DiskContents {
    pub(super) fn decode_keys(&mut self) {
        let first_format = self.in_first_key_format.as_deref();
        let is_encoded =
            |table: &&mut Table| first_format.is_none_or(|dir| !table.path.starts_with(dir));
        let snapshots = self.snapshots.iter_mut().map(|one| &mut one.table);
        let tables = self.tables.iter_mut().chain(&mut self.table_logs);
        let all = tables.chain(&mut self.partial_snapshots).chain(snapshots);
        all.filter(is_encoded)
            .flat_map(|table| &mut table.rows)
            .for_each(Row::decode_key);
    }
}

impl Row {
    fn decode_key(&mut self) {
        if let Some(key) = decode(&self.key) {
            self.encoded_key = Some(std::mem::replace(&mut self.key, key));
        }
    }

    /// Returns the key as it is on disk, which is part of an envelope's associated data.
    pub(crate) fn stored_key(&self) -> &[u8] {
        self.encoded_key.as_ref().unwrap_or(&self.key)
    }

    /// Checks whether the key's encoding marks the row as metadata.
    pub(crate) fn is_marked_as_metadata(&self) -> bool {
        matches!(self.encoded_key.as_deref(), Some([METADATA, ..]))
    }
}

fn decode(stored: &[u8]) -> Option<Vec<u8>> {
    match stored {
        [METADATA, name @ ..] => Some(name.to_vec()),
        [VERSION, rest @ ..] => {
            let (escaped, stamp) = rest.split_last_chunk::<STAMP_BYTES>()?;
            let mut parts = escaped.strip_suffix(&TERMINATOR)?.split(|byte| *byte == 0);
            let mut key = Vec::with_capacity(rest.len());
            key.extend(parts.next()?);
            for part in parts {
                key.push(0);
                key.extend(part.strip_prefix(&[AFTER_ZERO])?);
            }
            key.extend(stamp);
            Some(key)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(stored: &[u8]) -> Row {
        Row {
            key: stored.to_vec(),
            encoded_key: None,
            value: Vec::new(),
            offset: None,
            seq: 0,
        }
    }

    fn decoded(stored: &[u8]) -> Row {
        let mut row = row(stored);
        row.decode_key();
        assert_eq!(row.stored_key(), stored);
        row
    }

    #[test]
    fn both_formats_give_the_same_key() {
        for (first, second) in [
            (&b"key12345678"[..], &b"\x01key\x00\x0112345678"[..]),
            (
                b"\xff\x00\x00\x011234567\x00",
                b"\x01\xff\x00\xff\x00\xff\x01\x00\x011234567\x00",
            ),
            (b"12345678", b"\x01\x00\x0112345678"),
            (b"_meta_applied_index", b"\x00_meta_applied_index"),
        ] {
            assert_eq!(decoded(first).key, first);
            assert_eq!(decoded(second).key, first);
            assert_eq!(decoded(second).is_marked_as_metadata(), second[0] == 0);
        }
    }

    #[test]
    fn a_user_key_of_the_first_format_may_start_with_zero() {
        let table = |path: &str| Table {
            rows: vec![row(b"\x00key12345678")],
            ..Table::at(path.as_ref(), true)
        };
        let mut found = DiskContents {
            tables: vec![table("fsm.db/1.sst"), table("fsm.db.restore/1.sst")],
            in_first_key_format: Some("fsm.db".into()),
            ..DiskContents::default()
        };
        found.decode_keys();
        assert!(!found.tables[0].rows[0].is_marked_as_metadata());
        assert!(found.tables[1].rows[0].is_marked_as_metadata());
    }

    #[test]
    fn malformed_keys_stay_unchanged() {
        for stored in [
            &b"\x01key12345678"[..],
            b"\x01k\x00y\x00\x0112345678",
            b"\x01",
            b"",
        ] {
            assert_eq!(decoded(stored).key, stored);
        }
    }
}

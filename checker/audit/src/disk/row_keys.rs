//! Decodes the row keys of elastickv's second key format, so that the rest of the audit sees only the first.
//!
//! | row | first format | second format |
//! |---|---|---|
//! | version of a value | `key ‖ stamp` | `0x01 ‖ key ‖ 0x00 0x01 ‖ stamp`, with `0xff` after each zero of the key |
//! | metadata | `name` | `0x00 ‖ name` |
//!
//! Each row is decoded by itself, because an unfinished database may have no manifest that names its format. No key
//! that a workload writes starts with either byte.

use super::Row;

/// The names that a manifest gives to the two formats.
pub(super) const COMPARATORS: [&[u8]; 2] = [
    b"leveldb.BytewiseComparator",
    b"elastickv.mvcc.memcomparable.v2",
];
/// The size of the inverted commit timestamp that follows the user key in a row's key.
pub(crate) const STAMP_BYTES: usize = 8;
const METADATA: u8 = 0x00;
const VERSION: u8 = 0x01;
const TERMINATOR: [u8; 2] = [0x00, 0x01];
const AFTER_ZERO: u8 = 0xff;

impl Row {
    pub(super) fn decode_key(&mut self) {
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

    fn decoded(stored: &[u8]) -> Row {
        let mut row = Row {
            key: stored.to_vec(),
            ..Row::default()
        };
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

//! The row format of the nonce registry. Each row covers 32 consecutive counter values.
//!
//! A node increments its counter for each nonce, so most nonces of a key are adjacent. The row key holds their shared
//! part: the key, node, epoch and high bits of the counter. Each nonce takes 21 bytes of the row's value, which hold
//! the low bits of the counter, the tag and the location. An isolated nonce needs a row of its own.

use super::pair::TAG_BYTES;
use crate::envelope::{NONCE_BYTES, Nonce};

/// The number of low counter bits that are stored in the value.
const LOW_BITS: u32 = 5;
/// The size of a row key, which holds the key number, node, epoch and high bits of the counter.
pub(super) const ROW_BYTES: usize = 16;
const ENTRY_BYTES: usize = 1 + TAG_BYTES + 4;
/// The maximum number of GCM tags that are kept per (key, nonce) pair. Two different tags are enough to prove that a
/// nonce was reused.
pub(super) const KEPT_MAX: usize = 8;

/// The GCM tag of a message that was encrypted with a (key, nonce) pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// The low bits of the counter.
    pub(super) low: u8,
    pub(super) tag: [u8; TAG_BYTES],
    /// The numeric ID of the location where the tag was first found.
    pub(super) source: u32,
}

/// Returns the row key for a (key, nonce) pair, and the pair's slot within the row, which is the low bits of its
/// counter.
pub(super) fn row_of(key: u32, nonce: Nonce) -> ([u8; ROW_BYTES], u8) {
    let count = nonce.count();
    let mut row = [0; ROW_BYTES];
    row[..4].copy_from_slice(&key.to_be_bytes());
    row[4..8].copy_from_slice(&nonce.0[..4]);
    row[8..].copy_from_slice(&(count >> LOW_BITS).to_be_bytes());
    (row, (count & ((1 << LOW_BITS) - 1)) as u8)
}

/// Returns the (key, nonce) pair that a row key and slot identify.
pub(super) fn pair_of(row: &[u8; ROW_BYTES], low: u8) -> (u32, [u8; NONCE_BYTES]) {
    let [k0, k1, k2, k3, n0, n1, n2, n3, high @ ..] = *row;
    let count = u64::from_be_bytes(high) << LOW_BITS | u64::from(low);
    let mut nonce = [0; NONCE_BYTES];
    nonce[..4].copy_from_slice(&[n0, n1, n2, n3]);
    nonce[4..].copy_from_slice(&count.to_be_bytes());
    (u32::from_be_bytes([k0, k1, k2, k3]), nonce)
}

/// Decodes a row's value. Returns `None` if it is malformed.
pub(super) fn entries(value: &[u8]) -> Option<Vec<Entry>> {
    let (chunks, []) = value.as_chunks() else {
        return None;
    };
    let entry = |chunk: &[u8; ENTRY_BYTES]| {
        let (low, rest) = chunk.split_first()?;
        let (tag, source) = rest.split_first_chunk()?;
        Some(Entry {
            low: *low,
            tag: *tag,
            source: u32::from_be_bytes(source.try_into().ok()?),
        })
    };
    chunks.iter().map(entry).collect()
}

/// Encodes entries as a row's value.
pub(super) fn value(entries: &[Entry]) -> Vec<u8> {
    let mut value = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    for entry in entries {
        value.push(entry.low);
        value.extend_from_slice(&entry.tag);
        value.extend_from_slice(&entry.source.to_be_bytes());
    }
    value
}

/// The result of adding a (key, nonce) pair and its GCM tag to a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The pair is new.
    New,
    /// The pair was already known with the same tag.
    Known,
    /// The pair was known only with other tags. The new tag is kept unless [`KEPT_MAX`] is reached.
    Reused {
        /// Whether the tag was added to the row.
        kept: bool,
    },
}

/// Inserts an entry into a row after any entries with the same counter, which preserves the order of discovery.
pub(super) fn take(entries: &mut Vec<Entry>, entry: Entry) -> Taken {
    let start = entries.partition_point(|known| known.low < entry.low);
    let same = entries[start..].partition_point(|known| known.low == entry.low);
    let of_pair = &entries[start..start + same];
    if of_pair.iter().any(|known| known.tag == entry.tag) {
        return Taken::Known;
    }
    let kept = same < KEPT_MAX;
    if kept {
        entries.insert(start + same, entry);
    }
    match same {
        0 => Taken::New,
        _ => Taken::Reused { kept },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pair_round_trips_through_row() {
        for count in [0, 1, 31, 32, 33, u64::from(u32::MAX), u64::MAX] {
            let mut bytes = [0xd4, 0xc0, 0xff, 0xfe, 0, 0, 0, 0, 0, 0, 0, 0];
            bytes[4..].copy_from_slice(&count.to_be_bytes());
            let (row, low) = row_of(0x0102_0304, Nonce(bytes));
            assert_eq!(pair_of(&row, low), (0x0102_0304, bytes));
        }
        let row = |count: u64| {
            let mut bytes = [0; NONCE_BYTES];
            bytes[4..].copy_from_slice(&count.to_be_bytes());
            row_of(1, Nonce(bytes)).0
        };
        assert_eq!(row(32), row(63));
        assert!(row(31) < row(32) && row(63) < row(64));
    }

    #[test]
    fn keeps_entries_sorted_and_in_discovery_order() {
        let entry = |low, tag, source| Entry {
            low,
            tag: [tag; TAG_BYTES],
            source,
        };
        let mut row = Vec::new();
        assert_eq!(take(&mut row, entry(9, 5, 1)), Taken::New);
        assert_eq!(take(&mut row, entry(3, 5, 1)), Taken::New);
        assert_eq!(take(&mut row, entry(9, 5, 2)), Taken::Known);
        let reused = Taken::Reused { kept: true };
        assert_eq!(take(&mut row, entry(9, 1, 3)), reused);
        assert_eq!(take(&mut row, entry(9, 1, 4)), Taken::Known);
        let expected = [entry(3, 5, 1), entry(9, 5, 1), entry(9, 1, 3)];
        assert_eq!(row, expected);
        assert_eq!(entries(&value(&row)), Some(row.clone()));
        assert_eq!(entries(&value(&row)[1..]), None);
        let more = (10..40).map(|tag| take(&mut row, entry(9, tag, 5)));
        let kept = more.filter(|taken| *taken == reused).count();
        assert_eq!(kept, KEPT_MAX - 2);
        assert_eq!(row.len(), 1 + KEPT_MAX);
    }
}

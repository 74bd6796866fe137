//! The row format of `fsm.db`: `user key ‖ BE64(~commit ts)` → `flags ‖ expireAt LE64 ‖ body`. The commit timestamp
//! is the entry's log index.

use std::ops::RangeInclusive;

/// The number of bytes that the bitwise-inverted timestamp adds to a key.
pub const STAMP: usize = 8;
/// The number of bytes before a value's body.
pub const VALUE_HEADER: usize = 9;
/// The flag that marks a row as the tombstone of a deleted key.
pub const TOMBSTONE: u8 = 0x01;
/// The two bits for the body's encoding: 0 is plaintext, 1 is encrypted, and 2 and 3 are reserved.
const ENCODING: u8 = 0x06;
const SEALED: u8 = 0x02;
/// The prefix of the store's own metadata keys, which have no timestamp.
pub const META_PREFIX: &[u8] = b"_meta_";
/// The last applied log index, LE64.
pub const META_APPLIED: &[u8] = b"_meta_applied_index";
/// The latest timestamp of any applied command, LE64.
pub const META_CLOCK: &[u8] = b"_meta_clock";

/// No log index reaches this limit, so a row's inverted timestamp always starts with `ff ff`.
const TS_LIMIT: u64 = (1 << 48) - 1;

/// Returns the row key of `user_key` committed at `ts`.
pub fn row_key(user_key: &[u8], ts: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(user_key.len() + STAMP);
    key.extend_from_slice(user_key);
    key.extend_from_slice(&(!ts).to_be_bytes());
    key
}

/// Returns the range that contains the rows of `user_key`. It may also contain rows of other user keys that have a
/// different length.
pub fn row_range(user_key: &[u8]) -> RangeInclusive<Vec<u8>> {
    row_key(user_key, TS_LIMIT)..=row_key(user_key, 0)
}

/// Returns the user key of a row, or `None` for a metadata row.
pub fn user_key(row_key: &[u8]) -> Option<&[u8]> {
    if row_key.starts_with(META_PREFIX) {
        return None;
    }
    row_key.len().checked_sub(STAMP).map(|end| &row_key[..end])
}

/// Returns the log index of the entry that wrote a row.
pub fn index(row_key: &[u8]) -> Option<u64> {
    let stamp = row_key.last_chunk::<STAMP>()?;
    Some(!u64::from_be_bytes(*stamp))
}

/// Builds a value header. If the value is encrypted, the header is part of the envelope's AAD.
pub fn header(sealed: bool, expires_at: u64) -> [u8; VALUE_HEADER] {
    let mut header = [0; VALUE_HEADER];
    header[0] = if sealed { SEALED } else { 0 };
    header[1..].copy_from_slice(&expires_at.to_le_bytes());
    header
}

/// Returns a value's expiry in milliseconds since the Unix epoch, or 0 if it never expires.
pub fn expires_at(value: &[u8]) -> u64 {
    let header = value.first_chunk::<VALUE_HEADER>();
    header.map_or(0, |[_, time @ ..]| u64::from_le_bytes(*time))
}

/// The data that follows a value header.
#[derive(Debug, PartialEq, Eq)]
pub enum Body<'a> {
    /// The key is deleted.
    Deleted,
    /// A plaintext body.
    Clear(&'a [u8]),
    /// An envelope, and the header that it authenticates.
    Sealed {
        /// The value's header.
        header: &'a [u8],
        envelope: &'a [u8],
    },
}

/// Parses a row's value as release 6A and later do.
///
/// # Errors
/// Fails if the row is too short or has an encoding that no release supports.
pub fn body(value: &[u8]) -> Result<Body<'_>, String> {
    let Some((header, body)) = value.split_at_checked(VALUE_HEADER) else {
        return Err(format!(
            "store: value of {} bytes has no header",
            value.len()
        ));
    };
    if value[0] & TOMBSTONE != 0 {
        return Ok(Body::Deleted);
    }
    match value[0] & ENCODING {
        0 => Ok(Body::Clear(body)),
        SEALED => Ok(Body::Sealed {
            header,
            envelope: body,
        }),
        _ => Err("store: value header carries reserved encryption_state".to_owned()),
    }
}

/// Returns true if release 5D reads this value as a tombstone. 5D treats any value with a nonzero flags byte as a
/// tombstone.
pub fn is_tombstone_to_5d(value: &[u8]) -> bool {
    value.first().is_some_and(|flags| *flags != 0)
}

/// Returns the user key of a Redis string.
pub fn redis_string(key: &[u8]) -> Vec<u8> {
    [b"!redis|str|", key].concat()
}

/// Returns the user key of a Redis list's length row.
pub fn list_length(key: &[u8]) -> Vec<u8> {
    [b"!lst|meta|", key].concat()
}

/// Returns the user key of a Redis list item. The items of a list sort by position.
pub fn list_item(key: &[u8], position: u64) -> Vec<u8> {
    [b"!lst|itm|", key, &position.to_be_bytes()].concat()
}

/// Returns the user key of the head row of a hash, set or sorted set, which holds its type and size.
pub fn collection(key: &[u8]) -> Vec<u8> {
    [b"!col|head|", key].concat()
}

/// The prefix of the user keys of all collection members.
pub const MEMBER_PREFIX: &[u8] = b"!col|mem|";

/// Returns the prefix shared by the user keys of this collection's members. No other key has this prefix.
pub fn members(key: &[u8]) -> Vec<u8> {
    let length = (key.len() as u32).to_be_bytes();
    [MEMBER_PREFIX, &length[..], key].concat()
}

/// Returns the user key of a collection member.
pub fn member(key: &[u8], member: &[u8]) -> Vec<u8> {
    [&members(key), member].concat()
}

/// The user key that stores how many timestamp batches a group has allocated.
pub const TIMESTAMP_BATCHES: &[u8] = b"!txn|batches";

/// Returns the user key of the row that holds the lock on `key`. The row's body is empty while `key` is unlocked.
pub fn lock(key: &[u8]) -> Vec<u8> {
    [b"!txn|lock|", key].concat()
}

/// Returns the user key of the row that stores a prepared transaction's locked keys and staged writes.
pub fn prepared(timestamp: u64) -> Vec<u8> {
    [&b"!txn|prepared|"[..], &timestamp.to_be_bytes()].concat()
}

/// Returns the user key of the row in which a transaction's primary group records whether it committed or aborted. The
/// row is never deleted, because a commit request can arrive late.
pub fn decision(timestamp: u64) -> Vec<u8> {
    [&b"!txn|decision|"[..], &timestamp.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_sort_newest_first_within_their_range() {
        let range = row_range(b"k");
        assert!(range.contains(&row_key(b"k", 1)));
        assert!(row_key(b"k", 2) < row_key(b"k", 1));
        assert!(!range.contains(&row_key(b"k2", 1)));
        assert_eq!(user_key(&row_key(b"k", 9)), Some(&b"k"[..]));
        assert_eq!(index(&row_key(b"k", 9)), Some(9));
        assert_eq!(user_key(META_APPLIED), None);
    }

    #[test]
    fn parses_value_headers() {
        let clear = [&header(false, 7)[..], b"v"].concat();
        assert_eq!(body(&clear), Ok(Body::Clear(&b"v"[..])));
        assert_eq!((expires_at(&clear), expires_at(b"v")), (7, 0));
        assert_eq!(
            body(&[TOMBSTONE, 0, 0, 0, 0, 0, 0, 0, 0]),
            Ok(Body::Deleted)
        );
        let sealed = [&header(true, 7)[..], b"e"].concat();
        let (header, envelope) = sealed.split_at(VALUE_HEADER);
        assert_eq!(body(&sealed), Ok(Body::Sealed { header, envelope }));
        assert!(is_tombstone_to_5d(&sealed) && !is_tombstone_to_5d(&clear));
        assert!(body(&[4, 0, 0, 0, 0, 0, 0, 0, 0]).is_err());
        assert!(body(&[0]).is_err());
    }
}

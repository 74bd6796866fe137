//! Seeded bugs that make a storage key rotation incomplete or slow, and the bug that mixes up large values.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use super::{Keys, Purpose};
use crate::bugs::{self, Bug};

/// The minimum size in bytes of a value that `large-values-keep-key` treats as large.
const LARGE: usize = 4 << 10;
/// The size of the encryption buffer of `large-values-mixed`.
const BUFFER: usize = 64 << 10;
/// The delay that `rotation-slows-sealing` adds for each older key.
const UNWRAPS_FOR: Duration = Duration::from_millis(3);
/// The length of the suffix (a timestamp) that follows the list name in the key of a list's length row.
const LENGTH_SUFFIX_BYTES: usize = 8;
/// The length of the suffix (a position and a timestamp) that follows the list name in the key of an item row.
const ITEM_SUFFIX_BYTES: usize = 16;

/// What the seeded bugs remember about previously encrypted values.
#[derive(Default)]
pub(in crate::encryption) struct EarlierValues {
    /// For `lists-keep-key`: the first key used for each list, by list name.
    lists: Mutex<HashMap<Vec<u8>, u32>>,
    /// For `large-values-keep-key`: the key used for the first large value.
    large: OnceLock<u32>,
    /// For `snapshot-hides-rotation`: the key that arrived in a snapshot, and the previous key.
    hidden: Mutex<Option<(u32, u32)>>,
    /// For `large-values-mixed`: the last value that exceeded the buffer.
    last: Mutex<Vec<u8>>,
}

impl EarlierValues {
    /// Returns the key to encrypt a value with. `right` is the key that would be used without bugs.
    pub(in crate::encryption) fn key_for(&self, right: u32, row_key: &[u8], body: &[u8]) -> u32 {
        let kept = if bugs::on(Bug::ListsKeepKey)
            && let Some(name) = list_name(row_key)
        {
            let mut lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
            let first = *lists.entry(name.to_vec()).or_insert(right);
            Some((Bug::ListsKeepKey, first))
        } else if bugs::on(Bug::LargeValuesKeepKey) && body.len() >= LARGE {
            Some((Bug::LargeValuesKeepKey, *self.large.get_or_init(|| right)))
        } else {
            let hidden = *self.hidden.lock().unwrap_or_else(PoisonError::into_inner);
            let hidden = hidden.filter(|(active, _)| *active == right);
            hidden.map(|(_, before)| (Bug::SnapshotHidesRotation, before))
        };
        match kept {
            Some((bug, key)) if key != right => {
                bugs::took_effect(bug);
                key
            }
            _ => right,
        }
    }

    /// For `snapshot-hides-rotation`: records that a snapshot activated the key `active` while values were being
    /// encrypted with the key `before`.
    pub(in crate::encryption) fn hide_rotation(&self, before: Option<u32>, active: u32) {
        if let Some(before) = before
            && before != active
            && bugs::on(Bug::SnapshotHidesRotation)
        {
            let hidden = self.hidden.lock();
            *hidden.unwrap_or_else(PoisonError::into_inner) = Some((active, before));
        }
    }

    /// For `large-values-mixed`: returns the bytes to encrypt instead of `body`.
    pub(in crate::encryption) fn mixed<'a>(&self, body: &'a [u8]) -> Cow<'a, [u8]> {
        if body.len() <= BUFFER || !bugs::on(Bug::LargeValuesMixed) {
            return body.into();
        }
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *last, body.to_vec());
        match before.get(BUFFER..body.len()) {
            Some(rest) => {
                bugs::took_effect(Bug::LargeValuesMixed);
                [&body[..BUFFER], rest].concat().into()
            }
            None => body.into(),
        }
    }
}

/// Returns the name of the list that a row belongs to.
fn list_name(row_key: &[u8]) -> Option<&[u8]> {
    let (rest, suffix_len) = match row_key.strip_prefix(b"!lst|itm|") {
        Some(rest) => (rest, ITEM_SUFFIX_BYTES),
        None => (row_key.strip_prefix(b"!lst|meta|")?, LENGTH_SUFFIX_BYTES),
    };
    rest.get(..rest.len().checked_sub(suffix_len)?)
}

/// For `rotation-slows-sealing`: simulates unwrapping all older storage keys again.
pub(in crate::encryption) fn unwrap_older_keys(keys: &Keys) {
    let purposes = keys.values().map(|(purpose, _)| *purpose);
    let storage_keys = purposes.filter(|purpose| *purpose == Purpose::Storage);
    let older = storage_keys.count().saturating_sub(1) as u32;
    if older > 0 && bugs::acts(Bug::RotationSlowsSealing) {
        std::thread::sleep(UNWRAPS_FOR * older);
    }
}

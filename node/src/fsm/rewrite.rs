//! Re-encrypts rows with the active storage key, and determines whether this node still needs an older key.
//!
//! The job's progress is stored in two metadata rows. They are local to the node, and installing a snapshot deletes
//! them, because the snapshot may contain rows encrypted with an older key.

use std::ops::Bound;
use std::sync::atomic::AtomicU64;

use super::rows::{self, Body};
use super::{Fsm, FsmError, Row};
use crate::bugs::{self, Bug};
use crate::encryption::envelope_key_id;

/// The ID of the key that the job encrypts with (BE32), followed by the last row key that it has processed.
const META_CURSOR: &[u8] = b"_meta_rewrite_cursor";
/// The IDs (BE32) of the keys that were inactive when the job last finished.
const META_PURGED: &[u8] = b"_meta_rewrite_purged";

/// The maximum number of rows and bytes in a batch.
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 1 << 20;

/// Returns true if a row holds user data, as opposed to the store's own unencrypted metadata.
fn is_data(key: &[u8]) -> bool {
    rows::user_key(key).is_some() && !super::keys::is_encryption_row(key)
}

/// Returns the ID of the key that encrypts a row, if any.
fn key_of(key: &[u8], value: &[u8]) -> Option<u32> {
    match rows::body(value) {
        Ok(Body::Sealed { envelope, .. }) if is_data(key) => envelope_key_id(envelope).ok(),
        _ => None,
    }
}

impl Fsm {
    /// Re-encrypts the next batch of rows, and returns true if it was the last. The cursor is committed atomically with
    /// the rows.
    ///
    /// # Errors
    /// See [`FsmError`].
    pub fn rewrite_batch(&self) -> Result<bool, FsmError> {
        if !self.seals() {
            return Ok(true);
        }
        self.write_deferred_rows()?;
        let (active, table) = (self.keys().active.storage, self.rows());
        let cursor = table.get(META_CURSOR)?;
        // After another rotation, the job starts over.
        let after = cursor
            .as_ref()
            .and_then(|cursor| cursor.strip_prefix(&active.to_be_bytes()));
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let counter =
            bugs::on(Bug::RewriteSecondCounter).then(|| self.encryption.copy_of_counter());
        let (mut rewritten, mut bytes) = (Vec::new(), 0);
        let (mut last, mut is_done) = (None, true);
        for (count, item) in table
            .range::<&[u8], _>((start, Bound::Unbounded))
            .enumerate()
        {
            if count == BATCH_ROWS || bytes >= BATCH_BYTES {
                is_done = false;
                break;
            }
            let (key, value) = item.into_inner()?;
            if is_data(&key)
                && (key_of(&key, &value) != Some(active) || bugs::on(Bug::RewriteRevivesRows))
            {
                bytes += value.len();
                rewritten.extend(self.encrypt_again(&key, &value, counter.as_ref())?);
            }
            last = Some(key);
        }
        let mut batch = self.database().batch();
        let is_deferred = self.defer_rows(&mut rewritten);
        for (key, value) in rewritten {
            batch.insert(&table, key, value);
        }
        if let Some(last) = last {
            batch.insert(
                &table,
                META_CURSOR,
                [&active.to_be_bytes()[..], &last].concat(),
            );
        }
        batch.commit()?;
        if is_deferred && bugs::on(Bug::CursorBeforeRows) {
            self.sync()?;
        }
        Ok(is_done && !is_deferred)
    }

    /// Returns the row with its body re-encrypted with the active key and a fresh nonce, or `None` for a tombstone.
    fn encrypt_again(
        &self,
        key: &[u8],
        value: &[u8],
        counter: Option<&AtomicU64>,
    ) -> Result<Option<Row>, FsmError> {
        let body = match rows::body(value).map_err(FsmError::Row)? {
            Body::Deleted => return Ok(None),
            Body::Clear(body) => body.to_vec(),
            Body::Sealed { header, envelope } => {
                self.encryption.open_value(header, key, envelope)?
            }
        };
        let expires_at = rows::expires_at(value);
        let is_dropped = expires_at != 0 && bugs::acts(Bug::RewriteDropsExpiry);
        let header = rows::header(true, if is_dropped { 0 } else { expires_at });
        let envelope = match counter {
            Some(counter) => {
                bugs::took_effect(Bug::RewriteSecondCounter);
                self.encryption.seal_counted(counter, &header, key, &body)?
            }
            None => self.encryption.seal_value(&header, key, &body)?,
        };
        Ok(Some((key.to_vec(), [&header[..], &envelope].concat())))
    }

    /// Durably records that no journal or log contains data encrypted with the keys that are now inactive.
    pub(super) fn mark_purged(&self) -> Result<(), FsmError> {
        let state = self.keys();
        let inactive = state.keys.iter().filter(|key| !state.is_active(key.id));
        self.rows().insert(
            META_PURGED,
            Vec::from_iter(inactive.flat_map(|key| key.id.to_be_bytes())),
        )?;
        self.sync()
    }

    /// Returns why this node still needs a key, or `None` if the key can be retired.
    ///
    /// # Errors
    /// Fails on a disk error or a corrupt snapshot file.
    pub fn key_usage(&self, key_id: u32) -> Result<Option<String>, FsmError> {
        let _guard = self.lock_for_reading()?;
        let purged = self.rows().get(META_PURGED)?;
        let is_purged =
            purged.is_some_and(|ids| ids.chunks(4).any(|id| id == key_id.to_be_bytes()));
        let counts_live_rows = bugs::on(Bug::RetireCountsLiveRows);
        if !is_purged && !counts_live_rows {
            return Ok(Some(
                "no rewrite job has completed since this key was rotated out".to_owned(),
            ));
        }
        if bugs::on(Bug::CursorBeforeRows) {
            return Ok(None);
        }
        for item in self.rows().iter() {
            let (key, value) = item.into_inner()?;
            if key_of(&key, &value) == Some(key_id) {
                return Ok(Some(
                    "a stored value is still encrypted with this key".to_owned(),
                ));
            }
        }
        // Check the snapshot files too, because one may have arrived from another node since the job finished.
        for index in self
            .files
            .indices()?
            .into_iter()
            .filter(|_| !counts_live_rows)
        {
            let mut file = self.files.read(index, true)?;
            while let Some((key, value)) = file.next_row()? {
                if key_of(&key, &value) == Some(key_id) {
                    return Ok(Some(format!(
                        "the snapshot at index {index} has data encrypted with this key"
                    )));
                }
            }
        }
        Ok(None)
    }
}

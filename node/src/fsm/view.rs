//! The state as one command sees it: a point-in-time snapshot of the rows, overlaid with the command's own writes.
//! The writes are committed atomically in one batch.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fjall::{Iter, Keyspace, OwnedWriteBatch, Readable, Snapshot};

use super::{FsmError, Row, rows};
use crate::bugs::{self, Bug};
use crate::encryption::Encryption;
use crate::release::Release;

/// The body and expiry of a user key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) body: Vec<u8>,
    /// The expiry in milliseconds since the Unix epoch, or 0 for none.
    pub(crate) expires_at: u64,
}

/// A user key with its prefix stripped, and its body.
pub(crate) type Member = (Vec<u8>, Vec<u8>);

/// Values by user key. `None` marks a deletion.
pub type Writes = BTreeMap<Vec<u8>, Option<Value>>;

/// For `hash-field-returns`: the values of deleted hash fields, by user key.
pub(super) type DeletedFields = Arc<BTreeMap<Vec<u8>, Vec<u8>>>;

/// For `expiry-forgotten`: the log index and time at which this node became the leader. Keys that were written before
/// the election and are due to expire after it never expire on this leader.
#[derive(Clone, Copy)]
pub(super) struct Election {
    /// The last log index at the time of the election.
    pub(super) index: u64,
    pub(super) time_ms: u64,
}

impl Election {
    /// Returns a value's expiry as this leader sees it.
    fn expires_at(self, row_key: &[u8], expires_at: u64) -> u64 {
        let is_older = rows::index(row_key).is_some_and(|index| index <= self.index);
        if is_older && expires_at > self.time_ms {
            0
        } else {
            expires_at
        }
    }
}

/// A point-in-time view of the state that includes its own writes.
pub struct View<'a> {
    rows: Keyspace,
    encryption: &'a Encryption,
    snapshot: Snapshot,
    /// The current time in milliseconds since the Unix epoch. Keys that have expired by then are invisible.
    now: u64,
    /// Whether a read found a key that expired after the last applied command.
    saw_recent_expiry: Cell<bool>,
    writes: Writes,
    election: Option<Election>,
    pub(super) deleted_fields: Option<DeletedFields>,
}

impl<'a> View<'a> {
    /// Creates a view of `rows` at `snapshot`, with the clock at `now` and no writes.
    pub fn new(rows: Keyspace, encryption: &'a Encryption, snapshot: Snapshot, now: u64) -> Self {
        Self {
            rows,
            encryption,
            snapshot,
            now,
            saw_recent_expiry: Cell::new(false),
            writes: Writes::new(),
            election: None,
            deleted_fields: None,
        }
    }

    /// Applies the bug `expiry-forgotten` to the view. `election` is `None` if the bug is disabled.
    pub(super) fn since(self, election: Option<Election>) -> Self {
        Self { election, ..self }
    }

    /// Applies the bug `hash-field-returns` to the view.
    pub(super) fn with_deleted_fields(self, fields: DeletedFields) -> Self {
        let deleted_fields = Some(fields);
        Self {
            deleted_fields,
            ..self
        }
    }

    /// Overlays `writes` on the view.
    pub fn with_writes(self, writes: Writes) -> Self {
        Self { writes, ..self }
    }

    /// Returns the view's time in milliseconds since the Unix epoch.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns true if this node has applied the storage cutover.
    pub(super) fn has_storage_cutover(&self) -> bool {
        self.encryption.has_storage_cutover()
    }

    /// Returns true if a read depended on a key that expired after the last applied command. An in-flight command may
    /// have an earlier timestamp and still see that key.
    pub fn is_unsettled(&self) -> bool {
        self.saw_recent_expiry.get()
    }

    /// Returns the longest body among this view's writes, if any. That body is assumed to be a user's value rather than
    /// metadata.
    pub fn longest_body(&self) -> Option<&[u8]> {
        let bodies = self.writes.values().flatten().map(|value| &value.body[..]);
        bodies.max_by_key(|body| body.len())
    }

    /// Returns the longest stored body that can be read, ignoring this view's writes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub(super) fn longest_stored(&self) -> Result<Option<Vec<u8>>, FsmError> {
        let mut longest: Option<Vec<u8>> = None;
        for item in self.snapshot.iter(&self.rows) {
            let (key, value) = item.into_inner()?;
            let is_longer = |value: &Value| value.body.len() > longest.as_ref().map_or(0, Vec::len);
            if rows::user_key(&key).is_some()
                && let Ok(Some(value)) = self.open(&key, &value)
                && is_longer(&value)
            {
                longest = Some(value.body);
            }
        }
        Ok(longest)
    }

    /// Returns the writes so far.
    pub fn writes(&self) -> &Writes {
        &self.writes
    }

    /// Consumes the view and returns its writes.
    pub fn into_writes(self) -> Writes {
        self.writes
    }

    /// Returns the stored row key and value of a user key.
    pub(super) fn stored(&self, user_key: &[u8]) -> Result<Option<Row>, FsmError> {
        for item in self.snapshot.range(&self.rows, rows::row_range(user_key)) {
            let (key, value) = item.into_inner()?;
            if key.len() == user_key.len() + rows::STAMP {
                return Ok(Some((key.to_vec(), value.to_vec())));
            }
        }
        Ok(None)
    }

    /// Returns the body and expiry of a user key, even if it has expired.
    ///
    /// # Errors
    /// Fails on a disk error or a row that this release cannot read.
    pub(super) fn value(&self, user_key: &[u8]) -> Result<Option<Value>, FsmError> {
        if let Some(written) = self.writes.get(user_key) {
            return Ok(written.clone());
        }
        self.before(user_key)
    }

    /// Returns the body and expiry of a user key before this view's writes, even if it has expired.
    ///
    /// # Errors
    /// See [`View::value`].
    pub(super) fn before(&self, user_key: &[u8]) -> Result<Option<Value>, FsmError> {
        match self.stored(user_key)? {
            Some((key, value)) => self.open(&key, &value),
            None => Ok(None),
        }
    }

    /// Returns the body and expiry of a user key, or `None` if it is missing or expired.
    ///
    /// # Errors
    /// See [`View::value`].
    pub(super) fn live(&self, user_key: &[u8]) -> Result<Option<Value>, FsmError> {
        let Some(value) = self.value(user_key)? else {
            return Ok(None);
        };
        if value.expires_at == 0 {
            return Ok(Some(value));
        }
        let was_there = value.expires_at > clock(&self.snapshot, &self.rows)?;
        let is_there = was_there && value.expires_at > self.now;
        if was_there && !is_there {
            self.saw_recent_expiry.set(true);
        }
        Ok(is_there.then_some(value))
    }

    /// Returns the body of a user key, or `None` if there is none.
    ///
    /// # Errors
    /// See [`View::value`].
    pub fn get(&self, user_key: &[u8]) -> Result<Option<Vec<u8>>, FsmError> {
        Ok(self.live(user_key)?.map(|value| value.body))
    }

    /// Decodes a row's value, decrypting it if necessary.
    fn open(&self, row_key: &[u8], value: &[u8]) -> Result<Option<Value>, FsmError> {
        if self.encryption.release() == Release::Stage5D && rows::is_tombstone_to_5d(value) {
            return Ok(None);
        }
        let body = match rows::body(value).map_err(FsmError::Row)? {
            rows::Body::Deleted => return Ok(None),
            rows::Body::Clear(body) => body.to_vec(),
            rows::Body::Sealed { header, envelope } => {
                self.encryption.open_value(header, row_key, envelope)?
            }
        };
        let mut expires_at = rows::expires_at(value);
        if let Some(election) = self.election {
            expires_at = election.expires_at(row_key, expires_at);
        }
        Ok(Some(Value { body, expires_at }))
    }

    /// Returns the bodies of all user keys in `first..=last` that have the same length as `first`, in order.
    ///
    /// # Errors
    /// See [`View::value`].
    pub fn scan(&self, first: &[u8], last: &[u8]) -> Result<Vec<Vec<u8>>, FsmError> {
        let range = rows::row_range(first).start().clone()..=rows::row_range(last).end().clone();
        let stored = self.snapshot.range(&self.rows, range);
        let found = self.found(stored, |key| {
            key.len() == first.len() && (first..=last).contains(&key)
        })?;
        Ok(found.into_values().collect())
    }

    /// Returns all user keys that start with `prefix`, in order. Each key has the prefix stripped and is paired with
    /// its body.
    ///
    /// # Errors
    /// See [`View::value`].
    pub fn below(&self, prefix: &[u8]) -> Result<Vec<Member>, FsmError> {
        let stored = self.snapshot.prefix(&self.rows, prefix);
        let found = self.found(stored, |key| key.starts_with(prefix))?;
        let rest = |(key, body): (Vec<u8>, _)| (key[prefix.len()..].to_vec(), body);
        Ok(found.into_iter().map(rest).collect())
    }

    /// Merges stored rows with this view's writes and returns the bodies of the wanted user keys.
    fn found(
        &self,
        stored: Iter,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, FsmError> {
        let mut found = BTreeMap::new();
        for item in stored {
            let (key, value) = item.into_inner()?;
            let Some(user_key) = rows::user_key(&key).filter(|key| is_wanted(key)) else {
                continue;
            };
            if let Some(value) = self.open(&key, &value)? {
                found.entry(user_key.to_vec()).or_insert(value.body);
            }
        }
        for (key, written) in self.writes.iter().filter(|(key, _)| is_wanted(key)) {
            match written {
                Some(value) => found.insert(key.clone(), value.body.clone()),
                None => found.remove(key),
            };
        }
        Ok(found)
    }

    /// Sets the body of a user key, with no expiry.
    pub fn put(&mut self, user_key: Vec<u8>, body: Vec<u8>) {
        let expires_at = 0;
        self.put_value(user_key, Value { body, expires_at });
    }

    /// Sets the body and expiry of a user key.
    pub(super) fn put_value(&mut self, user_key: Vec<u8>, value: Value) {
        self.writes.insert(user_key, Some(value));
    }

    /// Deletes a user key.
    pub fn remove(&mut self, user_key: Vec<u8>) {
        self.writes.insert(user_key, None);
    }

    /// Discards all writes, because the command failed.
    pub fn discard(&mut self) {
        self.writes.clear();
    }

    /// Moves the writes into `batch` with timestamp `ts`, encrypted if `sealed` is true. Each key's previous row is
    /// removed in the same batch.
    ///
    /// # Errors
    /// Fails on a disk error, or if there is no key to encrypt with.
    pub fn into_batch(
        self,
        batch: &mut OwnedWriteBatch,
        ts: u64,
        sealed: bool,
    ) -> Result<(), FsmError> {
        let sealed = sealed && !(ts.is_multiple_of(20) && bugs::acts(Bug::CleartextValues));
        for (user_key, value) in &self.writes {
            if let Some((older, _)) = self.stored(user_key)? {
                batch.remove(&self.rows, older);
            }
            if let Some(Value { body, expires_at }) = value {
                let row_key = rows::row_key(user_key, ts);
                let header = rows::header(sealed, *expires_at);
                let value = if sealed {
                    let envelope = self.encryption.seal_value(&header, &row_key, body)?;
                    [&header[..], &envelope].concat()
                } else {
                    [&header[..], body].concat()
                };
                batch.insert(&self.rows, row_key, value);
            }
        }
        Ok(())
    }
}

/// Returns the latest timestamp of any command applied as of `snapshot`, in milliseconds since the Unix epoch.
pub(super) fn clock(snapshot: &impl Readable, rows: &Keyspace) -> Result<u64, FsmError> {
    let Some(value) = snapshot.get(rows, rows::META_CLOCK)? else {
        return Ok(0);
    };
    let bytes = value.as_ref().try_into();
    bytes
        .map(u64::from_le_bytes)
        .map_err(|_| FsmError::Row("store: clock row is not 8 bytes".to_owned()))
}

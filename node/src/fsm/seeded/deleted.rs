//! Seeded bugs that resurrect deleted data.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard, PoisonError};

use fjall::{Readable, Snapshot};

use crate::bugs::{self, Bug};
use crate::fsm::snapshot::RowWriter;
use crate::fsm::view::{DeletedFields, Value};
use crate::fsm::{Fsm, FsmError, Row, SnapshotError, View, rows};
use crate::wire::Kind;

/// The maximum age, in log entries, of a deletion whose data is resurrected.
const RECENT: u64 = 100;

/// Recently deleted rows, oldest first, and the subset that a new leader still returns.
#[derive(Default)]
pub(super) struct DeletedRows {
    recent: VecDeque<DeletedRow>,
    found_by_leader: DeletedFields,
}

struct DeletedRow {
    index: u64,
    user_key: Vec<u8>,
    row: Row,
    body: Vec<u8>,
}

impl Fsm {
    fn deleted(&self) -> MutexGuard<'_, DeletedRows> {
        let deleted = self.seeded.deleted.lock();
        deleted.unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the strings and collection members that entry `index` is about to delete.
    pub(in crate::fsm) fn remember_deleted(
        &self,
        view: &View<'_>,
        index: u64,
    ) -> Result<(), FsmError> {
        if !bugs::on(Bug::SnapshotRevivesStrings) && !bugs::on(Bug::HashFieldReturns) {
            return Ok(());
        }
        let mut deleted = self.deleted();
        let is_old = |row: &DeletedRow| row.index + RECENT < index;
        while deleted.recent.pop_front_if(|row| is_old(row)).is_some() {}
        for (user_key, _) in view.writes().iter().filter(|(_, value)| value.is_none()) {
            let is_member = user_key.starts_with(rows::MEMBER_PREFIX);
            if !is_member && !user_key.starts_with(&rows::redis_string(b"")) {
                continue;
            }
            if let Some(row) = view.stored(user_key)?
                && let Some(Value { body, .. }) = view.before(user_key)?
            {
                let user_key = user_key.clone();
                deleted.recent.push_back(DeletedRow {
                    index,
                    user_key,
                    row,
                    body,
                });
            }
        }
        Ok(())
    }

    /// For `hash-field-returns`: collects the deleted fields that the new leader will still return. `index` is the last
    /// log index at the time of its election.
    pub(super) fn find_deleted_fields(&self, index: u64) {
        if bugs::on(Bug::HashFieldReturns) {
            let mut deleted = self.deleted();
            let recent = deleted
                .recent
                .iter()
                .filter(|row| row.index + RECENT > index);
            let members = recent.filter(|row| row.user_key.starts_with(rows::MEMBER_PREFIX));
            let fields = members.map(|row| (row.user_key.clone(), row.body.clone()));
            deleted.found_by_leader = Arc::new(fields.collect());
        }
    }

    /// Returns the latest result of [`Fsm::find_deleted_fields`].
    pub(in crate::fsm) fn deleted_fields(&self) -> DeletedFields {
        self.deleted().found_by_leader.clone()
    }

    /// For `snapshot-revives-strings`: returns the deleted strings that the snapshot file for `index` still contains.
    pub(in crate::fsm) fn revived_strings(
        &self,
        snapshot: &Snapshot,
        index: u64,
    ) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, FsmError> {
        if !bugs::on(Bug::SnapshotRevivesStrings) {
            return Ok(BTreeMap::new());
        }
        let mut newest = BTreeMap::new();
        let deleted = self.deleted();
        let before = deleted.recent.iter();
        for row in before.filter(|row| row.index <= index && row.index + RECENT > index) {
            let is_string = row.user_key.starts_with(&rows::redis_string(b""));
            if is_string && !self.has_row(snapshot, &row.user_key)? {
                newest.insert(&row.user_key, &row.row);
            }
        }
        Ok(newest.into_values().cloned().collect())
    }

    fn has_row(&self, snapshot: &Snapshot, user_key: &[u8]) -> Result<bool, FsmError> {
        for item in snapshot.range(&self.rows(), rows::row_range(user_key)) {
            if item.key()?.len() == user_key.len() + rows::STAMP {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Writes the resurrected rows that sort before `next` to a snapshot file, or all remaining rows if `next` is `None`.
pub(in crate::fsm) fn write_revived(
    revived: &mut BTreeMap<Vec<u8>, Vec<u8>>,
    next: Option<&[u8]>,
    out: &mut RowWriter,
) -> Result<(), SnapshotError> {
    while let Some(row) = revived.first_entry()
        && next.is_none_or(|next| row.key().as_slice() < next)
    {
        let (key, value) = row.remove_entry();
        out.row(&key, &value)?;
        bugs::took_effect(Bug::SnapshotRevivesStrings);
    }
    Ok(())
}

impl View<'_> {
    /// For `hash-field-returns`: returns the value of a deleted field as a new leader sees it.
    pub(in crate::fsm) fn deleted_field(&self, kind: Kind, user_key: &[u8]) -> Option<Vec<u8>> {
        let fields = self
            .deleted_fields
            .as_ref()
            .filter(|_| kind == Kind::Hash)?;
        let body = fields.get(user_key)?;
        bugs::took_effect(Bug::HashFieldReturns);
        Some(body.clone())
    }
}

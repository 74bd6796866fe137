//! Seeded bugs in which the rewrite job writes a batch of rows later than it reads them.

use std::sync::{MutexGuard, PoisonError};

use crate::bugs::{self, Bug};
use crate::fsm::{Fsm, FsmError, Row};

impl Fsm {
    fn deferred(&self) -> MutexGuard<'_, Vec<Row>> {
        self.seeded
            .deferred
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes the rows from a batch and saves them for later, so that only the job's cursor is committed now. Returns
    /// true if any rows were deferred.
    pub(in crate::fsm) fn defer_rows(&self, rows: &mut Vec<Row>) -> bool {
        let defers = !rows.is_empty()
            && (bugs::acts(Bug::CursorBeforeRows) || bugs::acts(Bug::RewriteRevivesRows));
        if defers {
            *self.deferred() = std::mem::take(rows);
        }
        defers
    }

    /// Writes the rows that were deferred from the previous batch. `rewrite-revives-rows` also writes rows that have
    /// been deleted in the meantime.
    pub(in crate::fsm) fn write_deferred_rows(&self) -> Result<(), FsmError> {
        let table = self.rows();
        for (key, value) in self.deferred().drain(..) {
            if bugs::on(Bug::RewriteRevivesRows) || table.contains_key(&key)? {
                table.insert(key, value)?;
            }
        }
        Ok(())
    }
}

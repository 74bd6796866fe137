//! A recorded run that can be checked without its plan and its disks.

use std::ops::Deref;
use std::path::Path;

use keyquake_judge::{DiskResults, Expectations, Judged};
use keyquake_record::RecordedRun;

/// The recording of a run, or a single history file.
pub struct History(pub(crate) RecordedRun);

impl History {
    pub fn read(path: &Path) -> anyhow::Result<History> {
        Ok(History(RecordedRun::read(path)?))
    }

    /// Checks the registers, lists, faults and operator steps in the history.
    pub fn judge(&self, expectations: &Expectations) -> anyhow::Result<Judged> {
        Ok(keyquake_judge::check(
            self,
            &[],
            DiskResults::default,
            expectations,
        )?)
    }
}

impl Deref for History {
    type Target = RecordedRun;

    fn deref(&self) -> &RecordedRun {
        &self.0
    }
}

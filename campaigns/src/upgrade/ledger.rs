//! The ledger of 0.3.0 and earlier, a database that had the only complete records of pruned trials.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use keyquake_runner::with_causes;
use keyquake_trials::TrialRecord;
use keyquake_trials::ledger::Ledger;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::ledger_below;

pub struct OldLedger {
    path: PathBuf,
    pub records: BTreeMap<String, TrialRecord>,
    is_read: bool,
}

impl OldLedger {
    /// Reads the ledger in a work directory, if there is one.
    pub fn read(results: &Path, work_dir: &str) -> OldLedger {
        let path = ledger_below(results, work_dir);
        let records = path
            .exists()
            .then(|| Ledger::read_unlocked(&path))
            .transpose()
            .unwrap_or_else(|error| {
                warn(format_args!(
                    "{}; only trials whose run directories still exist are included",
                    with_causes(&error)
                ));
                None
            });
        OldLedger {
            path,
            is_read: records.is_some(),
            records: records.unwrap_or_default(),
        }
    }

    /// Deletes the ledger, whose records must have been archived. An unreadable one is set aside.
    pub fn retire(&self) -> anyhow::Result<()> {
        let retired = match self.is_read {
            true => fs::remove_file(&self.path),
            false if self.path.exists() => {
                fs::rename(&self.path, self.path.with_extension("damaged"))
            }
            false => Ok(()),
        };
        retired.with_context(|| format!("failed to replace {}", self.path.display()))
    }
}

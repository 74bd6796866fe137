//! Limits the disk space that the runs of a gate use.

use std::collections::BTreeSet;
use std::path::Path;

use jiff::Timestamp;
use keyquake_judge::Verdict;
use keyquake_results::RunDir;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{TrialOrigin, TrialRecord};

use crate::findings::catch_up::WORK_DIR;
use crate::findings::known::KnownFindings;
use crate::findings::retention::Retention;
use crate::findings::store::TrialStore;

/// Deletes the runs of gates while the results directory exceeds `keep`. The runs that are not valid stay if they
/// have started since `began`, and so do those in `needed`.
pub fn free_space(
    results: &Path,
    keep: u64,
    known: &KnownFindings,
    began: Timestamp,
    needed: impl Iterator<Item = String>,
) -> anyhow::Result<()> {
    // While a campaign is running, this is left to the next gate or campaign.
    let Ok(lock) = WorkDir::open(results, WORK_DIR, "campaign") else {
        return Ok(());
    };
    let mut store = TrialStore::open(results, &lock)?;
    let own = store
        .totals()
        .rows
        .iter()
        .filter(|(_, row)| row.started >= began && row.verdict != Some(Verdict::Valid));
    let needed = own.map(|(id, _)| id.clone()).chain(needed).collect();
    let retention = Retention {
        keep,
        known,
        by: TrialOrigin::Gate,
        needed,
    };
    retention.apply(&mut store)?.into_iter().for_each(warn);
    Ok(())
}

pub(super) struct GateRetention {
    bytes_left: u64,
    /// The plans and finding IDs of which a run has its data.
    kept: BTreeSet<(Option<String>, String)>,
}

impl GateRetention {
    pub fn new(keep: u64) -> GateRetention {
        GateRetention {
            bytes_left: keep,
            kept: BTreeSet::new(),
        }
    }

    /// Deletes the data of a valid run. Beyond the limit, also deletes that of a run that shows nothing new under its plan.
    pub fn apply(&mut self, trial: &TrialRecord, run: &RunDir) {
        let (known, bytes) = (self.kept.len(), run.disk_bytes());
        self.kept.extend(
            trial
                .occurrences
                .iter()
                .map(|one| (trial.note.plan.clone(), one.signature.id())),
        );
        if trial.verdict != Some(Verdict::Valid)
            && (bytes <= self.bytes_left || self.kept.len() > known)
        {
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            return;
        }
        if let Err(error) = run.remove_data() {
            warn(error);
        }
    }
}

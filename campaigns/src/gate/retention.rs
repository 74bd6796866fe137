//! Limits the disk space that the runs of a gate use.

use std::collections::BTreeSet;

use keyquake_judge::Verdict;
use keyquake_results::RunDir;
use keyquake_trials::TrialRecord;
use keyquake_trials::progress::warn;

pub(super) struct Retention {
    bytes_left: u64,
    /// The plans and finding IDs of which a run has its data.
    kept: BTreeSet<(Option<String>, String)>,
}

impl Retention {
    pub fn new(keep: u64) -> Retention {
        Retention {
            bytes_left: keep,
            kept: BTreeSet::new(),
        }
    }

    /// Deletes the data of a valid run. Beyond the limit, also deletes that of a run that shows nothing new under its plan.
    pub fn apply(&mut self, trial: &mut TrialRecord, run: &RunDir) {
        let (known, bytes) = (self.kept.len(), trial.data_bytes.unwrap_or_default());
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
        trial.data_bytes = None;
        if let Err(error) = run.remove_data() {
            warn(error);
        }
    }
}

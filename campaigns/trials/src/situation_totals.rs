//! What any number of trials say about each situation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::record::TrialRecord;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SituationTotals {
    pub by_id: BTreeMap<String, SituationTotal>,
    /// The trials that failed to run, by kind.
    pub failed: BTreeMap<String, Attempts>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SituationTotal {
    pub times: u32,
    /// The number of trials that reached it.
    pub trials: usize,
    /// How often the event occurred, but the node did not serve again, and in which trials.
    pub unrecovered: u32,
    pub without_recovery: Attempts,
    /// The trials that aimed at it first.
    pub aimed: Attempts,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Attempts {
    pub trials: usize,
    pub conclusive: usize,
    pub failed: usize,
    /// The ID of the latest trial that failed to run.
    pub last_failed: Option<String>,
    /// The number of conclusive trials that each finding disrupted first, by ID.
    pub blockers: BTreeMap<String, usize>,
}

impl SituationTotals {
    pub fn of(trials: &[&TrialRecord]) -> SituationTotals {
        let mut totals = SituationTotals::default();
        trials.iter().for_each(|trial| totals.add(trial));
        totals
    }

    pub fn add(&mut self, trial: &TrialRecord) {
        for id in trial.situations.keys() {
            let (tally, total) = (trial.tally(id), self.by_id.entry(id.clone()).or_default());
            total.times += tally.reached;
            total.trials += usize::from(tally.reached > 0);
            total.unrecovered += tally.unrecovered;
            if tally.unrecovered > 0 {
                total.without_recovery.add(trial);
            }
        }
        if let Some(aim) = &trial.note.aim {
            self.by_id.entry(aim.clone()).or_default().aimed.add(trial);
        }
        if let Some(kind) = trial.note.kind.as_ref().filter(|_| trial.failed_to_run()) {
            self.failed.entry(kind.clone()).or_default().add(trial);
        }
    }
}

impl Attempts {
    fn add(&mut self, trial: &TrialRecord) {
        self.trials += 1;
        if trial.failed_to_run() {
            self.failed += 1;
            self.last_failed = self.last_failed.take().max(Some(trial.id.clone()));
        }
        if trial.tried().is_some() {
            self.conclusive += 1;
            if let Some((id, _)) = trial.disruptions.iter().min_by_key(|(_, entry)| **entry) {
                *self.blockers.entry(id.clone()).or_default() += 1;
            }
        }
    }
}

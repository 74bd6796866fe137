//! Counts the trials that could have shown a finding.

use std::collections::BTreeMap;

use keyquake_trials::TrialRecord;
use serde::{Deserialize, Serialize};

/// What a trial must exercise to show a finding.
#[derive(Clone, Debug, Default)]
pub struct Prerequisites {
    /// The trial must exercise one of these.
    pub invariants: Vec<String>,
    /// The label of the workload, if the finding has occurred in no other.
    pub workload: Option<String>,
}

/// What the conclusive ones of some trials have exercised. Trials that host load may have affected are excluded.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Exposure {
    /// The number of trials that have a verdict or a finding.
    pub rated: usize,
    /// The number of trials whose invariants are unknown.
    unknown: usize,
    invariants: BTreeMap<String, usize>,
    workloads: BTreeMap<String, usize>,
}

impl Exposure {
    pub fn add(&mut self, trial: &TrialRecord) {
        self.rated += usize::from(trial.is_rated());
        if trial.tried().is_none() {
            return;
        }
        self.unknown += usize::from(trial.exercised.is_none());
        for id in trial.exercised.iter().flatten() {
            increment(&mut self.invariants, id);
        }
        for label in trial.features.workloads() {
            increment(&mut self.workloads, label);
        }
    }

    pub fn could_show(&self, needs: &Prerequisites) -> usize {
        let counts = needs
            .invariants
            .iter()
            .filter_map(|id| self.invariants.get(id));
        let exercised = self.unknown + counts.max().unwrap_or(&0);
        match &needs.workload {
            Some(label) => exercised.min(*self.workloads.get(label).unwrap_or(&0)),
            None => exercised,
        }
    }
}

/// Adds one to a counter, and allocates its key only once.
pub(super) fn increment(counts: &mut BTreeMap<String, usize>, key: &str) {
    match counts.get_mut(key) {
        Some(count) => *count += 1,
        None => _ = counts.insert(key.to_owned(), 1),
    }
}

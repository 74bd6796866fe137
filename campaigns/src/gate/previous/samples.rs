//! The results of one plan on the candidate and on the previous release.

use keyquake_findings::{FindingOccurrence, Violation};
use keyquake_trials::TrialRecord;
use serde::{Deserialize, Serialize};

/// The findings of one trial that was valid or violated.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BuildSample {
    pub run: String,
    /// Whether other trials ran concurrently, which may explain timing-related findings.
    pub was_concurrent: bool,
    #[serde(rename = "sightings")]
    pub occurrences: Vec<FindingOccurrence>,
}

impl BuildSample {
    /// Returns the sample for a trial, or `None` if the trial is neither valid nor violated.
    pub fn of(trial: &TrialRecord) -> Option<BuildSample> {
        trial.is_decided().then(|| BuildSample {
            run: trial.id.clone(),
            was_concurrent: trial.note.parallel > 1,
            occurrences: trial.occurrences.clone(),
        })
    }

    /// Returns all violations, including those that are consequences of another finding. Otherwise, a new consequence
    /// of an accepted or pre-existing finding would go unnoticed.
    pub fn violations(&self) -> impl Iterator<Item = (&FindingOccurrence, &Violation)> {
        let all = self
            .occurrences
            .iter()
            .flat_map(FindingOccurrence::with_consequences);
        all.flat_map(|occurrence| {
            occurrence
                .violations
                .iter()
                .map(move |violation| (occurrence, violation))
        })
    }

    /// Returns the number of locations, writes or keys that a violation affected in this trial, or 0 if it did not
    /// occur.
    pub fn extent(&self, violation: &Violation) -> u64 {
        let all = self.violations().map(|(_, one)| one);
        all.filter(|one| one.covers(violation))
            .map(|one| one.extent)
            .sum()
    }
}

/// The trial results of one plan on both builds, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PlanSamples {
    /// The plan's name in the gate.
    pub name: String,
    /// The plan's digest.
    pub plan: String,
    pub candidate: Vec<BuildSample>,
    pub previous: Vec<BuildSample>,
    /// Whether both builds have the same digest, so that `previous` is not needed.
    pub is_same_build: bool,
    /// The reason why the plan was abandoned, if its trials were repeatedly inconclusive.
    pub failure: Option<String>,
}

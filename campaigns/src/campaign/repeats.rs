//! Trials that a busy machine may have spoilt: they are repeated alone, and count only then.

use std::collections::BTreeSet;

use keyquake_findings::Sighting;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::Runs;
use keyquake_trials::TrialRecord;
use keyquake_trials::engine::Trial;

use super::nightly::{Nightly, TrialReason};
use crate::findings::tracked::Certain;

/// Repetitions that must miss a finding before it counts as a sign of a busy machine.
const REPEATS: usize = 2;

impl Nightly<'_> {
    /// Takes up the repetitions that an earlier campaign had no time for.
    pub fn take_up(&mut self) -> anyhow::Result<()> {
        // A run without its folder can't be repeated.
        let may_need = |trial: &&TrialRecord| {
            let is_doubtful = trial.verdict != Some(Verdict::Valid) && trial.note.side_by_side > 1;
            is_doubtful && self.results.join(&trial.id).is_dir()
        };
        let trials = self.store.trials().filter(may_need);
        let trials: Vec<TrialRecord> = trials.cloned().collect();
        for trial in trials {
            let Ok(folder) = Runs::at(self.results).find(&trial.id) else {
                continue;
            };
            if self.needs_repeat(&trial) {
                let plan = Plan::parse(&folder.read_plan()?)?;
                self.repeat(&trial, plan, TrialReason::default());
            }
        }
        Ok(())
    }

    pub(super) fn repeat(&mut self, trial: &TrialRecord, plan: Plan, reason: TrialReason) {
        let repeats = Some(trial.id.clone());
        let about = TrialReason {
            repeats,
            part: self.part.clone(),
            ..reason
        };
        self.repeats.push_back(Trial { plan, about });
    }

    /// The trials that wait to be repeated.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &String> {
        let repeats = self.repeats.iter();
        repeats.filter_map(|one| one.about.repeats.as_ref())
    }

    /// Whether a busy machine can explain everything that a trial shows, or why it shows nothing.
    pub(super) fn is_doubtful(&self, trial: &TrialRecord) -> bool {
        let certain = Certain::of(self.store.trials());
        let is_doubtful = |one: &Sighting| !certain.has(trial, one);
        trial.verdict != Some(Verdict::Valid)
            && trial.note.side_by_side > 1
            && trial.sightings.iter().all(is_doubtful)
    }

    /// Whether a trial has to be repeated alone: it proved nothing, or has a finding that a busy machine can explain
    /// and that was in fewer than [`REPEATS`] repeated trials.
    pub(super) fn needs_repeat(&self, trial: &TrialRecord) -> bool {
        if trial.verdict == Some(Verdict::Valid) || trial.note.side_by_side == 1 {
            return false;
        }
        let done = self.store.trials();
        let done = done.filter_map(|one| one.note.repeats.as_ref());
        let repeated: BTreeSet<&String> = done.chain(self.waiting()).collect();
        if repeated.contains(&trial.id) {
            return false;
        }
        let certain = Certain::of(self.store.trials());
        let is_open = |one: &Sighting| {
            let trials = self.store.trials();
            let shown = trials.filter(|other| other.shows(&one.signature));
            let repeated = shown.filter(|other| repeated.contains(&other.id));
            !certain.has(trial, one) && repeated.count() < REPEATS
        };
        trial.sightings.is_empty() || trial.sightings.iter().any(is_open)
    }

    /// Whether a trial repeats another one that counts too.
    pub(super) fn is_counted(&self, trial: &TrialRecord) -> bool {
        let original = trial.note.repeats.as_ref();
        let mut trials = self.store.trials();
        trials.any(|one| one.note.counts && original == Some(&one.id))
    }
}

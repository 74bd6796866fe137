//! Repeats a trial in isolation if host load may have affected it. The result of the repetition then replaces the
//! original result.
//!
//! A trial that failed to run is never repeated. An outage that outlasts the workloads and the final wait for recovery
//! needs no repetition. A campaign that is already violated repeats at most three trials per 45 others, and leaves the
//! rest to the next campaign.

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::Runs;
use keyquake_trials::TrialRecord;
use keyquake_trials::engine::Trial;

use super::nightly::{CampaignQueue, TrialReason};
use crate::findings::store::of_system;
use crate::findings::tracked::ConfirmedFindings;

/// The number of repetitions that must fail to reproduce a finding before it is attributed to host load.
const REPEATS: usize = 2;

/// Returns whether a trial ran concurrently with others, and has a verdict other than valid.
fn may_be_load(trial: &TrialRecord) -> bool {
    trial
        .verdict
        .is_some_and(|verdict| verdict != Verdict::Valid)
        && trial.note.parallel > 1
}

impl CampaignQueue<'_> {
    /// Schedules the repetitions that an earlier campaign did not have time to run, unless this campaign's file
    /// excludes their plans, or `can_run` rejects them.
    pub fn resume_repeats(&mut self, can_run: impl Fn(&Plan) -> bool) -> anyhow::Result<()> {
        // A run whose directory was deleted cannot be repeated.
        let may_need =
            |trial: &&TrialRecord| may_be_load(trial) && self.results.join(&trial.id).is_dir();
        let of_store = of_system(self.store.trials(), self.file.system);
        let trials: Vec<TrialRecord> = of_store.filter(may_need).cloned().collect();
        for trial in trials {
            let Ok(run_dir) = Runs::at(self.results).find(&trial.id) else {
                continue;
            };
            if self.needs_repeat(&trial) {
                let plan = Plan::parse(&run_dir.read_plan()?)?;
                if self.includes(&trial, &plan) && can_run(&plan) {
                    self.repeat(&trial, plan, TrialReason::default());
                }
            }
        }
        Ok(())
    }

    /// Returns whether this campaign's file could have produced the plan of an earlier trial.
    fn includes(&self, trial: &TrialRecord, plan: &Plan) -> bool {
        let Some(path) = &trial.note.plan else {
            return self.file.combine.allows(plan);
        };
        let mut fixed = self.fixed.all.iter();
        fixed.any(|one| {
            one.file == Path::new(path) && one.plan.cluster.runtime == plan.cluster.runtime
        })
    }

    pub(super) fn repeat(&mut self, trial: &TrialRecord, plan: Plan, reason: TrialReason) {
        let repeats = Some(trial.id.clone());
        let about = TrialReason {
            repeats,
            part: self.part.clone(),
            ..reason
        };
        // Time may run out, and an unconfirmed violation matters more than an inconclusive trial.
        if trial.occurrences.is_empty() {
            self.repeats.push_back(Trial { plan, about });
        } else {
            self.repeats.push_front(Trial { plan, about });
        }
    }

    /// Returns the IDs of the trials that are waiting to be repeated.
    pub(super) fn waiting(&self) -> impl Iterator<Item = &String> {
        let repeats = self.repeats.iter();
        repeats.filter_map(|one| one.about.repeats.as_ref())
    }

    /// Returns whether host load could explain all findings of a trial, or its inconclusive result.
    pub(super) fn is_doubtful(&self, trial: &TrialRecord) -> bool {
        let certain = ConfirmedFindings::of(self.store.trials());
        let is_doubtful = |one: &FindingOccurrence| !certain.has(trial, one);
        may_be_load(trial) && trial.occurrences.iter().all(is_doubtful)
    }

    /// Returns whether a trial that ran concurrently with others must be repeated in isolation. This is the case if it
    /// is inconclusive, or if host load could explain one of its findings and fewer than [`REPEATS`] trials with that
    /// finding have been repeated.
    pub(super) fn needs_repeat(&self, trial: &TrialRecord) -> bool {
        if !may_be_load(trial) {
            return false;
        }
        let done = self
            .store
            .trials()
            .filter_map(|one| one.note.repeats.as_ref());
        let repeated: BTreeSet<&String> = done.chain(self.waiting()).collect();
        if repeated.contains(&trial.id) {
            return false;
        }
        let certain = ConfirmedFindings::of(self.store.trials());
        let is_open = |one: &FindingOccurrence| {
            let trials = self.store.trials();
            let shown = trials.filter(|other| other.shows(&one.signature));
            let repeated = shown.filter(|other| repeated.contains(&other.id));
            !certain.has(trial, one) && repeated.count() < REPEATS
        };
        trial.occurrences.is_empty() || trial.occurrences.iter().any(is_open)
    }

    /// Returns whether `trial` repeats a trial that is already included in the campaign's results.
    pub(super) fn is_counted(&self, trial: &TrialRecord) -> bool {
        let original = trial.note.repeats.as_ref();
        let mut trials = self.store.trials();
        trials.any(|one| one.note.counts && original == Some(&one.id))
    }
}

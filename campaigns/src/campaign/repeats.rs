//! Repeats a trial in isolation if host load may have affected it. The result of the repetition then replaces the
//! original result.
//!
//! A trial that failed to run is never repeated. An outage that outlasts the workloads and the final wait for recovery
//! needs no repetition. A campaign that is already violated repeats at most three trials per 45 others, and leaves the
//! rest to the next campaign.

use std::path::Path;

use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_trials::TrialRecord;
use keyquake_trials::engine::Trial;

use super::nightly::{CampaignQueue, TrialReason};
use crate::findings::totals::TrialRow;

/// The number of trials of earlier campaigns that a campaign may repeat.
const RESUMED: usize = 30;
/// The number of repetitions that must fail to reproduce a finding before it is attributed to host load.
const REPEATS: usize = 2;

/// Returns whether a trial ran concurrently with others, and has a verdict other than valid.
fn may_be_load(verdict: Option<Verdict>, parallel: u32) -> bool {
    verdict.is_some_and(|verdict| verdict != Verdict::Valid) && parallel > 1
}

impl CampaignQueue<'_> {
    /// Schedules the repetitions that an earlier campaign did not have time to run, unless this campaign's file
    /// excludes their plans, or `can_run` rejects them.
    pub fn resume_repeats(&mut self, can_run: impl Fn(&Plan) -> bool) -> anyhow::Result<()> {
        let (totals, system) = (self.store.totals(), self.file.system.to_string());
        let is_doubtful = |row: &TrialRow| {
            row.sightings.is_empty() || row.sightings.iter().any(|one| !totals.is_certain(row, one))
        };
        let rows = totals.rows.iter().rev().filter(|(id, row)| {
            may_be_load(row.verdict, row.parallel)
                && row.reproduces.is_none()
                && totals.key(row).system == system
                && !totals.repeated.contains(*id)
                && is_doubtful(row)
        });
        // A run whose directory was deleted cannot be repeated.
        let trials = rows.filter_map(|(id, _)| Some((self.store.run(id)?, self.store.record(id)?)));
        for (run_dir, trial) in Vec::from_iter(trials.take(RESUMED)).into_iter().rev() {
            if self.needs_repeat(&trial) {
                let plan = Plan::parse(&run_dir.read_plan()?)?;
                if self.includes(&trial, &plan) && can_run(&plan) {
                    self.repeat(&trial, plan, self.reason());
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
        let about = TrialReason { repeats, ..reason };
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
        let is_doubtful = |one: &FindingOccurrence| !self.store.totals().is_confirmed(trial, one);
        may_be_load(trial.verdict, trial.note.parallel) && trial.occurrences.iter().all(is_doubtful)
    }

    /// Returns whether a trial that ran concurrently with others must be repeated in isolation. This is the case if it
    /// is inconclusive, or if host load could explain one of its findings and fewer than [`REPEATS`] trials with that
    /// finding have been repeated.
    pub(super) fn needs_repeat(&self, trial: &TrialRecord) -> bool {
        let totals = self.store.totals();
        let repeated = || totals.repeated.iter().chain(self.waiting());
        if !may_be_load(trial.verdict, trial.note.parallel) || repeated().any(|id| *id == trial.id)
        {
            return false;
        }
        let is_open = |one: &FindingOccurrence| {
            let rows = repeated().filter_map(|id| totals.rows.get(id));
            !totals.is_confirmed(trial, one)
                && rows.filter(|row| totals.shows(row, &one.signature)).count() < REPEATS
        };
        trial.occurrences.is_empty() || trial.occurrences.iter().any(is_open)
    }
}

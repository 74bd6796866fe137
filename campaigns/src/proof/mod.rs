//! Proves that a build fixes findings, and breaks nothing nearby.
//!
//! Each [`claim`] alternates the builds on one reproducer. Once the finding seems gone, the [`related`] plans of the
//! gate's suite run too, because the easiest wrong fix is to remove a check. Their symptoms are compared as in a gate.
//! `keyquake replay` runs a proof with [`queue`], and a campaign runs one between its other trials.

mod claim;
mod preconditions;
pub mod queue;
mod related;
pub mod report;

use keyquake_plan::{Frequency, Plan};
use keyquake_trials::TrialRecord;

pub use self::claim::ClaimResult;
use self::claim::{Claim, ProofPlan};
pub use self::preconditions::ProofSample;
pub use self::related::RelatedPlans;
use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSample, BuildSide, PlanRole, PlanSamples};
use crate::compare::symptom::{ComparisonResult, NextStep, SymptomComparison};
use crate::findings::class::reproduction;
use crate::findings::totals::{TrialRow, TrialTotals};

/// The limit on the trials of each build that compare the other symptoms of one plan.
const COMPARED_MAX: usize = 16;

pub struct Proof {
    claims: Vec<Claim>,
    /// The plan at each position of `evidence`.
    plans: Vec<ProofPlan>,
    evidence: BuildEvidence,
    related: RelatedPlans,
    /// The number of trials that a claim may start before it has any result.
    head_start: usize,
}

/// A trial that a proof needs.
#[derive(Clone, Copy)]
pub struct ProofTrial {
    plan: usize,
    pub side: BuildSide,
    pub needs_isolation: bool,
}

impl Proof {
    /// The stored trials that `is_earlier` selects show which bugs the store already had.
    pub fn new(
        related: RelatedPlans,
        head_start: usize,
        totals: &TrialTotals,
        is_earlier: &dyn Fn(&TrialRow) -> bool,
    ) -> Proof {
        let rows = totals
            .rows
            .values()
            .filter(|row| row.counts && is_earlier(row));
        let mut classes = Vec::from_iter(rows.flat_map(|row| &row.sightings).map(|one| one.class));
        classes.sort_unstable();
        classes.dedup();
        let examples = classes
            .into_iter()
            .map(|class| totals.classes.all[class].example.clone());
        let mut evidence = BuildEvidence::new(Vec::new(), true, 1);
        evidence.add_old_symptoms(&BuildSample {
            occurrences: examples.collect(),
            ..BuildSample::default()
        });
        Proof {
            claims: Vec::new(),
            plans: Vec::new(),
            evidence,
            related,
            head_start,
        }
    }

    /// Adds a reproducer of a finding, which needs at least `clean_min` trials without it.
    pub fn add_claim(
        &mut self,
        id: &str,
        plan: Plan,
        frequency: Option<Frequency>,
        clean_min: usize,
    ) {
        let count = self.claims.iter().filter(|one| one.id == id).count();
        let name = match count {
            0 => format!("reproducer of {id}"),
            _ => format!("reproducer {} of {id}", count + 1),
        };
        let plan = self.add_plan(name, plan, false);
        self.claims.push(Claim {
            id: id.to_owned(),
            plan,
            frequency,
            clean_min,
            related: None,
        });
    }

    /// Gives up on a finding that has occurred in another trial.
    pub fn withdraw(&mut self, id: &str) {
        self.claims.retain(|one| one.id != id);
    }

    fn add_plan(&mut self, name: String, plan: Plan, is_repeatable: bool) -> usize {
        // Several findings can have the same reproducer, and the same related plans.
        if let Some(known) = self.plans.iter().position(|one| one.plan == plan) {
            return known;
        }
        self.plans.push(ProofPlan::new(plan));
        self.evidence.add_plan(PlanSamples {
            name,
            role: PlanRole::Suite,
            is_repeatable,
            ..PlanSamples::default()
        })
    }

    /// Starts the next trial whose plan `fits` in the remaining time. The related plans go first, because each may
    /// need several trials in a row.
    pub fn next(&mut self, fits: impl Fn(&Plan) -> bool) -> Option<(ProofTrial, Plan)> {
        self.add_related_plans();
        let open = || {
            self.claims
                .iter()
                .filter(|one| self.result_of(one).is_alive())
        };
        // If no trial reaches the preconditions, a new bug may be in the way.
        let blocked = (self.claims.iter()).filter(|one| one.is_blocked(&self.plans[one.plan]));
        let compared = open()
            .flat_map(Claim::compared_plans)
            .chain(blocked.map(|one| one.plan))
            .filter_map(|at| self.next_comparison(at));
        let claimed = open().filter_map(|claim| {
            let side = claim.next_side(&self.plans[claim.plan], self.head_start)?;
            Some(ProofTrial {
                plan: claim.plan,
                side,
                needs_isolation: false,
            })
        });
        let trial = compared
            .chain(claimed)
            .find(|one| fits(&self.plans[one.plan].plan))?;
        let started = &mut self.plans[trial.plan];
        started.running[trial.side as usize] += 1;
        Some((trial, started.plan.clone()))
    }

    fn add_related_plans(&mut self) {
        for at in 0..self.claims.len() {
            let (claim, plan) = (&self.claims[at], &self.plans[self.claims[at].plan]);
            if claim.related.is_some() || !claim.seems_gone(plan) {
                continue;
            }
            let chosen = self
                .related
                .choose(&plan.plan, &claim.reproductions(plan), &claim.id);
            let positions = chosen
                .into_iter()
                .map(|(name, plan, is_repeatable)| self.add_plan(name, plan, is_repeatable));
            self.claims[at].related = Some(positions.collect());
        }
    }

    /// Returns the trial that would show whether a plan has anything new.
    fn next_comparison(&self, at: usize) -> Option<ProofTrial> {
        let (plan, samples) = (&self.plans[at], &self.evidence.plans()[at].samples);
        let running: usize = plan.running.iter().sum();
        // One trial of the previous build settles most old bugs, so concurrency grows with the results.
        if plan.failure.is_some() || running > samples.previous.len() / 2 {
            return None;
        }
        let trial = |side, needs_isolation| ProofTrial {
            plan: at,
            side,
            needs_isolation,
        };
        let is_unexplained =
            |one: &BuildSample| one.is_stopped() || one.gap.is_some() && one.occurrences.is_empty();
        if samples.candidate.len() + running < 2 && samples.candidate.iter().all(is_unexplained) {
            return Some(trial(BuildSide::Candidate, false));
        }
        // One regression rejects the fix.
        if self.evidence.plans()[at]
            .comparisons
            .iter()
            .any(|one| one.result == ComparisonResult::Regression)
        {
            return None;
        }
        self.undecided(at)
            .filter(|one| one.failure.is_none())
            .find_map(|one| {
                let side = match one.next? {
                    NextStep::Candidate(_) if !samples.previous.is_empty() => BuildSide::Candidate,
                    NextStep::Candidate(_) | NextStep::Previous => BuildSide::Previous,
                    NextStep::Pair | NextStep::Isolation => one.unpaired_side(plan.running),
                };
                let is_alone =
                    one.next == Some(NextStep::Isolation) && side == BuildSide::Candidate;
                let count = [one.candidate, one.previous][side as usize].trials;
                let is_due = count + plan.running[side as usize] < COMPARED_MAX
                    && samples.of(side).len() < 2 * COMPARED_MAX
                    && !(is_alone && running > 0);
                is_due.then(|| trial(side, is_alone))
            })
    }

    fn undecided(&self, plan: usize) -> impl Iterator<Item = &SymptomComparison> {
        let all = self.evidence.plans()[plan].comparisons.iter();
        all.filter(|one| one.result == ComparisonResult::Undecided)
    }

    /// Ends a trial. `result` is `None` if it was stopped, and an error if it could not be set up.
    pub fn record(&mut self, trial: ProofTrial, result: Option<Result<ProofSample, String>>) {
        let plan = &mut self.plans[trial.plan];
        plan.running[trial.side as usize] -= 1;
        match result {
            None => {}
            Some(Err(error)) => plan.failure = Some(format!("a trial failed to run: {error}")),
            Some(Ok(sample)) => {
                self.evidence
                    .add_trial(trial.plan, trial.side, BuildSample::of(&sample.record));
                plan.samples[trial.side as usize].push(sample);
            }
        }
    }

    /// Returns the candidate's trials under every plan.
    fn candidate_trials(&self) -> impl Iterator<Item = &TrialRecord> {
        self.plans
            .iter()
            .flat_map(|plan| plan.of(BuildSide::Candidate))
            .map(|one| &one.record)
    }

    fn result_of(&self, claim: &Claim) -> ClaimResult {
        if self
            .candidate_trials()
            .any(|one| reproduction(one, &claim.id).is_some())
        {
            return ClaimResult::Remains;
        }
        claim.result(&self.plans[claim.plan])
    }

    /// Returns what the reproducers say about a finding. It is gone only if it is gone under each.
    pub fn result(&self, id: &str) -> Option<ClaimResult> {
        let own = self.claims.iter().filter(|one| one.id == id);
        own.map(|one| self.result_of(one)).max()
    }

    /// Returns whether each reproducer of a finding has had a trial that left nothing unchecked.
    pub fn is_conclusive(&self, id: &str) -> bool {
        let mut own = self.claims.iter().filter(|one| one.id == id);
        own.all(|one| self.evidence.plans()[one.plan].samples.conclusive() > 0)
    }

    /// Returns the digests of the candidate's binaries and images.
    pub fn candidate_digests(&self) -> impl Iterator<Item = &str> {
        self.candidate_trials().flat_map(TrialRecord::digests)
    }
}

#[cfg(test)]
mod tests;

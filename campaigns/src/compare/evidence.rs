//! The trials of all plans, and what they prove about each symptom.
//!
//! Symptoms are matched by invariant, anomaly, protocol and circumstances, not by ID. They share one error budget, so
//! old bugs rarely block an equal build.

use std::collections::BTreeSet;

use keyquake_findings::ViolationGroup;

use super::rules::{Pooled, SymptomCase};
use super::samples::{BuildSample, BuildSide, PlanSamples, SampleOrigin, USUAL_LEAD};
use super::symptom::{ComparisonResult, SymptomComparison, comparisons};

/// The budget for false regressions in one gate. It is divided among the plans and then among each plan's symptoms, so
/// that a shard and the merge of all shards use the same threshold.
const ERROR_BUDGET: f64 = 0.02;
/// A gate with fewer plans is as strict as one with this many. It has time for the extra trials.
const PLANS_MIN: usize = 10;

pub struct BuildEvidence {
    plans: Vec<PlanEvidence>,
    has_previous: bool,
    /// The number of plans in all shards.
    total_plans: usize,
    on_previous: OldSymptoms,
}

#[derive(Default)]
struct OldSymptoms {
    /// The distinct violations of the previous release under any plan.
    violations: Vec<ViolationGroup>,
    /// The IDs of the invariants that they violate.
    invariants: BTreeSet<String>,
}

impl OldSymptoms {
    fn add(&mut self, sample: &BuildSample) {
        for (found, violation) in sample.violations() {
            if !self.covers(violation) {
                self.violations.push(violation.clone());
                self.invariants.insert(found.invariant.clone());
            }
        }
    }

    fn covers(&self, violation: &ViolationGroup) -> bool {
        self.violations.iter().any(|one| one.covers(violation))
    }
}

pub struct PlanEvidence {
    pub samples: PlanSamples,
    /// Empty if there is no previous release.
    pub comparisons: Vec<SymptomComparison>,
}

impl BuildEvidence {
    pub fn new(plans: Vec<PlanSamples>, has_previous: bool, total_plans: usize) -> BuildEvidence {
        let mut evidence = BuildEvidence {
            plans: Vec::new(),
            has_previous,
            total_plans,
            on_previous: OldSymptoms::default(),
        };
        for samples in plans {
            evidence.push(samples);
        }
        evidence.decide(|_, _| true);
        evidence
    }

    pub fn plans(&self) -> &[PlanEvidence] {
        &self.plans
    }

    pub fn has_previous(&self) -> bool {
        self.has_previous
    }

    pub fn comparisons(&self) -> impl Iterator<Item = &SymptomComparison> {
        self.plans.iter().flat_map(|plan| &plan.comparisons)
    }

    pub fn regressions(&self) -> impl Iterator<Item = &SymptomComparison> {
        self.comparisons()
            .filter(|one| one.result == ComparisonResult::Regression)
    }

    /// Records symptoms that the store had before, under other plans.
    pub fn add_old_symptoms(&mut self, sample: &BuildSample) {
        self.on_previous.add(sample);
        self.decide(|_, _| true);
    }

    /// Adds a plan, and returns its position.
    pub fn add_plan(&mut self, samples: PlanSamples) -> usize {
        self.push(samples);
        self.decide(|_, _| true);
        self.plans.len() - 1
    }

    pub fn add_trial(&mut self, position: usize, side: BuildSide, sample: BuildSample) {
        let known = self.on_previous.violations.len();
        self.plans[position].samples.push(side, sample);
        self.count(position);
        self.decide(|evidence, one| {
            let mut changed = evidence.plans[position].comparisons.iter();
            evidence.on_previous.violations.len() > known
                || one.violation.is_none()
                || changed.any(|other| other.has_symptom_of(one))
        });
    }

    fn push(&mut self, samples: PlanSamples) {
        let comparisons = Vec::new();
        self.plans.push(PlanEvidence {
            samples,
            comparisons,
        });
        self.count(self.plans.len() - 1);
    }

    /// Counts the symptoms of one plan.
    fn count(&mut self, position: usize) {
        if !self.has_previous {
            return;
        }
        let plan = &mut self.plans[position];
        plan.comparisons = comparisons(&plan.samples);
        let own = plan
            .samples
            .previous
            .iter()
            .filter(|one| one.origin != SampleOrigin::Inherited);
        own.for_each(|sample| self.on_previous.add(sample));
    }

    fn decide(&mut self, is_outdated: impl Fn(&Self, &SymptomComparison) -> bool) {
        for at in 0..self.plans.len() {
            let symptoms = self.plans[at].comparisons.len();
            let threshold = (self.total_plans.max(PLANS_MIN) * symptoms) as f64 / ERROR_BUDGET;
            for symptom in 0..symptoms {
                if !is_outdated(self, &self.plans[at].comparisons[symptom]) {
                    continue;
                }
                let pooled = self.pooled(&self.plans[at].comparisons[symptom]);
                let PlanEvidence {
                    samples: plan,
                    comparisons,
                } = &mut self.plans[at];
                let one = &mut comparisons[symptom];
                if let Some(violation) = &one.violation {
                    one.is_old = self.on_previous.covers(violation);
                }
                (one.result, one.next) = SymptomCase {
                    one,
                    plan,
                    pooled,
                    threshold,
                }
                .decide();
            }
        }
    }

    fn pooled(&self, one: &SymptomComparison) -> Pooled {
        let mut pooled = Pooled::default();
        for other in self.comparisons().filter(|other| other.has_symptom_of(one)) {
            pooled.pairs.pool(other.pairs);
            pooled.is_deterministic |= one.violation.is_some()
                && other.previous.is_always()
                && other.previous.trials >= USUAL_LEAD;
        }
        let blank = |side| {
            self.plans
                .iter()
                .flat_map(|plan| plan.samples.of(side))
                .filter(|one| one.is_blank())
                .count()
        };
        pooled.has_new_blank_trials = one.violation.is_none()
            && blank(BuildSide::Candidate) > 1
            && blank(BuildSide::Previous) == 0;
        pooled.may_be_old = one
            .invariant
            .as_ref()
            .is_none_or(|id| self.on_previous.invariants.contains(id));
        pooled
    }
}

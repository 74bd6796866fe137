//! All trial results of a gate, and what they prove about each symptom.
//!
//! A comparison blocks the release until the trials speak against a large regression. It stays open beyond that point,
//! and gets more trials while there is time. Blocking on every open comparison would reject most builds of a store
//! that has many intermittent bugs. [New harm](SymptomComparison::is_new_harm) is the exception, and always blocks.
//!
//! - Findings are matched by invariant, anomaly, protocol and circumstances, not by ID.
//! - A sequential likelihood-ratio test on the pairs of trials confirms a regression, under one plan or pooled over
//!   all. The findings share one error budget, so old bugs rarely block an equal build. A new deterministic bug takes
//!   about seven trials per build. An old one takes one trial of the previous release, or three if the plan is not
//!   built in, has a race, or `rounds` is set.
//! - Damage is the number of affected keys, writes or disk locations, or the duration of an outage. The candidate is
//!   worse if its median is at least three times as high, and a rank test confirms the difference.
//! - A new finding that host load can cause is undecided until its plan has run alone.
//! - After a regression, the gate runs each remaining plan once, and confirms only other frequent new findings.

use keyquake_findings::ViolationGroup;

use super::comparison::{ComparisonResult, SymptomComparison, comparisons};
use super::odds::PairEvidence;
use super::samples::{BuildSample, BuildSide, PlanRole, PlanSamples};

/// The budget for false regressions in one gate. It is divided among the plans and then among each plan's symptoms, so
/// that a shard and the merge of all shards use the same threshold.
const ERROR_BUDGET: f64 = 0.02;
/// A gate with fewer plans is as strict as one with this many. It has time for the extra trials.
const PLANS_MIN: usize = 10;
/// Above this suspicion, a comparison blocks the release.
pub const SUSPECT: f64 = 8.0;
/// The same limit for a symptom that the candidate has shown in every trial. Three equal pairs get below it.
const SUSPECT_IF_ALWAYS: f64 = 0.15;
/// Below this suspicion, a comparison is closed.
const CLEARED: f64 = 0.05;
/// A violation that the previous release has never shown blocks the release until both builds have run this many trials
/// for each occurrence.
const TRIALS_FOR_RARE: usize = 4;
/// A symptom that the previous release has shown in all of this many trials cannot have become much more frequent.
const TRIALS_FOR_ALWAYS: usize = 3;

pub struct GateEvidence {
    plans: Vec<PlanEvidence>,
    has_previous: bool,
    /// The number of plans in all shards.
    total_plans: usize,
    /// The distinct violations of the previous release under any plan.
    on_previous: Vec<ViolationGroup>,
}

pub struct PlanEvidence {
    pub samples: PlanSamples,
    /// Empty if there is no previous release.
    pub comparisons: Vec<SymptomComparison>,
}

/// What all plans together show about a symptom.
#[derive(Clone, Copy, Default)]
struct Pooled {
    pairs: PairEvidence,
    is_on_previous: bool,
    /// Whether the previous release has been shown to always have the violation under some plan.
    is_deterministic: bool,
    /// Whether the candidate has repeatedly failed to start without a known reason, and the previous release never.
    has_new_blank_trials: bool,
}

impl GateEvidence {
    pub fn new(has_previous: bool, total_plans: usize) -> GateEvidence {
        GateEvidence {
            plans: Vec::new(),
            has_previous,
            total_plans,
            on_previous: Vec::new(),
        }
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

    /// Adds a plan, and returns its position.
    pub fn add_plan(&mut self, samples: PlanSamples) -> usize {
        let (position, comparisons) = (self.plans.len(), Vec::new());
        self.plans.push(PlanEvidence {
            samples,
            comparisons,
        });
        self.update(position);
        position
    }

    pub fn add_trial(&mut self, position: usize, side: BuildSide, sample: BuildSample) {
        let samples = &mut self.plans[position].samples;
        match side {
            BuildSide::Candidate => samples.candidate.push(sample),
            BuildSide::Previous => samples.previous.push(sample),
        }
        self.update(position);
    }

    pub fn set_role(&mut self, position: usize, role: PlanRole) {
        if std::mem::replace(&mut self.plans[position].samples.role, role) != role {
            self.update(position);
        }
    }

    /// Recounts the symptoms of one plan, and decides all comparisons of those symptoms again.
    fn update(&mut self, position: usize) {
        if !self.has_previous {
            return;
        }
        let plan = &mut self.plans[position];
        plan.comparisons = comparisons(&plan.samples);
        let known = self.on_previous.len();
        for (_, violation) in plan
            .samples
            .previous
            .iter()
            .flat_map(BuildSample::violations)
        {
            if !self.on_previous.iter().any(|one| one.covers(violation)) {
                self.on_previous.push(violation.clone());
            }
        }
        for at in 0..self.plans.len() {
            let symptoms = self.plans[at].comparisons.len();
            let threshold = (self.total_plans.max(PLANS_MIN) * symptoms) as f64 / ERROR_BUDGET;
            for symptom in 0..symptoms {
                let one = &self.plans[at].comparisons[symptom];
                let mut changed = self.plans[position].comparisons.iter();
                if self.on_previous.len() == known
                    && one.violation.is_some()
                    && !changed.any(|other| other.has_symptom_of(one))
                {
                    continue;
                }
                let pooled = self.pooled(one);
                let PlanEvidence {
                    samples,
                    comparisons,
                } = &mut self.plans[at];
                let one = &mut comparisons[symptom];
                decide(one, samples, pooled, threshold);
                // One trial of the previous release shows whether the waiver is needed at all.
                if one.waiver.is_some() && one.result >= ComparisonResult::Undecided {
                    (one.result, one.is_open) =
                        (ComparisonResult::Waived, samples.previous.is_empty());
                }
            }
        }
    }

    fn pooled(&self, one: &SymptomComparison) -> Pooled {
        let mut pooled = Pooled::default();
        for other in self.comparisons().filter(|other| other.has_symptom_of(one)) {
            pooled.pairs.pool(other.pairs);
            pooled.is_deterministic |= one.violation.is_some()
                && other.previous.is_always()
                && other.previous.trials >= TRIALS_FOR_ALWAYS;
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
        pooled.is_on_previous = match &one.violation {
            Some(violation) => self.on_previous.iter().any(|old| old.covers(violation)),
            None => one.previous.shown > 0,
        };
        pooled
    }
}

/// Sets the result of a comparison. A regression needs odds of at least `threshold`.
fn decide(one: &mut SymptomComparison, plan: &PlanSamples, pooled: Pooled, threshold: f64) {
    let own = one.pairs.ratio();
    let is_worse = own >= threshold
        || own > 1.0 && pooled.pairs.ratio() >= threshold
        || one.wider.is_some_and(|odds| odds >= threshold);
    let is_single_stop = one.violation.is_none() && one.candidate.shown == 1;
    one.needs_isolation =
        one.may_be_load && (is_worse || !pooled.is_on_previous && !is_single_stop);
    if is_worse && !one.needs_isolation {
        (one.result, one.is_open) = (ComparisonResult::Regression, false);
        return;
    }
    let (candidate, previous) = (one.candidate, one.previous);
    let is_new = one.violation.is_some() && !pooled.is_on_previous;
    // An old bug needs no confirmation, unless the candidate looks worse or a race could hide that it is.
    let is_no_worse = previous.shown > 0
        && candidate.shown * previous.trials <= previous.shown * candidate.trials;
    let is_settled = is_single_stop
        || is_no_worse && plan.is_repeatable
        || previous.is_always()
            && (pooled.is_deterministic || previous.trials >= TRIALS_FOR_ALWAYS);
    let is_unrefuted = !is_settled
        && (previous.trials == 0
            || one.suspicion > SUSPECT
            || candidate.is_always()
                && (candidate.trials < 2 || one.suspicion > SUSPECT_IF_ALWAYS));
    // The extents of an infrequent violation would take too long to compare.
    let seems_wider = one.wider.is_some() && 2 * candidate.shown > candidate.trials;
    let is_unexplained = is_new && one.depth() < TRIALS_FOR_RARE * candidate.shown;
    let needs_pairs = is_unrefuted && !previous.is_always()
        || seems_wider
        || is_unexplained
        || one.needs_isolation;
    let blocks = needs_pairs || is_unrefuted || one.is_new_harm() || pooled.has_new_blank_trials;
    one.awaits_previous = blocks && !needs_pairs;
    one.is_open = blocks || !is_settled && one.suspicion > CLEARED;
    one.result = if blocks || one.is_open && one.failure.is_some() {
        ComparisonResult::Undecided
    } else if pooled.is_on_previous {
        ComparisonResult::PreExisting
    } else {
        ComparisonResult::Rare
    };
}

#[cfg(test)]
mod tests;

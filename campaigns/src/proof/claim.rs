//! The claim that a build lacks a finding under one reproducer.
//!
//! The previous build must show the finding on this host. The candidate must then miss it so often that even a fraction
//! of that rate is ruled out, because a wrong fix often only makes a race rarer.

use keyquake_plan::{Frequency, Plan};

use super::preconditions::{Preconditions, ProofSample};
use crate::compare::samples::BuildSide::{self, Candidate, Previous};
use crate::findings::class::reproduction;
use crate::repeat::rate::{ERROR, enough};

/// The fraction of the previous build's rate that must be ruled out.
const RARER: f64 = 0.2;
/// The number of reproductions that give that rate and the preconditions.
const SHOWN_MIN: usize = 3;
/// A finding that needs more trials for them is too rare for a proof, which would take over 100 more.
const PREVIOUS_MAX: usize = 20;
/// The candidate is given up once this many of its trials prove nothing, beyond two for each clean one.
const BLIND_MAX: usize = 6;

/// The variants are ordered from best to worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClaimResult {
    Gone,
    /// More trials may decide.
    Open,
    /// With the reason why more trials would not decide.
    Undecidable(String),
    Remains,
}

impl ClaimResult {
    pub(super) fn is_alive(&self) -> bool {
        *self <= ClaimResult::Open
    }
}

/// A plan of a proof. The arrays are indexed by [`BuildSide`].
pub(super) struct ProofPlan {
    pub plan: Plan,
    pub samples: [Vec<ProofSample>; 2],
    pub running: [usize; 2],
    /// Why the plan cannot run.
    pub failure: Option<String>,
}

impl ProofPlan {
    pub fn new(plan: Plan) -> ProofPlan {
        ProofPlan {
            plan,
            samples: Default::default(),
            running: [0, 0],
            failure: None,
        }
    }

    pub fn of(&self, side: BuildSide) -> &[ProofSample] {
        &self.samples[side as usize]
    }

    fn started(&self, side: BuildSide) -> usize {
        self.of(side).len() + self.running[side as usize]
    }
}

pub(super) struct Claim {
    pub id: String,
    /// The position of the reproducer.
    pub plan: usize,
    /// How often it has shown the finding in the past.
    pub frequency: Option<Frequency>,
    pub clean_min: usize,
    /// The positions of the related plans, once they have been chosen.
    pub related: Option<Vec<usize>>,
}

/// The trials of one build under a reproducer.
#[derive(Default)]
pub(super) struct ClaimCounts {
    pub shown: usize,
    /// The trials that met the preconditions, and did not show the finding.
    pub clean: usize,
    /// Why each of the others proves nothing.
    pub blind: Vec<String>,
}

impl Claim {
    pub fn reproductions<'a>(&self, plan: &'a ProofPlan) -> Vec<&'a ProofSample> {
        let all = plan.of(Previous).iter();
        all.filter(|one| reproduction(&one.record, &self.id).is_some())
            .collect()
    }

    pub fn counts(&self, plan: &ProofPlan, side: BuildSide) -> ClaimCounts {
        let preconditions = Preconditions::of(&self.id, &self.reproductions(plan));
        let mut counts = ClaimCounts::default();
        for sample in plan.of(side) {
            if reproduction(&sample.record, &self.id).is_some() {
                counts.shown += 1;
            } else if sample.record.find_same(&self.id).is_some() {
                counts
                    .blind
                    .push("an outage occurred while the host was overloaded".to_owned());
            } else {
                match preconditions.unmet(sample) {
                    Some(reason) => counts.blind.push(reason),
                    None => counts.clean += 1,
                }
            }
        }
        counts
    }

    /// Returns the number of clean trials that rule out this fraction of the previous build's rate.
    fn clean_needed(&self, plan: &ProofPlan, fraction: f64) -> usize {
        let ClaimCounts { shown, clean, .. } = self.counts(plan, Previous);
        let rate = shown.max(1) as f64 / (shown.max(1) + clean) as f64;
        ERROR.log(1.0 - fraction * rate).ceil() as usize
    }

    fn required(&self, plan: &ProofPlan) -> usize {
        self.clean_needed(plan, RARER).max(self.clean_min)
    }

    /// Returns whether the candidate has at most half of the old rate. The related plans are then worth their time.
    pub fn seems_gone(&self, plan: &ProofPlan) -> bool {
        let new = self.counts(plan, Candidate);
        self.counts(plan, Previous).shown >= SHOWN_MIN
            && new.shown == 0
            && new.clean >= self.clean_needed(plan, 0.5)
    }

    /// Returns whether the candidate has been given up without a single trial that counts.
    pub fn is_blocked(&self, plan: &ProofPlan) -> bool {
        let new = self.counts(plan, Candidate);
        new.shown + new.clean == 0 && new.blind.len() >= BLIND_MAX
    }

    /// Returns the positions of the plans whose other symptoms are compared.
    pub fn compared_plans(&self) -> impl Iterator<Item = usize> {
        (self.related.iter()).flat_map(|related| related.iter().copied().chain([self.plan]))
    }

    pub fn result(&self, plan: &ProofPlan) -> ClaimResult {
        let [new, old] = BuildSide::BOTH.map(|side| self.counts(plan, side));
        let finished = plan.of(Previous).len();
        let hopeless = self
            .frequency
            .map_or(PREVIOUS_MAX, |known| enough(known) as usize + SHOWN_MIN);
        if old.shown >= SHOWN_MIN && new.clean >= self.required(plan) {
            ClaimResult::Gone
        } else if let Some(failure) = &plan.failure {
            ClaimResult::Undecidable(failure.clone())
        } else if old.shown < SHOWN_MIN
            && (finished >= PREVIOUS_MAX || old.shown == 0 && finished >= hopeless)
        {
            let why = old
                .blind
                .last()
                .map_or(String::new(), |reason| format!(" ({reason})"));
            ClaimResult::Undecidable(format!(
                "the previous build showed it in only {} of {finished} trials{why}",
                old.shown
            ))
        } else if let Some(reason) = new
            .blind
            .last()
            .filter(|_| new.blind.len() >= BLIND_MAX + 2 * new.clean)
        {
            ClaimResult::Undecidable(format!(
                "{} of {} trials could not have shown it: {reason}",
                new.blind.len(),
                plan.of(Candidate).len()
            ))
        } else {
            ClaimResult::Open
        }
    }

    /// Returns the build of the next trial. The candidate goes first, because one trial shows that most bugs remain.
    pub fn next_side(&self, plan: &ProofPlan, head_start: usize) -> Option<BuildSide> {
        let [new, old] = BuildSide::BOTH.map(|side| self.counts(plan, side));
        let [running_new, running_old] = plan.running;
        let finished = plan.of(Candidate).len() + plan.of(Previous).len();
        if running_new + running_old >= head_start + finished
            || self.result(plan) != ClaimResult::Open
        {
            return None;
        }
        // Further reproductions drop the preconditions that the first ones had in common by chance.
        let wants_old = old.shown + running_old < SHOWN_MIN + new.blind.len().min(SHOWN_MIN)
            && plan.started(Previous) < PREVIOUS_MAX;
        let is_ahead = plan.started(Candidate) > plan.started(Previous);
        let wants_new = new.clean + running_new < self.required(plan)
            && new.blind.len() + running_new < BLIND_MAX + 2 * new.clean
            && (old.shown > 0 || !is_ahead);
        match (wants_old, wants_new) {
            (true, true) if is_ahead => Some(Previous),
            (_, true) => Some(Candidate),
            (wants_old, false) => wants_old.then_some(Previous),
        }
    }
}

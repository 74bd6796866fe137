//! Finds the trials in which another bug struck first. They could not have shown a violation, so they are not clean.

use std::fmt;

use keyquake_findings::ViolationGroup;

use super::samples::{BuildSample, PlanSamples};

/// How far into its plan a trial must get to show a violation.
pub(super) struct ViolationStep<'a> {
    plan: &'a PlanSamples,
    /// The index of the plan entry.
    entry: u32,
    /// Whether the violation is the failure of that entry. Otherwise, it occurs before another bug strikes there.
    is_failure: bool,
}

/// The bug that struck first, by ID.
pub(super) enum Preemption<'a> {
    Earlier(&'a str),
    /// It strikes at the same step as the violation, and the candidate does not have it.
    SameStep(&'a str),
}

impl<'a> ViolationStep<'a> {
    pub fn of(plan: &'a PlanSamples, violation: &ViolationGroup) -> Self {
        let affected = plan
            .candidate
            .iter()
            .filter(|one| one.extent(violation) > 0);
        let own = affected.clone().flat_map(|sample| {
            let causes = sample.occurrences.iter().filter(|cause| {
                cause
                    .with_consequences()
                    .flat_map(|one| &one.violations)
                    .any(|one| one.covers(violation))
            });
            causes.filter_map(|cause| sample.disruptions.get(&cause.signature.id()))
        });
        let own = own.min();
        let any = affected
            .flat_map(|sample| sample.disruptions.values())
            .min();
        ViolationStep {
            plan,
            entry: own.or(any).copied().unwrap_or(u32::MAX),
            is_failure: own.is_some(),
        }
    }

    pub fn preemption<'b>(&self, sample: &'b BuildSample) -> Option<Preemption<'b>> {
        let is_gone = |id: &String| {
            !self
                .plan
                .candidate
                .iter()
                .any(|one| one.disruptions.contains_key(id))
        };
        let (last, entry) = sample.disruptions.iter().max_by_key(|(_, entry)| **entry)?;
        if *entry < self.entry && sample.is_stopped() {
            return Some(Preemption::Earlier(last));
        }
        let (id, _) = sample
            .disruptions
            .iter()
            .find(|(id, entry)| self.is_failure && **entry == self.entry && is_gone(id))?;
        Some(Preemption::SameStep(id))
    }
}

impl fmt::Display for Preemption<'_> {
    /// Explains why the previous release has not shown a violation.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Preemption::Earlier(id) => write!(
                f,
                "Newly reached: {id} stops the previous release at an earlier step, so this may be an old bug"
            ),
            Preemption::SameStep(id) => write!(
                f,
                "Changed: the previous release fails at the same step with {id}, so this may be the same bug with \
                 another message"
            ),
        }
    }
}

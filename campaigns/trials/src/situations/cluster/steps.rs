//! Finds the situations that the result of a single operator step shows.

use keyquake_invariants::Invariant;
use keyquake_nemesis::{FAULTS, FaultStep};
use keyquake_operator::{KeyStep, MEMBER, Outcome, SPLIT};
use keyquake_record::{FaultInterval, StepOutcome, SubjectKind};

use super::evidence::{Evidence, Recovery, is_rotation};

pub(super) fn refused_starts(evidence: &Evidence) -> usize {
    let is_guard = |one: &&StepOutcome| {
        let Some(observed @ Outcome::Refused(Some(_))) = &one.observed else {
            return false;
        };
        let mut expected = one.expected.iter().flatten();
        one.facts.subject.kind == SubjectKind::Start
            && one.event.invariant != Invariant::KmsStart.as_str()
            && expected.any(|allowed| *allowed != Outcome::Any && allowed.allows(observed))
    };
    evidence.timeline.outcomes.iter().filter(is_guard).count()
}

pub(super) fn rotations_without_kms(evidence: &Evidence) -> usize {
    evidence
        .key_changes()
        .filter(|(call, step, change)| {
            let response = evidence.timeline.response(step.position);
            let has_arrived = response.is_some_and(|one| one.observed != Some(Outcome::Failed));
            let affects_recipient =
                |fault: &FaultInterval| step.nodes.iter().any(|node| fault.nodes.contains(node));
            is_rotation(*call)
                && kms_faults_at(evidence, step.start_ns())
                    .any(|fault| change.is_confirmed || (has_arrived && affects_recipient(fault)))
        })
        .count()
}

fn kms_faults_at(evidence: &Evidence, time_ns: u64) -> impl Iterator<Item = &FaultInterval> {
    FAULTS
        .iter()
        .filter(|kind| kind.needs_kms)
        .flat_map(|kind| evidence.faults(kind))
        .filter(move |fault| {
            let period = fault.time_of(FaultStep::Effective).zip(fault.end_ns());
            fault.was_effective()
                && period.is_some_and(|(from_ns, until_ns)| (from_ns..until_ns).contains(&time_ns))
        })
}

pub(super) fn splits(evidence: &Evidence) -> usize {
    evidence
        .faults(&SPLIT)
        .filter(|step| step.was_effective())
        .count()
}

pub(super) fn joins(evidence: &Evidence) -> impl Iterator<Item = Recovery> {
    evidence
        .faults(&MEMBER)
        .filter(|step| {
            step.facts.membership.is_some() && evidence.acknowledged.has_write(0..step.start_ns())
        })
        .filter_map(|step| evidence.joiner(step))
        // In some stores, a learner does not serve until it is promoted.
        .filter(|start| start.was_ready || start.has_failed)
        .map(|start| evidence.recovery(start))
}

pub(super) fn key_steps(evidence: &Evidence, wanted: KeyStep) -> impl Iterator<Item = Recovery> {
    let steps = evidence.timeline.faults.values().filter(move |step| {
        evidence.key_steps.get(step.position as usize) == Some(&Some(wanted))
            && step.was_effective()
            && wanted.is_crash() != step.facts.crash_points.is_empty()
            && (wanted == KeyStep::CrashInFirstStart
                || evidence.acknowledged.has_write(0..step.start_ns()))
    });
    steps.map(|step| {
        let mut outcomes = evidence.timeline.outcomes.iter();
        match outcomes.any(|one| one.event.fault == step.position && one.is_violation()) {
            true => Recovery::Failed,
            false => Recovery::Served,
        }
    })
}

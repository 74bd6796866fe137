//! Determines whether a plan has tested the candidate.

use keyquake_findings::{FindingOccurrence, Severity};
use keyquake_trials::situations::SituationCount;

use crate::compare::samples::{BuildSample, BuildSide, PlanRole, PlanSamples};

/// How often a plan of the suite, or one that can be compared, is tried before the gate gives up on it.
const ATTEMPTS: usize = 6;
/// How many trials of each build must agree that a situation is out of the plan's reach.
const MISSES: usize = 3;

#[derive(Debug)]
pub enum PlanStatus<'a> {
    NotRun,
    /// A trial ran to its end, and checked every invariant. Such trials have reached all of the plan's situations.
    Tested,
    /// The conclusive trials have missed the situation with this ID.
    Unreached {
        situation: &'a str,
        /// The build that needs another trial.
        next: Option<BuildSide>,
        /// Whether the misses are repeatable, and not specific to the candidate.
        is_out_of_reach: bool,
    },
    /// This bug stops the plan. It is waived, or also stops the previous release if there is one.
    StoppedBy(&'a FindingOccurrence),
    /// Every trial left something unchecked, or one wrote an unknown format.
    Unproven {
        last: &'a BuildSample,
        has_attempts_left: bool,
    },
}

pub fn status(plan: &PlanSamples, has_previous: bool) -> PlanStatus<'_> {
    let Some(last) = plan.current().next_back() else {
        return PlanStatus::NotRun;
    };
    // Another attempt could pass only by not writing the format, and no old bug excuses it.
    if let Some(last) = plan.with_unknown_format() {
        return PlanStatus::Unproven {
            last,
            has_attempts_left: false,
        };
    }
    if plan.conclusive() > 0 {
        let missed = plan
            .situations
            .iter()
            .filter(|id| plan.tally(id) == SituationCount::default());
        let statuses = missed.map(|situation| unreached(plan, situation, has_previous));
        return statuses
            .min_by_key(|one| {
                matches!(
                    one,
                    PlanStatus::Unreached {
                        is_out_of_reach: true,
                        ..
                    }
                )
            })
            .unwrap_or(PlanStatus::Tested);
    }
    if let Some(bug) = stopping_bug(plan, has_previous) {
        return PlanStatus::StoppedBy(bug);
    }
    let mut attempts = plan.current().filter(|sample| !sample.is_restored);
    let has_attempts_left = match plan.role {
        PlanRole::Listed if has_previous => attempts.count() < ATTEMPTS,
        PlanRole::Suite => attempts.count() < ATTEMPTS,
        PlanRole::Listed => attempts.all(|sample| sample.was_concurrent),
        // An incomplete random trial is replaced instead.
        PlanRole::Random => !last.is_stopped() && !plan.has_run_alone(),
        PlanRole::Tolerated | PlanRole::Optional | PlanRole::Superseded => false,
    };
    PlanStatus::Unproven {
        last,
        has_attempts_left,
    }
}

fn unreached<'a>(plan: &PlanSamples, situation: &'a str, has_previous: bool) -> PlanStatus<'a> {
    let (reached, others): (Vec<_>, Vec<_>) = plan
        .previous
        .iter()
        .partition(|one| one.situations.contains_key(situation));
    // An inconclusive trial may have ended before it could reach the situation.
    let missed = others.iter().filter(|one| one.gap.is_none()).count();
    let needs_previous = has_previous && reached.len() + missed < MISSES;
    let is_known_miss = missed >= MISSES + 2 * reached.len();
    let next = if plan.current().filter(|one| !one.is_restored).count() < ATTEMPTS {
        (!is_known_miss).then_some(BuildSide::Candidate)
    } else {
        let attempts = plan.previous.iter().filter(|one| !one.is_restored).count();
        (needs_previous && attempts < ATTEMPTS).then_some(BuildSide::Previous)
    };
    PlanStatus::Unreached {
        situation,
        next,
        is_out_of_reach: next.is_none()
            && !needs_previous
            && (is_known_miss || plan.conclusive() >= MISSES)
            && reached.len() <= missed,
    }
}

/// Returns the earliest bug that accompanies an inconclusive result in most trials of each build.
fn stopping_bug(plan: &PlanSamples, needs_previous: bool) -> Option<&FindingOccurrence> {
    // A leak or a stale read does not keep a plan from running, so it can't excuse a failure with another cause.
    let can_stop = |bug: &FindingOccurrence| {
        bug.expected.is_some()
            || matches!(bug.severity, Severity::Availability | Severity::DataLoss)
    };
    // A retry is pointless if the previous release has never completed the plan.
    let least = if plan.is_hopeless() { 1 } else { 2 };
    let all = plan.current().flat_map(BuildSample::violations);
    let stopping = all.filter(|(bug, violation)| {
        let stops = |samples: &[BuildSample], least: usize| {
            let stopped = samples
                .iter()
                .filter(|one| one.gap.is_some() && one.extent(violation) > 0);
            stopped.count() >= (samples.len() / 2 + 1).max(least)
        };
        can_stop(bug)
            && stops(&plan.candidate, least)
            && (!needs_previous || plan.waiver(bug).is_some() || stops(&plan.previous, 2))
    });
    stopping
        .map(|(bug, _)| bug)
        .min_by_key(|bug| bug.time_ns.unwrap_or(u64::MAX))
}

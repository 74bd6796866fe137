//! Computes what the log of a gate proves. The queue chooses the next trial from this value, and the report prints it.

use keyquake_findings::FindingOccurrence;
use keyquake_trials::{TrialRecord, clock};

use super::log::GateTrial;
use super::session::{ChosenPlan, GateWork};
use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSide, PlanRole, PlanSamples, has_harm};
use crate::findings::known::KnownFindings;

/// Returns the evidence for each of `work.plans` in order, followed by that for the other plans and forms in the log.
pub fn assess(work: &GateWork, known: &KnownFindings) -> BuildEvidence {
    let outline = &work.outline;
    let waivers = outline.waivers(known);
    let without_trials =
        |name: &str, digest: &str, chosen: Option<&ChosenPlan>, is_superseded: bool| PlanSamples {
            name: name.to_owned(),
            plan: digest.to_owned(),
            role: if is_superseded {
                PlanRole::Superseded
            } else {
                outline.role(name)
            },
            is_repeatable: chosen.is_some_and(|one| one.is_repeatable),
            situations: chosen.map(|one| one.situations.clone()).unwrap_or_default(),
            waivers: waivers.clone(),
            ..PlanSamples::default()
        };
    let mut plans = Vec::from_iter(
        work.plans
            .iter()
            .map(|one| without_trials(&one.name, &one.plan, Some(one), false)),
    );
    for one in work.trials() {
        let known = plans
            .iter()
            .position(|plan| plan.name == one.name && plan.plan == one.plan);
        let position = known.unwrap_or_else(|| {
            // The record also has plans that are not part of this work.
            let is_superseded =
                work.is_superseded(&one.name, &one.plan) || one.origin.is_recorded();
            plans.push(without_trials(
                &one.name,
                &one.plan,
                work.chosen(&one.name),
                is_superseded,
            ));
            plans.len() - 1
        });
        plans[position].push(one.side, one.sample());
    }
    BuildEvidence::new(
        plans,
        outline.has_previous(),
        outline.plans.len() + outline.random,
    )
}

/// Returns the trials of the candidate that the report lists. Without a previous release there are no comparisons to
/// remember the harm of earlier gates, so their trials are included.
pub fn reported_trials<'a>(work: &'a GateWork, known: &KnownFindings) -> Vec<&'a GateTrial> {
    let has_open_harm = |one: &GateTrial| open_findings(&one.trial, known).any(has_harm);
    let of_candidate = work
        .log
        .iter()
        .filter(|one| one.side == BuildSide::Candidate);
    of_candidate
        .filter(|one| !one.is_earlier || !work.outline.has_previous() && has_open_harm(one))
        .collect()
}

/// Returns the findings of a trial that are not accepted.
pub fn open_findings<'a>(
    trial: &'a TrialRecord,
    known: &KnownFindings,
) -> impl Iterator<Item = &'a FindingOccurrence> {
    let (all, today) = (&trial.occurrences, clock::local().date());
    all.iter()
        .filter(move |one| !known.accepts(one, all, today))
}

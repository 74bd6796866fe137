//! Computes what the log of a gate proves. The queue chooses the next trial from this value, and the report prints it.

use keyquake_trials::clock;

use super::log::GateTrial;
use super::session::{ChosenPlan, GateWork};
use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSide, PlanRole, PlanSamples, has_harm};
use crate::findings::known::KnownFindings;

/// Returns the evidence for each of `work.plans` in order, followed by that for the other plans and forms in the log.
pub fn assess(work: &GateWork, known: &KnownFindings) -> BuildEvidence {
    let outline = &work.outline;
    let waivers = outline.waivers(known);
    let without_trials = |name: &str, digest: &str, chosen: Option<&ChosenPlan>| PlanSamples {
        name: name.to_owned(),
        plan: digest.to_owned(),
        role: if work.is_superseded(name, digest) {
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
            .map(|one| without_trials(&one.name, &one.plan, Some(one))),
    );
    for one in &work.log {
        let known = plans
            .iter()
            .position(|plan| plan.name == one.name && plan.plan == one.plan);
        let position = known.unwrap_or_else(|| {
            plans.push(without_trials(&one.name, &one.plan, work.chosen(&one.name)));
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
    let today = clock::local().date();
    let has_open_harm = |one: &GateTrial| {
        let all = &one.trial.occurrences;
        all.iter()
            .any(|found| has_harm(found) && !known.accepts(found, all, today))
    };
    let of_candidate = work
        .log
        .iter()
        .filter(|one| one.side == BuildSide::Candidate);
    of_candidate
        .filter(|one| !one.is_earlier || !work.outline.has_previous() && has_open_harm(one))
        .collect()
}

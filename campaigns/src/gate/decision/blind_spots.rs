//! Collects the blind spots of a gate.

use keyquake_results::counted;
use keyquake_trials::situations::SITUATIONS;

use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{PlanRole, PlanSamples};
use crate::findings::known::KnownFindings;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::log::RANDOM;
use crate::gate::report::{PlanLine, PlanResult};
use crate::gate::session::{GateWork, OF_PREVIOUS};
use crate::gate::status::{PlanStatus, status};

const ENTIRE_PLAN: &str = "The entire plan";

pub fn collect(
    work: &GateWork,
    evidence: &BuildEvidence,
    lines: &[PlanLine],
    known: &KnownFindings,
) -> Vec<BlindSpot> {
    let mut all = Vec::new();
    for line in lines.iter().filter(|line| line.name != RANDOM) {
        all.extend(
            work.chosen(&line.name)
                .into_iter()
                .flat_map(|form| form.blind_spots.clone()),
        );
        if line.result == PlanResult::Tolerated || work.outline.omitted.contains(&line.name) {
            all.extend(
                line.reason
                    .iter()
                    .map(|reason| BlindSpot::new(&line.name, ENTIRE_PLAN, reason)),
            );
        }
        let plans = evidence.plans().iter().map(|plan| &plan.samples);
        for plan in plans.filter(|plan| plan.name == line.name && plan.role != PlanRole::Superseded)
        {
            let owner = if evidence.has_previous() {
                "both builds have"
            } else {
                "the candidate has"
            };
            if let PlanStatus::StoppedBy(bug) = status(plan, evidence.has_previous()) {
                let owner = if plan.waiver(bug).is_some() {
                    "the candidate has"
                } else {
                    owner
                };
                all.push(BlindSpot::of_finding(&plan.name, ENTIRE_PLAN, owner, bug));
            } else if plan.conclusive() > 0 {
                all.extend(unreached(plan));
                let recorded = Vec::from_iter(
                    plan.previous
                        .iter()
                        .filter(|one| one.origin.is_recorded())
                        .cloned(),
                );
                all.extend(if recorded.is_empty() {
                    let old = plan.with_old_findings((!evidence.has_previous()).then_some(known));
                    BlindSpot::of_frequent(&plan.name, &old, owner)
                } else {
                    BlindSpot::of_frequent(&plan.name, &recorded, OF_PREVIOUS)
                });
            }
        }
    }
    all.extend(work.outline.blind_spots.clone());
    for one in &mut all {
        one.is_encryption |= work
            .chosen(&one.plan)
            .is_some_and(|plan| plan.is_about_encryption);
    }
    merged(all)
}

fn unreached(plan: &PlanSamples) -> impl Iterator<Item = BlindSpot> {
    let required = SITUATIONS
        .iter()
        .filter(|one| plan.situations.contains(&one.id));
    required
        .filter(|one| plan.tally(&one.id).reached == 0)
        .map(|one| {
            let reason = if plan.tally(&one.id).unrecovered > 0 {
                "the node never recovered".to_owned()
            } else {
                format!(
                    "it did not happen in {}",
                    counted(plan.conclusive(), "trial")
                )
            };
            BlindSpot::new(&plan.name, &one.title, &reason)
        })
}

/// Combines the blind spots that differ only in their workloads.
fn merged(all: Vec<BlindSpot>) -> Vec<BlindSpot> {
    let mut merged: Vec<BlindSpot> = Vec::new();
    for one in all {
        let is_same = |other: &&mut BlindSpot| {
            (&other.plan, &other.what, &other.reason) == (&one.plan, &one.what, &one.reason)
                && other.workloads.is_empty() == one.workloads.is_empty()
        };
        match merged.iter_mut().find(is_same) {
            Some(other) => {
                other.workloads.extend(one.workloads);
                other.workloads.sort();
                other.workloads.dedup();
            }
            None => merged.push(one),
        }
    }
    merged
}

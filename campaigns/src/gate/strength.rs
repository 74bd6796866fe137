//! Chooses the strongest form of a plan that old bugs allow.
//!
//! The [record](super::record) of the previous release decides the form in advance. Without one, the candidate starts
//! with the strongest form, and continues with a weaker one if it shows an old bug there. In neither case can a
//! regression or an earlier gate reduce what the candidate runs.
//!
//! - A violation is an obstacle if most trials show it, and it either disrupts the plan or violates an invariant that
//!   the plan requires. The remaining bugs are compared instead.
//! - A violation in one workload weakens only that workload, if the plan has such a step.
//! - A workload that most trials stall is removed first. It prolongs each trial, and often overloads the host, which
//!   leaves the trial inconclusive instead of violated.
//! - If even the weakest form always shows a violation, the steps that were taken for it are undone.

use std::collections::BTreeSet;

use keyquake_findings::{FindingOccurrence, ViolationGroup};
use keyquake_plan::Plan;

use super::suite::{FINAL_RESTART, PlanForm, PlanForms, Weakening, WeakerStep};
use crate::compare::samples::BuildSample;

/// An old violation that is frequent enough to hide a new one.
#[derive(Clone, Debug)]
pub struct Obstacle {
    /// The finding that causes it.
    pub finding: FindingOccurrence,
    violation: ViolationGroup,
    /// The first plan entry that it has disrupted.
    entry: Option<u32>,
    /// Whether all trials have shown it.
    is_constant: bool,
    /// Whether it hides only a check of the encryption, which would not run at all without encryption.
    hides_only_audit: bool,
}

#[derive(Clone, Debug, Default)]
pub struct FormChoice {
    pub form: PlanForm,
    pub causes: Vec<(Weakening, Obstacle)>,
    /// The removals of stalled workloads.
    pub stalls: Vec<Weakening>,
}

/// Weakens a plan until its trials have no obstacle, or it has no trials yet. `trials_of` returns only old findings.
/// The trials that show an obstacle outnumber the others by `lead`.
pub fn choose(
    forms: &PlanForms,
    lead: usize,
    trials_of: impl Fn(&PlanForm) -> Vec<BuildSample>,
) -> anyhow::Result<FormChoice> {
    choose_from(FormChoice::default(), forms, lead, trials_of)
}

/// Like [`choose`], but starts at a form that is already weakened.
pub fn choose_from(
    FormChoice {
        mut causes,
        mut stalls,
        ..
    }: FormChoice,
    forms: &PlanForms,
    lead: usize,
    trials_of: impl Fn(&PlanForm) -> Vec<BuildSample>,
) -> anyhow::Result<FormChoice> {
    let mut unavoidable = BTreeSet::new();
    loop {
        let steps = causes.iter().map(|(weakening, _)| weakening).chain(&stalls);
        let form = PlanForm::from_iter(steps.cloned());
        let plan = forms.plan(&form)?;
        let mut trials = trials_of(&form);
        let removals = removals(forms, &form, &trials, lead);
        if !removals.is_empty() {
            stalls.extend(removals);
            continue;
        }
        trials.retain(|one| one.gap.is_none() || !one.occurrences.is_empty());
        let (mut remedies, known) = (Vec::new(), unavoidable.len());
        for obstacle in obstacles(&trials, &plan, lead) {
            let kind = &obstacle.violation.kind;
            if unavoidable.contains(kind) {
                continue;
            }
            match remedy(forms, &form, &plan, &obstacle) {
                Some(remedy) => remedies.push((remedy, obstacle)),
                None if obstacle.is_constant => drop(unavoidable.insert(kind.clone())),
                None => {}
            }
        }
        if unavoidable.len() > known {
            // The steps did not help, so they would only test less.
            causes.retain(|(_, obstacle)| !unavoidable.contains(&obstacle.violation.kind));
            continue;
        }
        // A bug of the whole cluster may explain those of single workloads, so address it alone.
        if let Some(general) = remedies
            .iter()
            .position(|(remedy, _)| remedy.workload.is_none())
        {
            remedies = vec![remedies.swap_remove(general)];
        }
        let mut weaker = form.clone();
        for (remedy, obstacle) in remedies {
            // Together, the remedies could remove every workload.
            if forms.plan(&with(&weaker, &remedy)).is_ok() && weaker.insert(remedy.clone()) {
                causes.push((remedy, obstacle));
            }
        }
        if weaker == form {
            return Ok(FormChoice {
                form,
                causes,
                stalls,
            });
        }
    }
}

fn with(form: &PlanForm, weakening: &Weakening) -> PlanForm {
    form.iter().chain([weakening]).cloned().collect()
}

/// Returns the steps that remove the stalled workloads, unless the plan needs them.
fn removals(
    forms: &PlanForms,
    form: &PlanForm,
    trials: &[BuildSample],
    lead: usize,
) -> Vec<Weakening> {
    let step = forms.steps().iter().find(|step| step.removes_workload);
    let stalled = || trials.iter().flat_map(|one| &one.stalled);
    let usual = stalled()
        .filter(|one| 2 * stalled().filter(|other| other == one).count() >= trials.len() + lead);
    let all = PlanForm::from_iter(usual.filter_map(|workload| {
        Some(Weakening {
            step: step?.name.clone(),
            workload: Some(workload.clone()),
        })
    }));
    let is_valid = !all.is_empty() && forms.plan(&(form | &all)).is_ok();
    Vec::from_iter(all.difference(form).filter(|_| is_valid).cloned())
}

fn obstacles(trials: &[BuildSample], plan: &Plan, lead: usize) -> Vec<Obstacle> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for cause in trials.iter().flat_map(|one| &one.occurrences) {
        for found in cause.with_consequences() {
            for violation in found
                .violations
                .iter()
                .filter(|one| seen.insert((&one.kind, &one.workload)))
            {
                let affected = Vec::from_iter(trials.iter().filter(|one| {
                    one.violations()
                        .any(|(_, other)| other.kind == violation.kind)
                }));
                let gaps = affected.iter().filter(|one| one.gap.is_some()).count();
                let matters = 2 * gaps > affected.len()
                    || violation.is_fatal
                    || plan.require.contains(&found.invariant);
                // Outages of different workloads have the same kind, and take turns on a busy store.
                let is_own = |(_, other): (_, &ViolationGroup)| {
                    (&other.kind, &other.workload) == (&violation.kind, &violation.workload)
                };
                let own = affected
                    .iter()
                    .filter(|one| one.violations().any(is_own))
                    .count();
                if matters && 3 * own >= affected.len() && 2 * affected.len() >= trials.len() + lead
                {
                    let id = cause.signature.id();
                    all.push(Obstacle {
                        finding: cause.clone(),
                        violation: violation.clone(),
                        entry: affected
                            .iter()
                            .filter_map(|one| one.disruptions.get(&id).copied())
                            .min(),
                        is_constant: affected.len() == trials.len(),
                        hides_only_audit: found.invariant.starts_with("ENC-") && gaps == 0,
                    });
                }
            }
        }
    }
    all
}

/// Returns the first step that changes the plan. Steps with the obstacle's own scope take precedence.
fn remedy(
    forms: &PlanForms,
    form: &PlanForm,
    plan: &Plan,
    obstacle: &Obstacle,
) -> Option<Weakening> {
    let workload = &obstacle.violation.workload;
    let is_in_ending = obstacle
        .entry
        .map(|entry| forms.is_final_entry(form, entry));
    let is_late = obstacle.finding.time_ns >= Some(plan.time.as_nanos() as u64);
    let is_useful = |step: &&WeakerStep| {
        if step.name == FINAL_RESTART {
            is_in_ending.unwrap_or(obstacle.violation.is_fatal && is_late)
        } else {
            is_in_ending != Some(true) && !(obstacle.hides_only_audit && step.lowers_encryption())
        }
    };
    let mut steps = Vec::from_iter(forms.steps().iter().filter(is_useful));
    steps.sort_by_key(|step| {
        (
            step.name == FINAL_RESTART,
            step.is_per_workload() != workload.is_some(),
        )
    });
    steps
        .into_iter()
        .map(|step| Weakening {
            step: step.name.clone(),
            workload: workload.clone().filter(|_| step.is_per_workload()),
        })
        .find(|weakening| {
            forms
                .plan(&with(form, weakening))
                .is_ok_and(|weaker| weaker != *plan)
        })
}

#[cfg(test)]
pub(super) mod tests;

//! Chooses the strongest form of a plan that old bugs allow.
//!
//! The choice is a function of the previous release's trials. Caching those trials therefore caches the choice, and a
//! release that fixes a bug gets a new one. The candidate's findings don't count, or a regression could weaken the plan
//! that would show it.
//!
//! - A form passes after one clean trial, or two if it has a race. It fails if half of its completed trials, up to the
//!   eighth, show the same violation. The remaining bugs are compared instead.
//! - A violation in one workload weakens only that workload, if the plan has such a step.
//! - A violation must occur twice if host load could explain it, or if it would remove a workload and is not harm.
//! - If even the weakest form always shows a violation, the steps that were taken for it are undone.

use std::collections::BTreeSet;

use keyquake_findings::{FindingOccurrence, ViolationGroup};
use keyquake_plan::Plan;

use super::suite::{PlanForm, PlanForms, Weakening, WeakerStep};
use crate::compare::samples::{BuildSample, is_harm};

/// The number of trials that show whether a result is repeatable.
const CONFIRMING_TRIALS: usize = 2;
/// The most trials of one form that the choice waits for, if some prove nothing.
const TRIALS_MAX: usize = 4;
/// Later trials of a form do not affect the choice. A comparison can add a hundred, and a bug that occurs in about half
/// of them would change the form again and again.
const DECIDING_TRIALS: usize = 8;

/// An old violation that is frequent enough to hide a new one.
#[derive(Clone, Debug)]
pub struct Obstacle {
    /// The ID and title of the finding that causes it.
    pub finding: (String, String),
    violation: ViolationGroup,
    /// Whether it has occurred twice, or is harm, which is slow to compare unless it is frequent.
    justifies_removal: bool,
    /// Whether repeated trials have all shown it.
    is_constant: bool,
    /// Whether it hides only a check of the encryption, which would not run at all without encryption.
    hides_only_audit: bool,
}

#[derive(Debug)]
pub struct FormChoice {
    pub form: PlanForm,
    pub causes: Vec<(Weakening, Obstacle)>,
    /// The number of trials of this form that the choice needs. Further trials can still change it.
    pub trials: usize,
}

/// Weakens a plan until its trials have no obstacle, or it has no trials yet. `trials_of` returns only old findings.
pub fn choose(
    forms: &PlanForms,
    trials_of: impl Fn(&PlanForm) -> Vec<BuildSample>,
) -> anyhow::Result<FormChoice> {
    let mut causes: Vec<(Weakening, Obstacle)> = Vec::new();
    let mut unavoidable = BTreeSet::new();
    loop {
        let form = PlanForm::from_iter(causes.iter().map(|(weakening, _)| weakening.clone()));
        let plan = forms.plan(&form)?;
        let (useless, mut trials): (Vec<_>, Vec<_>) = trials_of(&form)
            .into_iter()
            .partition(|one| one.gap.is_some() && one.occurrences.is_empty());
        trials.truncate(DECIDING_TRIALS);
        let (mut remedies, known) = (Vec::new(), unavoidable.len());
        for obstacle in obstacles(&trials) {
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
            let is_clean = trials.iter().all(|one| one.occurrences.is_empty());
            let wanted = if is_clean && !forms.has_race() {
                1
            } else {
                CONFIRMING_TRIALS
            };
            let trials = (wanted + useless.len()).min(TRIALS_MAX);
            return Ok(FormChoice {
                form,
                causes,
                trials,
            });
        }
    }
}

fn with(form: &PlanForm, weakening: &Weakening) -> PlanForm {
    form.iter().chain([weakening]).cloned().collect()
}

/// Returns the violations that at least half of the trials show. A rarer one is left to the comparison.
fn obstacles(trials: &[BuildSample]) -> Vec<Obstacle> {
    let mut all: Vec<Obstacle> = Vec::new();
    let mut add = |cause: &FindingOccurrence,
                   found: &FindingOccurrence,
                   violation: &ViolationGroup| {
        let affected = Vec::from_iter(trials.iter().filter(|one| {
            one.violations()
                .any(|(_, other)| other.kind == violation.kind)
        }));
        let is_repeated = affected.len() >= CONFIRMING_TRIALS;
        // A busy host must not weaken all later gates. It does not stop a single workload for good.
        let may_be_load = found.is_timing_related()
            && !is_repeated
            && !(violation.is_fatal && violation.workload.is_some());
        if 2 * affected.len() >= trials.len()
            && !may_be_load
            && all.iter().all(|one| one.violation.kind != violation.kind)
        {
            all.push(Obstacle {
                finding: (cause.signature.id(), cause.title.clone()),
                violation: violation.clone(),
                justifies_removal: is_repeated || is_harm(found, std::slice::from_ref(violation)),
                is_constant: is_repeated && affected.len() == trials.len(),
                hides_only_audit: found.invariant.starts_with("ENC-")
                    && affected.iter().all(|one| one.gap.is_none()),
            });
        }
    };
    for cause in trials.iter().flat_map(|one| &one.occurrences) {
        for found in cause.with_consequences() {
            found
                .violations
                .iter()
                .for_each(|violation| add(cause, found, violation));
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
    let is_useful = |step: &&WeakerStep| !(obstacle.hides_only_audit && step.lowers_encryption());
    let mut steps = Vec::from_iter(forms.steps().iter().filter(is_useful));
    steps.sort_by_key(|step| step.is_per_workload() != workload.is_some());
    steps
        .into_iter()
        .take_while(|step| !step.removes_workload || obstacle.justifies_removal)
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
mod tests;

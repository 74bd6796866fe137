//! Keeps one entry in the queue for each form of a plan that has been tried, and marks all but the chosen one as superseded.

use keyquake_judge::Verdict;
use keyquake_trials::clock;
use keyquake_trials::progress::print_timestamped;

use super::GateQueue;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::plans::GatePlan;
use crate::gate::samples::{BuildSample, BuildSide, PlanRole};
use crate::gate::session::ChosenForm;
use crate::gate::strength::{FormChoice, choose};
use crate::gate::suite::{PlanForm, PlanForms};

impl GateQueue<'_> {
    /// Adds the forms under which the candidate was not valid. Those trials count even if the choice has changed since.
    pub(super) fn restore_forms(&mut self, strongest: usize) -> anyhow::Result<()> {
        let mut results = self.cached_forms(strongest, BuildSide::Candidate);
        let shared = self.earlier.iter().flat_map(|work| &work.done);
        results.extend(
            shared
                .filter(|one| one.name == self.plans[strongest].plan.name)
                .cloned(),
        );
        results.retain(|one| one.trial.verdict != Some(Verdict::Valid));
        for form in results.into_iter().filter_map(|one| one.form) {
            if self.entry_of(strongest, &form).is_none() {
                self.add_form(strongest, form)?;
            }
        }
        Ok(())
    }

    /// Chooses the form of a built-in plan from the trials so far.
    pub(super) fn choose_form(&mut self, position: usize) -> anyhow::Result<()> {
        let strongest = self.plans[position].strongest;
        let Some(forms) = self.plans[strongest].plan.forms.clone() else {
            return Ok(());
        };
        let (choice, chosen) = loop {
            let trials = Vec::from_iter(
                self.entries(strongest)
                    .into_iter()
                    .map(|at| (self.plans[at].form.clone(), self.old_findings(at))),
            );
            let choice = choose(&forms, |form| {
                let found = trials.iter().find(|(other, _)| other == form);
                found.map(|(_, trials)| trials.clone()).unwrap_or_default()
            })?;
            match self.entry_of(strongest, &choice.form) {
                Some(chosen) => break (choice, chosen),
                // The cache may have trials of this form.
                None => self.add_form(strongest, choice.form)?,
            }
        };
        let name = self.plans[strongest].plan.name.clone();
        for at in self.entries(strongest) {
            let role = if at == chosen {
                self.work.outline.role(&name)
            } else {
                PlanRole::Superseded
            };
            self.evidence.set_role(at, role);
        }
        if !forms.steps().is_empty() && (self.evidence.has_previous() || !choice.form.is_empty()) {
            self.schedule.slots[chosen].trials_for_choice = choice.trials;
        }
        let form = ChosenForm {
            plan: self.samples(chosen).plan.clone(),
            situations: self.samples(chosen).situations.clone(),
            blind_spots: self.blind_spots(&name, &forms, choice),
        };
        // A cached choice is not news.
        if let Some(before) = self.work.forms.get(&name) {
            for one in form
                .blind_spots
                .iter()
                .filter(|one| !before.blind_spots.contains(one))
            {
                print_timestamped(format_args!(
                    "weakening {name} because of {}; omitted: {}",
                    one.finding.as_deref().unwrap_or_default(),
                    one.subject()
                ));
            }
        }
        self.work.forms.insert(name, form);
        Ok(())
    }

    fn entries(&self, strongest: usize) -> Vec<usize> {
        (strongest..self.plans.len())
            .filter(|at| self.plans[*at].strongest == strongest)
            .collect()
    }

    fn entry_of(&self, strongest: usize, form: &PlanForm) -> Option<usize> {
        self.entries(strongest)
            .into_iter()
            .find(|at| self.plans[*at].form == *form)
    }

    fn add_form(&mut self, strongest: usize, form: PlanForm) -> anyhow::Result<()> {
        let plan = GatePlan::in_form(&self.plans[strongest].plan, &form)?;
        self.add_entry(plan, strongest, form)
    }

    /// Returns the trials of the previous release, or else those of the candidate with only their accepted findings.
    fn old_findings(&mut self, position: usize) -> Vec<BuildSample> {
        let samples = &self.evidence.plans()[position].samples;
        if self.evidence.has_previous() {
            return samples.previous.clone();
        }
        let (today, known) = (clock::local().date(), self.known.read());
        let accepted = |sample: &BuildSample| {
            let mut accepted = sample.clone();
            accepted
                .occurrences
                .retain(|one| known.accepts(one, &sample.occurrences, today));
            accepted
        };
        samples.candidate.iter().map(accepted).collect()
    }

    fn blind_spots(&self, name: &str, forms: &PlanForms, choice: FormChoice) -> Vec<BlindSpot> {
        let owner = if self.evidence.has_previous() {
            "the previous release has"
        } else {
            "you accepted"
        };
        let spots = choice
            .causes
            .into_iter()
            .filter_map(|(weakening, obstacle)| {
                let step = forms
                    .steps()
                    .iter()
                    .find(|step| step.name == weakening.step)?;
                Some(BlindSpot {
                    workloads: Vec::from_iter(weakening.workload),
                    ..BlindSpot::of_finding(name, &step.omits, owner, obstacle.finding)
                })
            });
        spots.collect()
    }
}

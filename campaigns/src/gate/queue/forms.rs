//! Chooses the form of each built-in plan from the log.

use keyquake_trials::clock;
use keyquake_trials::progress::print_timestamped;

use super::GateQueue;
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::compare::samples::BuildSide;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::log::{GateTrial, form_digest};
use crate::gate::strength::{FormChoice, choose};
use crate::gate::suite::PlanForms;

impl GateQueue<'_> {
    pub(super) fn choose_form(&mut self, position: usize) -> anyhow::Result<()> {
        let Some(forms) = self.plans[position].plan.forms.clone() else {
            return Ok(());
        };
        let (name, has_previous) = (
            self.plans[position].plan.name.clone(),
            self.work.outline.has_previous(),
        );
        let (today, known) = (clock::local().date(), self.known.read());
        // The old bugs are those of the previous release, or else the accepted findings of the candidate.
        let side = if has_previous {
            BuildSide::Previous
        } else {
            BuildSide::Candidate
        };
        let with_old_findings = |one: &GateTrial| {
            let mut sample = one.sample();
            sample.occurrences.retain(|found| {
                has_previous || known.accepts(found, &one.trial.occurrences, today)
            });
            sample
        };
        let choice = choose(&forms, |form| {
            let own = self
                .work
                .log
                .iter()
                .filter(|one| one.name == name && one.side == side);
            let in_form = own.filter(|one| one.form.as_ref().is_none_or(|other| other == form));
            in_form.map(with_old_findings).collect()
        })?;
        let (queued, slot) = (
            &mut self.plans[position],
            &mut self.schedule.slots[position],
        );
        let plan = queued.plan.in_form(&choice.form)?;
        if queued.form != choice.form {
            (queued.form, queued.first, slot.must_repeat) = (choice.form.clone(), None, false);
        }
        let needs_trials = !forms.steps().is_empty() && (has_previous || !choice.form.is_empty());
        slot.trials_for_choice = if needs_trials { choice.trials } else { 0 };
        slot.time = plan.time + TRIAL_OVERHEAD;
        let builds_differ = self.identities.candidate.parts != self.identities.previous.parts;
        let chosen = &mut self.work.plans[position];
        chosen.plan = form_digest(&plan, &choice.form)?;
        chosen.situations = Vec::from_iter(forms.situations(&choice.form, &plan, builds_differ));
        self.work.plans[position].blind_spots = self.blind_spots(&name, &forms, choice);
        Ok(())
    }

    pub(super) fn announce_blind_spots(&self, position: usize, before: &[BlindSpot]) {
        let chosen = &self.work.plans[position];
        for one in chosen
            .blind_spots
            .iter()
            .filter(|one| !before.contains(one))
        {
            print_timestamped(format_args!(
                "weakening {} because of {}; omitted: {}",
                chosen.name,
                one.finding.as_deref().unwrap_or_default(),
                one.subject()
            ));
        }
    }

    fn blind_spots(&self, name: &str, forms: &PlanForms, choice: FormChoice) -> Vec<BlindSpot> {
        let owner = if self.work.outline.has_previous() {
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

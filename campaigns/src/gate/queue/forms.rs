//! Chooses the form of each built-in plan, from the record or else from the log.

use keyquake_trials::progress::print_timestamped;

use super::GateQueue;
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::gate::log::form_digest;
use crate::gate::session::OF_PREVIOUS;
use crate::gate::strength::choose_from;

impl GateQueue<'_> {
    /// Returns whether the form or its situations have changed.
    pub(super) fn choose_form(&mut self, position: usize) -> anyhow::Result<bool> {
        let queued = &mut self.plans[position];
        let (plan, has_previous) = (&queued.plan, self.evidence.has_previous());
        let Some(forms) = &plan.forms else {
            return Ok(false);
        };
        let accepted = (!has_previous).then_some(self.known.read());
        let all = self.evidence.plans().iter().map(|one| &one.samples);
        let own = all.filter(|one| one.name == plan.name);
        let choice = if plan.is_decided {
            plan.recorded.clone()
        } else {
            choose_from(plan.recorded.clone(), forms, 1, |form| {
                let digest = plan
                    .in_form(form)
                    .and_then(|plan| form_digest(&plan, form))
                    .ok();
                let samples = own.clone().find(|one| Some(&one.plan) == digest.as_ref());
                samples
                    .map(|one| one.with_old_findings(accepted))
                    .unwrap_or_default()
            })?
        };
        let owner = if has_previous {
            OF_PREVIOUS
        } else {
            "you accepted"
        };
        let builds_differ = self.identities.candidate.parts != self.identities.previous.parts;
        let chosen = plan.chosen(&choice, owner, builds_differ)?;
        let slot = &mut self.schedule.slots[position];
        // A trial of a stronger form counts as a round.
        let elsewhere = own
            .filter(|one| one.plan != chosen.plan && one.conclusive() > 0)
            .count();
        slot.rounds = if plan.is_repeatable {
            1
        } else {
            self.rounds.saturating_sub(elsewhere)
        };
        slot.time = plan.in_form(&choice.form)?.time + TRIAL_OVERHEAD;
        let before = std::mem::replace(&mut self.work.plans[position], chosen);
        let added = self.work.plans[position]
            .blind_spots
            .iter()
            .filter(|one| !before.blind_spots.contains(one));
        for one in added.filter(|_| !plan.is_decided) {
            let finding = one.finding.as_deref().unwrap_or("long outages");
            print_timestamped(format_args!(
                "weakening {} because of {finding}; omitted: {}",
                one.plan,
                one.subject()
            ));
        }
        if queued.form != choice.form {
            (queued.form, queued.first, slot.must_repeat) = (choice.form, None, false);
        }
        let chosen = &self.work.plans[position];
        Ok((&before.plan, &before.situations) != (&chosen.plan, &chosen.situations))
    }
}

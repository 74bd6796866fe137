//! Generates the final admin calls, which are appended to half of all schedules. A correct store rejects or ignores
//! them. A store that proposes one to Raft without validation may halt permanently, so no other step follows.

use std::collections::BTreeSet;

use keyquake_nemesis::Target;
use keyquake_rollout::{Call, EpochChoice, Mistake, Send, Step};

use super::calls::WIDE_EPOCH;
use super::predict::{PredictedResult, all_up, has_rotator, predict};
use super::step_kind::Kind;
use super::{CALL, GAP, START, ScheduleBuilder, TRANSFER};
use crate::expected::outcomes;
use crate::steps;

const EPOCHS: [EpochChoice; 4] = [
    EpochChoice::LOWER,
    EpochChoice::HIGHER,
    EpochChoice::HIGHEST,
    EpochChoice::Number(WIDE_EPOCH),
];

/// The number of final calls in a trial that has time for several. Other schedules have one.
const TRIAL_CALLS: u64 = 10;
/// The interval between those calls. They are rejected or ignored, so no entry has to be replicated.
const CALL_INTERVAL: u64 = 500;
/// The number of attempts to generate steps that raise an epoch.
const RAISE_ATTEMPTS: u32 = 4;
/// The time for one final call, including a leadership transfer.
const ONE_CALL: u64 = TRANSFER + CALL + 2 * GAP.1;
/// The time for several final calls, including the restart and the call that prepare them.
const SEVERAL_CALLS: u64 = ONE_CALL + START + TRIAL_CALLS * CALL_INTERVAL + CALL;

impl ScheduleBuilder<'_> {
    /// Checks whether the schedule is a trial in which several final calls leave most of the time for other steps.
    fn has_several_calls(&self) -> bool {
        self.is_trial() && self.end > 2 * SEVERAL_CALLS
    }

    /// Returns the time to reserve for the final calls.
    pub(super) fn time_for_last_calls(&self) -> u64 {
        if self.has_several_calls() {
            SEVERAL_CALLS
        } else {
            ONE_CALL
        }
    }

    pub(super) fn last_calls(&mut self) {
        if !all_up(&self.model) {
            return;
        }
        if self.has_several_calls() && self.model.is_bootstrapped() {
            self.if_allowed(Self::raise_epoch);
        }
        // Group the candidates into four categories, so that each category is equally likely regardless of its size.
        let (older, repeated) = (self.repeated().into_iter()).partition(is_older);
        let mut kinds = vec![older, repeated, self.with_epochs(), self.with_mistakes()];
        if self.is_trial() {
            return self.least_tried_calls(&kinds.concat());
        }
        while let Some(mut steps) = self.rng.one_of(&mut kinds) {
            while let Some(step) = self.rng.one_of(&mut steps) {
                if self.take_last(&step) {
                    return;
                }
            }
        }
    }

    /// Restarts a member, so that a call can carry a lower epoch than the registered one. The new epoch is certain to be
    /// registered only after a call has succeeded, which a random call may not do.
    fn raise_epoch(&mut self) {
        for _ in 0..RAISE_ATTEMPTS {
            let mut attempt = self.clone();
            let is_taken = attempt.step_of(&[Kind::Restart], &[])
                && attempt.step_of(&[Kind::RepeatedCall], &[]);
            let mut calls = attempt.with_epochs().into_iter().filter(has_lower_epoch);
            if is_taken && calls.any(|call| !attempt.harmless_leaders(&call).is_empty()) {
                *self = attempt;
                return;
            }
            self.rng = attempt.rng;
        }
    }

    /// Adds the calls whose outcomes have been tested least often, one per outcome.
    fn least_tried_calls(&mut self, calls: &[Step]) {
        let mut harmless = self.rng.shuffled(calls);
        // Calls with a lower epoch win a tie, because few schedules can include them.
        harmless.sort_by_key(|step| !has_lower_epoch(step));
        harmless.retain_mut(|step| {
            let leader = self.harmless_leaders(step).first().copied();
            leader
                .inspect(|leader| *step = led_by(step, *leader))
                .is_some()
        });
        let mut chosen = self.least_tried_first(harmless, |step| step);
        let mut seen = BTreeSet::new();
        chosen.retain(|step| seen.insert(outcomes(&self.model, step)));
        let count = if self.has_several_calls() {
            TRIAL_CALLS
        } else {
            1
        };
        chosen.truncate(count as usize);
        // Resend earlier requests first. Otherwise, they might repeat one of the invalid requests.
        chosen.sort_by_key(|step| !matches!(step, Step::Call { send, .. } if send.is_earlier()));
        for step in chosen {
            if self.take_last(&step)
                && let Some(call) = self.schedule.last()
            {
                self.at = call.at.as_millis() as u64 + CALL_INTERVAL;
            }
        }
    }

    /// Returns the leaders under which the call has no effect on a correct store.
    fn harmless_leaders(&self, step: &Step) -> Vec<u16> {
        let mut leaders = self.call_targets(&[]);
        leaders.retain(|leader| self.is_harmless(&led_by(step, *leader)));
        leaders
    }

    /// Adds the call to the plan if it has no effect on a correct store. If its effect depends on which node is the
    /// leader, the plan first transfers leadership to a suitable node.
    fn take_last(&mut self, step: &Step) -> bool {
        let mut fitting = self.harmless_leaders(step);
        if fitting == self.call_targets(&[]) {
            return self.call(step, Target::Leader, false);
        }
        if let Some(leader) = self
            .known_leader()
            .filter(|leader| fitting.contains(leader))
        {
            return self.call(&led_by(step, leader), Target::Nodes(vec![leader]), false);
        }
        let Some(leader) = self.rng.one_of(&mut fitting) else {
            return false;
        };
        let target = Target::Nodes(vec![leader]);
        self.transfer_to(leader) && self.call(&led_by(step, leader), target, false)
    }

    /// Returns the target of the last leadership transfer, if only calls have followed it.
    fn known_leader(&self) -> Option<u16> {
        let last = self
            .schedule
            .iter()
            .rfind(|entry| entry.kind != &steps::ADMIN)?;
        last.target
            .named()
            .pop()
            .filter(|_| last.kind == &steps::TRANSFER)
    }

    fn is_harmless(&self, step: &Step) -> bool {
        let is_plain = matches!(
            step,
            Step::Call {
                epoch: None,
                mistake: None,
                ..
            }
        );
        let end = predict(&self.model, step);
        let fits = end == Some(PredictedResult::Refused) || (end.is_some() && is_plain);
        fits && self.model.is_safe_step(step)
    }

    /// Returns the calls that repeat an earlier one: a resent rotation, a resent epoch registration, or a second
    /// bootstrap.
    fn repeated(&self) -> Vec<Step> {
        let mut steps = self.candidates(&[]);
        let rotates_on_startup = has_rotator(&self.model);
        steps.retain(|step| match step {
            // The audit cannot distinguish the entries of such a call from those of a rotation on startup.
            Step::Call {
                call: Call::RotateStorage | Call::RotateRaft,
                ..
            } if rotates_on_startup && self.is_trial() => false,
            Step::Call {
                call: Call::Bootstrap,
                ..
            } => self.model.is_bootstrapped(),
            Step::Call {
                call: Call::RotateStorage | Call::RotateRaft | Call::RegisterWriter,
                send,
                ..
            } => send.is_earlier(),
            _ => false,
        });
        steps
    }

    fn with_epochs(&self) -> Vec<Step> {
        let calls = self.plain_calls();
        let each = |step: Step| EPOCHS.map(|choice| changed(&step, Some(choice), None));
        let mut steps: Vec<_> = calls.into_iter().flat_map(each).collect();
        steps.retain(|step| {
            !matches!(
                step,
                Step::Call {
                    call: Call::Bootstrap | Call::Resync,
                    ..
                }
            )
        });
        steps
    }

    fn with_mistakes(&self) -> Vec<Step> {
        let each = |step: Step| {
            let fitting = Mistake::ALL.into_iter().filter(|mistake| match &step {
                Step::Call { call, .. } => mistake.fits(*call),
                _ => false,
            });
            let fitting = fitting.map(|mistake| changed(&step, None, Some(mistake)));
            fitting.collect::<Vec<_>>()
        };
        self.plain_calls().into_iter().flat_map(each).collect()
    }

    fn plain_calls(&self) -> Vec<Step> {
        let mut steps = self.candidates(&[]);
        let is_plain = |step: &Step| matches!(step, Step::Call { call, send: Send::Once, .. } if !call.is_lifecycle());
        steps.retain(is_plain);
        steps
    }
}

/// Checks whether the step resends a request that has been superseded by a newer one of the same kind.
fn is_older(step: &Step) -> bool {
    matches!(
        step,
        Step::Call {
            send: Send::Older,
            ..
        }
    )
}

fn has_lower_epoch(step: &Step) -> bool {
    matches!(step, Step::Call { epoch, .. } if *epoch == Some(EpochChoice::LOWER))
}

fn led_by(step: &Step, leader: u16) -> Step {
    let mut step = step.clone();
    if let Step::Call { at, .. } = &mut step {
        *at = leader;
    }
    step
}

fn changed(step: &Step, choice: Option<EpochChoice>, what: Option<Mistake>) -> Step {
    let mut step = step.clone();
    if let Step::Call { epoch, mistake, .. } = &mut step {
        (*epoch, *mistake) = (choice, what);
    }
    step
}

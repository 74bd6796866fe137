//! Sweeps: fixed runs of steps that cover many rules of the rollout in a few seconds. The random walk reaches only one or
//! two of those rules in a trial.

use keyquake_nemesis::Target;
use keyquake_rollout::{Call, Send, Step};

use super::predict::{PredictedResult, all_up, predict};
use super::{ScheduleBuilder, leader_call};
use crate::expected::outcomes;

/// A sweep reserves this fraction of the usual time for each step. On a slow store, it delays the rest of the schedule.
pub(super) const SPEEDUP: u64 = 3;
/// One in this many schedules repeats a sweep whose outcomes have all been tried.
const REPEAT_EVERY: u64 = 3;

/// The state of the sweep that is being added.
#[derive(Clone, Copy, Default)]
pub(super) struct Sweep {
    has_untried_outcome: bool,
}

impl ScheduleBuilder<'_> {
    /// Adds the steps of `extend`, unless they leave a node down or the filter rejects them.
    pub(super) fn sweep(&mut self, extend: impl FnOnce(&mut Self)) {
        self.if_allowed(|builder| {
            let is_due = builder.beginning.tests_guards || builder.rng.once_in(REPEAT_EVERY);
            let mut attempt = builder.clone();
            attempt.sweep = Some(Sweep::default());
            extend(&mut attempt);
            let is_new = attempt
                .sweep
                .take()
                .is_some_and(|sweep| sweep.has_untried_outcome);
            if (is_new || is_due) && all_up(&attempt.model) {
                *builder = attempt;
            }
        });
    }

    /// Records a step that is about to be added.
    pub(super) fn note_step(&mut self, step: &Step) {
        if let Some(sweep) = self
            .sweep
            .as_mut()
            .filter(|sweep| !sweep.has_untried_outcome)
        {
            let is_untried = |outcome| {
                self.beginning
                    .tried
                    .get(&outcome)
                    .is_none_or(|times| *times == 0)
            };
            sweep.has_untried_outcome = outcomes(&self.model, step).into_iter().any(is_untried);
        }
    }

    /// Sends a call to the known leader, provided that the model predicts this result.
    pub(super) fn call_leader(&mut self, leader: u16, call: Call, result: PredictedResult) -> bool {
        let step = leader_call(call, Send::Once, leader, &[]);
        !self.beginning.without.contains(&call)
            && predict(&self.model, &step) == Some(result)
            && self.model.is_safe_step(&step)
            && self.call(&step, Target::Nodes(vec![leader]), false)
    }
}

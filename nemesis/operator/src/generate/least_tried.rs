//! Biases the generator towards steps whose outcomes have rarely been tested. A purely random choice would take a long
//! time to cover those outcomes.

use keyquake_rollout::Step;

use super::ScheduleBuilder;
use super::step_kind::Kind;
use crate::expected::outcomes;

/// The number of least-tried steps to attempt before falling back to a random step.
const TRIES: usize = 8;

impl ScheduleBuilder<'_> {
    /// With a probability of one half, adds the step whose outcome has been tested least often. Returns false if no
    /// step was added, which is always the case when no earlier schedules have been counted.
    pub(super) fn take_least_tried(&mut self, steps: &[(Kind, Step)], away: &[u16]) -> bool {
        if self.tried.is_empty() || !self.rng.once_in(2) {
            return false;
        }
        let mut ranked = self
            .least_tried_first(steps, |(_, step)| step)
            .into_iter()
            .take(TRIES);
        ranked.any(|(kind, step)| {
            let outcomes = outcomes(&self.model, &step);
            let is_taken = self.take(kind, &step, away);
            for outcome in outcomes.into_iter().filter(|_| is_taken) {
                *self.tried.entry(outcome).or_default() += 1;
            }
            is_taken
        })
    }

    /// Returns the steps that have an expected outcome, sorted by how often that outcome has been tested, rarest first.
    pub(super) fn least_tried_first<T: Clone>(
        &mut self,
        steps: &[T],
        step: fn(&T) -> &Step,
    ) -> Vec<T> {
        let shuffled = self.rng.shuffled(steps);
        let times = |of: &T| {
            let outcomes = outcomes(&self.model, step(of)).into_iter();
            let times = outcomes.map(|outcome| self.tried.get(&outcome).copied().unwrap_or(0));
            times.min()
        };
        let ranked = shuffled
            .into_iter()
            .filter_map(|of| Some((times(&of)?, of)));
        let mut ranked: Vec<(u32, T)> = ranked.collect();
        ranked.sort_by_key(|(times, _)| *times);
        ranked.into_iter().map(|(_, of)| of).collect()
    }
}

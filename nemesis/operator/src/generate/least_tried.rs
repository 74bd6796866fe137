//! Biases the generator towards steps whose outcomes have rarely been tested. A purely random choice would take a long
//! time to cover those outcomes.

use std::cmp::Reverse;

use keyquake_rollout::Step;

use super::ScheduleBuilder;
use super::step_kind::Kind;
use crate::expected::outcomes;

/// The number of least-tried steps to attempt before falling back to a random step.
const TRIES: usize = 8;

impl ScheduleBuilder<'_> {
    /// Checks whether the schedule is one of a campaign's many, whose outcomes are counted.
    pub(super) fn is_trial(&self) -> bool {
        !self.beginning.tried.is_empty()
    }

    /// Adds the step whose outcome has been tested least often. Returns false if no step was added.
    pub(super) fn take_least_tried(&mut self, steps: &[(Kind, Step)], away: &[u16]) -> bool {
        // A short campaign can't try all outcomes, so the more important kinds of step win a tie.
        let mut steps = self.rng.shuffled(steps);
        steps.sort_by_key(|(kind, _)| Reverse(kind.weight()));
        let ranked = self.least_tried_first(steps, |(_, step)| step);
        let mut ranked = ranked.into_iter().take(TRIES);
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
    /// The sort is stable.
    pub(super) fn least_tried_first<T>(&self, steps: Vec<T>, step: fn(&T) -> &Step) -> Vec<T> {
        let times = |of: &T| {
            let outcomes = outcomes(&self.model, step(of)).into_iter();
            let times = outcomes.map(|outcome| self.tried.get(&outcome).copied().unwrap_or(0));
            times.min()
        };
        let ranked = steps.into_iter().filter_map(|of| Some((times(&of)?, of)));
        let mut ranked: Vec<(u32, T)> = ranked.collect();
        ranked.sort_by_key(|(times, _)| *times);
        ranked.into_iter().map(|(_, of)| of).collect()
    }
}

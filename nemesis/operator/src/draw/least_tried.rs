//! Steps with outcomes that were seldom tried, which random steps alone would take long to reach.

use keyquake_rollout::Step;

use super::ScheduleBuilder;
use super::step_kind::Kind;
use crate::expected::outcomes;

/// How many of these steps are tried before a random one is taken.
const TRIES: usize = 8;

impl ScheduleBuilder<'_> {
    /// In half of all cases, takes the step with the outcome that was tried least; false if none fits, or if nothing is known
    /// of other schedules.
    pub(super) fn take_least_tried(&mut self, steps: &[(Kind, Step)], away: &[u16]) -> bool {
        if self.tried.is_empty() || !self.dice.once_in(2) {
            return false;
        }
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

    /// The steps with an expected outcome, least tried first.
    pub(super) fn least_tried_first<T: Clone>(
        &mut self,
        steps: &[T],
        step: fn(&T) -> &Step,
    ) -> Vec<T> {
        let shuffled = self.dice.shuffled(steps);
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

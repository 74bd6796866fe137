//! Adds the results of earlier processes, from the cache and from the shared results location.

use keyquake_trials::progress::print_timestamped;

use super::{GateQueue, open_findings};
use crate::gate::result::GateResult;
use crate::gate::samples::{BuildSample, BuildSide, PlanSamples, has_harm};

impl GateQueue<'_> {
    /// Returns the cached results of every form of a plan.
    pub(super) fn cached_forms(&self, position: usize, side: BuildSide) -> Vec<GateResult> {
        let plan = self.strongest(position);
        self.cache.results(side, &plan.name, &plan.plan)
    }

    fn cached(&self, position: usize, side: BuildSide) -> Vec<GateResult> {
        let mut results = self.cached_forms(position, side);
        results.retain(|one| one.plan == self.samples(position).plan);
        results
    }

    /// Returns whether an earlier process replaced the plan with a spare.
    pub(super) fn restore_candidate(&mut self, position: usize) -> bool {
        let mut was_replaced = false;
        let PlanSamples {
            name, plan, role, ..
        } = self.samples(position).clone();
        let shared: Vec<GateResult> = (self.earlier.iter().flat_map(|work| &work.done))
            .filter(|result| result.name == name && result.plan == plan)
            .cloned()
            .collect();
        for result in self
            .cached(position, BuildSide::Candidate)
            .into_iter()
            .chain(shared.clone())
        {
            let mut sample = BuildSample::of(&result.trial);
            let is_of_this_gate = result.trial.started >= self.cache.began
                || shared.iter().any(|one| one.trial.id == sample.run);
            let needs_repeat = self.is_slow(&result)
                || sample.gap.is_some() && !role.must_complete() && !result.is_replaced;
            let is_current = is_of_this_gate && !needs_repeat;
            sample.is_earlier = !is_current;
            was_replaced |= result.is_replaced && is_current;
            // Without comparisons, nothing else would remember the harm.
            let has_open_harm = !self.evidence.has_previous()
                && open_findings(&result.trial, self.known)
                    .into_iter()
                    .any(has_harm);
            if self.restore(position, BuildSide::Candidate, sample) && (is_current || has_open_harm)
            {
                self.count(position, result, false);
            }
        }
        if let Some(sample) = self
            .samples(position)
            .current()
            .find(|one| one.gap.is_none())
        {
            print_timestamped(format_args!(
                "{name} was already completed in run {}",
                sample.run
            ));
        }
        was_replaced
    }

    pub(super) fn restore_previous(&mut self, position: usize) {
        let PlanSamples { name, plan, .. } = self.samples(position);
        let shared = (self.earlier.iter().flat_map(|work| &work.compared))
            .filter(|other| other.name == *name && other.plan == *plan)
            .flat_map(|other| other.previous.clone());
        let cached = self
            .cached(position, BuildSide::Previous)
            .into_iter()
            .map(|result| BuildSample {
                is_earlier: result.trial.started < self.cache.began,
                ..BuildSample::of(&result.trial)
            });
        for sample in Vec::from_iter(shared.chain(cached)) {
            self.restore(position, BuildSide::Previous, sample);
        }
    }

    /// Adds a trial of an earlier process to the evidence. Returns `false` if it is a duplicate or proves nothing.
    fn restore(&mut self, position: usize, side: BuildSide, mut sample: BuildSample) -> bool {
        let is_useful = !sample.is_blank()
            && self
                .samples(position)
                .of(side)
                .iter()
                .all(|one| one.run != sample.run);
        if is_useful {
            sample.is_restored = true;
            self.evidence.add_trial(position, side, sample);
        }
        is_useful
    }
}

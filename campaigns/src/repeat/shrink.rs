//! Finds the smallest plan that still reproduces a finding.
//!
//! A cut is one simplification of the plan. First, each cut is tried in a single trial, and these trials run
//! concurrently. The cuts that preserve the finding are then applied together, and a sequential test checks that the
//! result still reproduces it. If it does not, the cuts are split in half, and each half is tried recursively. A long
//! schedule makes trials slow, so shrinking starts by removing whole quarters of it.

use std::time::Duration;

use keyquake_plan::Plan;

use super::cuts::{Cut, cuts, faster, quarters, until, without, without_end};
use super::rate::{ERROR, StillShown, Tally, UsefulRate};
use super::trials::PlanRunner;

/// The number of trials that measure the rate of the finding in the original plan.
const FIRST: u32 = 6;
/// The number of seeds to try for a smaller plan.
const SEEDS: u32 = 4;
/// The number of trials or seeds after which the original plan is considered not to reproduce the finding.
const FIRST_MAX: u32 = 20;

/// A search for the smallest plan.
pub struct Shrinking<'a> {
    pub trials: &'a mut dyn PlanRunner,
    /// The smallest plan so far.
    pub plan: Plan,
    /// The trial counts that led to `plan` being chosen. They overestimate its reproduction rate, because a plan that
    /// reproduced the finding more often by chance is more likely to be chosen.
    pub tally: Tally,
    pub seen_at: Option<Duration>,
    /// Whether the trials are exact runs, which can be reproduced from a seed.
    pub is_exact: bool,
    /// Called with each smaller plan.
    pub on_shrunk: &'a dyn Fn(&Plan),
}

impl Shrinking<'_> {
    /// Simplifies the plan until no simplification is left or the trial budget is exhausted. Returns false if the
    /// finding does not reproduce at all.
    pub fn shrink(&mut self) -> anyhow::Result<bool> {
        // The part of the plan after the finding rarely matters, and dropping it shortens all further trials.
        let original = self.plan.clone();
        let short = self
            .seen_at
            .and_then(|seen_at| until(&original, seen_at))
            .or_else(|| without_end(&original));
        if self.is_exact {
            self.find_seed(short, original)?
        } else {
            self.find_rate(short, original)?
        }
        let first = self.tally;
        if first.shown == 0 {
            return Ok(false);
        }
        let test = if self.is_exact {
            StillShown::Once(SEEDS)
        } else {
            StillShown::Often(UsefulRate::beside(first))
        };
        while self.cut(quarters(&self.plan), test)? {
            self.try_plan(faster, test)?;
        }
        while self.try_plan(faster, test)? {}
        // A single trial can easily miss a rare finding, so allow several rounds without progress.
        let rounds = (ERROR.ln() / (1.0 - first.rate()).ln()).ceil() as u32;
        let mut in_vain = 0;
        while in_vain < rounds && !self.trials.is_exhausted() {
            let single = cuts(&self.plan).into_iter().map(|cut| vec![cut]);
            if self.cut(single.collect(), test)? {
                in_vain = 0
            } else {
                in_vain += 1
            }
        }
        while self.try_plan(faster, test)? {}
        Ok(true)
    }

    /// Chooses the plan to start shrinking from, and measures its reproduction rate. `short` is the plan truncated
    /// after the finding. It is chosen if at least half of its trials reproduce the finding, and otherwise `original`
    /// is.
    fn find_rate(&mut self, short: Option<Plan>, original: Plan) -> anyhow::Result<()> {
        if let Some(short) = short {
            self.tally = self.trials.run_times(&short, FIRST)?;
            self.plan = short;
        }
        if 2 * self.tally.shown < FIRST {
            let needs_more = |tally: Tally, in_progress| {
                tally.trials + in_progress < if tally.shown == 0 { FIRST_MAX } else { FIRST }
            };
            self.plan = original;
            let plans = std::slice::from_ref(&self.plan);
            self.tally = self.trials.run(plans, &needs_more)?[0];
            return Ok(());
        }
        (self.on_shrunk)(&self.plan);
        Ok(())
    }

    /// Chooses the plan to start shrinking from, and searches for a seed that reproduces the finding with it. Tries
    /// `short`, the plan truncated after the finding, before `original`.
    fn find_seed(&mut self, short: Option<Plan>, original: Plan) -> anyhow::Result<()> {
        let short = short.map(|plan| (plan, SEEDS));
        for (plan, most) in short.into_iter().chain([(original, FIRST_MAX)]) {
            let needs_more =
                |tally: Tally, in_progress| tally.shown == 0 && tally.trials + in_progress < most;
            self.tally = self.trials.run(std::slice::from_ref(&plan), &needs_more)?[0];
            self.plan = plan;
            if self.tally.shown > 0 {
                (self.on_shrunk)(&self.plan);
                break;
            }
        }
        Ok(())
    }

    /// Runs one trial for each group of simplifications, and applies the groups with which the finding still
    /// reproduces. Returns false if the plan is unchanged.
    fn cut(&mut self, groups: Vec<Vec<Cut>>, test: StillShown) -> anyhow::Result<bool> {
        let original = self.plan.clone();
        let possible = groups
            .into_iter()
            .filter_map(|group| without(&original, &group).map(|plan| (group, plan)));
        let (groups, plans): (Vec<_>, Vec<_>) = possible.unzip();
        let once = |tally: Tally, in_progress| tally.trials + in_progress == 0;
        let tallies = self.trials.run(&plans, &once)?;
        let likely: Vec<Vec<Cut>> = groups
            .into_iter()
            .zip(tallies)
            .filter(|(_, tally)| tally.shown > 0)
            .map(|(group, _)| group)
            .collect();
        self.cut_most(&original, &mut Vec::new(), &likely, test)?;
        Ok(self.plan != original)
    }

    /// Applies as many of these groups of simplifications as possible, such that the plan still reproduces the finding.
    fn cut_most(
        &mut self,
        original: &Plan,
        applied: &mut Vec<Cut>,
        more: &[Vec<Cut>],
        test: StillShown,
    ) -> anyhow::Result<()> {
        if more.is_empty() || self.trials.is_exhausted() {
            return Ok(());
        }
        let all = [&applied[..], &more.concat()].concat();
        if let Some(plan) = without(original, &all)
            && self.take(plan, test)?
        {
            *applied = all;
            return Ok(());
        }
        if more.len() > 1 {
            let (some, others) = more.split_at(more.len() / 2);
            self.cut_most(original, applied, some, test)?;
            self.cut_most(original, applied, others, test)?;
        }
        Ok(())
    }

    fn try_plan(
        &mut self,
        change: fn(&Plan) -> Option<Plan>,
        test: StillShown,
    ) -> anyhow::Result<bool> {
        match change(&self.plan) {
            Some(plan) => self.take(plan, test),
            None => Ok(false),
        }
    }

    /// Adopts `plan` if it shows the finding often enough, and returns whether it did.
    fn take(&mut self, plan: Plan, test: StillShown) -> anyhow::Result<bool> {
        let needs_more = |tally: Tally, in_progress: u32| {
            // Do not start another trial if the running trials could already decide the test.
            let projected = Tally {
                shown: tally.shown + in_progress,
                trials: tally.trials + in_progress,
                ..tally
            };
            test.decide(tally).is_none() && test.decide(projected) != Some(true)
        };
        let tally = self.trials.run(std::slice::from_ref(&plan), &needs_more)?[0];
        let is_taken = test.decide(tally) == Some(true);
        if is_taken {
            (self.plan, self.tally) = (plan, tally);
            (self.on_shrunk)(&self.plan);
        }
        Ok(is_taken)
    }
}

#[cfg(test)]
mod tests {
    use super::super::trials::NeedsMore;
    use keyquake_nemesis::SeededRng;

    use super::*;

    /// A simulated store with a bug that requires certain faults and appears in a percentage of the trials.
    struct Simulated {
        needs: Vec<Duration>,
        percent: u64,
        rng: SeededRng,
        done: u32,
    }

    impl PlanRunner for Simulated {
        fn run(&mut self, plans: &[Plan], needs_more: &NeedsMore) -> anyhow::Result<Vec<Tally>> {
            let mut trial = |plan: &Plan| {
                self.done += 1;
                // Faults are identified by their duration.
                let has = |hold: &Duration| plan.faults.iter().any(|fault| fault.hold == *hold);
                let reproduces = self.rng.below(100) < self.percent;
                self.needs.iter().all(has) && reproduces
            };
            let tally = |plan: &Plan| {
                let mut tally = Tally::default();
                while needs_more(tally, 0) {
                    tally += Tally {
                        shown: u32::from(trial(plan)),
                        valid: 0,
                        trials: 1,
                    };
                }
                tally
            };
            Ok(plans.iter().map(tally).collect())
        }

        fn is_exhausted(&self) -> bool {
            self.done > 2_000
        }
    }

    /// Shrinks a plan without faults. Returns whether the finding reproduced, and the number of trials.
    fn shrink_small_plan(percent: u64, seed: u64, is_exact: bool) -> (bool, u32) {
        let text = "format = 1\nseed = 1\ntime = \"4s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                    [[workloads]]\nname = \"register\"\n";
        let mut store = Simulated {
            needs: Vec::new(),
            percent,
            rng: SeededRng::new(*b"keyquake test of the small plans", seed),
            done: 0,
        };
        let mut shrinking = Shrinking {
            plan: Plan::parse(text).unwrap(),
            tally: Tally::default(),
            seen_at: None,
            is_exact,
            trials: &mut store,
            on_shrunk: &|_| {},
        };
        (shrinking.shrink().unwrap(), store.done)
    }

    #[test]
    fn exact_shrink_skips_the_rate_measurement() {
        let [exact, timed] = [true, false].map(|is_exact| shrink_small_plan(100, 1, is_exact));
        assert!(exact.0 && timed.0);
        assert!(exact.1 + FIRST - 1 <= timed.1, "{exact:?} {timed:?}");
    }

    #[test]
    fn does_not_give_up_on_a_finding_in_a_fifth_of_the_trials() {
        let shrunk = (0..100).filter(|seed| shrink_small_plan(20, *seed, false).0);
        assert!(shrunk.count() >= 95);
        let (reproduced, trials) = shrink_small_plan(0, 1, false);
        assert!(!reproduced && trials <= FIRST + FIRST_MAX, "{trials}");
    }

    #[test]
    fn a_bug_that_needs_two_of_twenty_faults_shrinks_to_those_two() {
        let fault = |number: usize| {
            let at = 1 + 4 * number;
            format!(
                "{{ at = \"{at}s\", for = \"{}ms\", fault = \"kill\", target = \"n1\" }},",
                900 - number
            )
        };
        let faults: String = (0..20).map(fault).collect();
        let text = format!(
            "format = 1\nseed = 1\ntime = \"90s\"\nfaults = [{faults}]\n[cluster]\nsystem = \"reference\"\n\
             nodes = 3\n[[workloads]]\nname = \"register\"\n[[workloads]]\nname = \"append\"\n"
        );
        let (mut right, mut trials) = (0, 0);
        for seed in 0..60 {
            let held = |number: u64| Duration::from_millis(900 - number);
            let needs = vec![held(seed % 20), held((seed * 7 + 3) % 20)];
            let percent = [100, 70, 40][seed as usize % 3];
            let mut store = Simulated {
                needs: needs.clone(),
                percent,
                rng: SeededRng::new(*b"keyquake test of the small plans", seed),
                done: 0,
            };
            let mut shrinking = Shrinking {
                plan: Plan::parse(&text).unwrap(),
                tally: Tally::default(),
                seen_at: None,
                is_exact: false,
                trials: &mut store,
                on_shrunk: &|_| {},
            };
            if shrinking.shrink().unwrap() {
                let left: Vec<_> = shrinking
                    .plan
                    .faults
                    .iter()
                    .map(|fault| fault.hold)
                    .collect();
                let is_small = left.len() <= needs.len() && shrinking.plan.workloads.len() == 1;
                right += u32::from(is_small && left.iter().all(|hold| needs.contains(hold)));
            }
            trials += store.done;
        }
        assert!(right >= 54, "{right} of 60");
        assert!(trials < 60 * 200, "{} trials each", trials / 60);
    }
}

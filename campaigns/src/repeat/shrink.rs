//! Finds the smallest plan that still reproduces a finding.
//!
//! The search starts with the [candidates](super::candidates) that the finding's evidence suggests, and then applies cuts. A cut is one
//! simplification of the plan. First, each cut is tried in a single trial, and these trials run concurrently. The cuts
//! that preserve the finding are then applied together, and a sequential test checks that the result still reproduces
//! it. If it does not, the cuts are split in half, and each half is tried recursively. The cuts that make trials cheaper
//! come first.

use std::slice::from_ref;
use std::time::Duration;

use keyquake_plan::Plan;

use super::cuts::{Cut, compacted, cuts, faster, quarters, single_workloads, until, without};
use super::observed::Reproduction;
use super::rate::{ERROR, StillShown, Tally, UsefulRate};
use super::trials::PlanRunner;

/// The number of consecutive reproductions after which a lead is followed.
const CONFIRMATIONS: u32 = 2;
/// A candidate with this rate makes the larger ones unnecessary.
const RELIABLE: f64 = 0.8;
/// The number of seeds to try for a smaller plan.
const SEEDS: u32 = 4;
/// A plan lasts this many times as long as its slowest reproduction.
const TIME_MARGIN: f64 = 1.5;

/// How many trials a search spends on its first plan.
#[derive(Clone, Copy)]
pub struct ShrinkEffort {
    /// The number of trials in which a candidate must show the finding at least once.
    attempts: u32,
    /// The number of trials that estimate the rate of a candidate.
    sample: u32,
    /// The number of trials or seeds after which the original plan is considered not to reproduce the finding.
    first_max: u32,
}

impl ShrinkEffort {
    pub const THOROUGH: ShrinkEffort = ShrinkEffort {
        attempts: 2,
        sample: 6,
        first_max: 20,
    };
    /// For a campaign, which has many findings, and can start again from another occurrence.
    pub const BRIEF: ShrinkEffort = ShrinkEffort {
        attempts: 1,
        sample: 3,
        first_max: 3,
    };
}

/// A search for the smallest plan.
pub struct Shrinking<'a> {
    pub trials: &'a mut dyn PlanRunner,
    /// The smallest plan so far.
    pub plan: Plan,
    /// The trial counts that led to `plan` being chosen. They overestimate its reproduction rate, because a plan that
    /// reproduced the finding more often by chance is more likely to be chosen.
    pub tally: Tally,
    /// The trials in which `plan` reproduced the finding.
    pub runs: Vec<Reproduction>,
    pub effort: ShrinkEffort,
    /// Whether the trials are exact runs, which can be reproduced from a seed.
    pub is_exact: bool,
    /// Called with each smaller plan.
    pub on_shrunk: &'a dyn Fn(&Plan),
}

impl Shrinking<'_> {
    /// Starts from the best of the `candidates`, and refines it. Returns false if no trial reproduced the finding.
    pub fn shrink(&mut self, candidates: Vec<Vec<Plan>>) -> anyhow::Result<bool> {
        self.choose_start(candidates)?;
        if self.tally.shown == 0 {
            return Ok(false);
        }
        self.refine().map(|()| true)
    }

    /// Simplifies a plan that has shown the finding, until no simplification is left or the budget is exhausted.
    pub fn refine(&mut self) -> anyhow::Result<()> {
        let (mut first, sample) = (self.tally, self.effort.sample);
        self.cut(single_workloads(&self.plan), self.cautious_test())?;
        if first.trials < sample && !self.is_exact {
            first += self.trials.run_times(&self.plan, sample)?;
        }
        let test = self.test(first);
        while self.cut(quarters(&self.plan), test)? {
            self.try_plan(compacted(&self.plan), test)?;
        }
        // A single trial can easily miss a rare finding, so allow several rounds without progress.
        let rounds = (ERROR.ln() / (1.0 - first.rate()).ln()).ceil() as u32;
        let mut in_vain = 0;
        while in_vain < rounds && !self.trials.is_exhausted() {
            if in_vain == 0 {
                self.shorten(test)?;
            }
            let single = cuts(&self.plan).into_iter().map(|cut| vec![cut]);
            if self.cut(single.collect(), test)? {
                in_vain = 0
            } else {
                in_vain += 1
            }
        }
        Ok(())
    }

    /// Applies only the coarse simplifications, and only until the plan lasts at most `goal`.
    pub fn shorten_to(&mut self, goal: Duration) -> anyhow::Result<()> {
        let test = self.cautious_test();
        while self.plan.time > goal {
            if self.cut(quarters(&self.plan), test)? {
                self.try_plan(compacted(&self.plan), test)?;
            } else if !self.try_plan(faster(&self.plan), test)? {
                break;
            }
        }
        Ok(())
    }

    /// Adopts the first of the `leads` that shows the finding without a miss, and returns whether there is one.
    pub fn follow(&mut self, leads: Vec<Plan>) -> anyhow::Result<bool> {
        let needs_more = |tally: Tally, in_progress| {
            in_progress == 0 && tally.shown == tally.trials && tally.trials < CONFIRMATIONS
        };
        for plan in leads {
            let tally = self.trials.run(from_ref(&plan), &needs_more)?[0];
            if tally.shown == CONFIRMATIONS {
                self.adopt(plan, tally);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Assumes one more miss, because a sample that ended at a reproduction overestimates the rate.
    fn cautious_test(&self) -> StillShown {
        self.test(Tally {
            trials: self.tally.trials + 1,
            ..self.tally
        })
    }

    fn test(&self, before: Tally) -> StillShown {
        if self.is_exact {
            StillShown::Once(SEEDS)
        } else {
            StillShown::Often(UsefulRate::beside(before))
        }
    }

    /// Adopts the candidate that reproduces the finding most often. The original plan, whose trials are the slowest,
    /// runs only if no candidate does.
    pub fn choose_start(&mut self, candidates: Vec<Vec<Plan>>) -> anyhow::Result<()> {
        for tier in candidates {
            let attempts = if self.is_exact {
                SEEDS
            } else {
                self.effort.attempts
            };
            let mut shown = Vec::from_iter(self.sample(&tier, attempts)?.into_iter().zip(tier));
            shown.retain(|(tally, _)| tally.shown > 0);
            shown.sort_by_key(|(_, plan)| (plan.faults.len(), plan.time));
            let before = self.tally;
            for (tally, plan) in shown {
                // The lower bound prefers 5 of 6 trials to 1 of 1, which remains if the time runs out.
                if tally.interval().0 > self.tally.interval().0 {
                    (self.plan, self.tally) = (plan, tally);
                }
            }
            if self.tally != before {
                self.adopt(self.plan.clone(), self.tally);
            }
            // An unreliable candidate is compared with one more tier.
            if before.shown > 0
                || self.tally.rate() >= RELIABLE
                || self.is_exact && self.tally.shown > 0
            {
                break;
            }
        }
        if self.tally.shown == 0 {
            let plan = self.plan.clone();
            self.tally = self.sample(from_ref(&plan), self.effort.first_max)?[0];
        }
        Ok(())
    }

    /// Runs each plan until it reproduces the finding, at most `attempts` times, and then estimates its rate.
    fn sample(&mut self, plans: &[Plan], attempts: u32) -> anyhow::Result<Vec<Tally>> {
        let needs_more =
            |tally: Tally, in_progress| tally.shown == 0 && tally.trials + in_progress < attempts;
        let mut tallies = self.trials.run(plans, &needs_more)?;
        let mut order = Vec::from_iter(plans.iter().zip(&mut tallies));
        order.retain(|(_, tally)| tally.shown > 0 && !self.is_exact);
        order.sort_by_key(|(plan, tally)| {
            (tally.trials - tally.shown, plan.faults.len(), plan.time)
        });
        for (plan, tally) in order {
            // Trials of several workloads are better spent on removing some.
            if plan.workloads.len() == 1 {
                *tally += self
                    .trials
                    .run_times(plan, self.effort.sample.saturating_sub(tally.trials))?;
            }
            if tally.shown == tally.trials {
                break;
            }
        }
        Ok(tallies)
    }

    /// Reduces the duration of the plan.
    fn shorten(&mut self, test: StillShown) -> anyhow::Result<()> {
        if let Some(slowest) = self.latest(|run| run.seen_at) {
            let shorter = until(&self.plan, slowest.mul_f64(TIME_MARGIN));
            self.try_plan(
                shorter.filter(|plan| plan.time.mul_f64(TIME_MARGIN) <= self.plan.time),
                test,
            )?;
            // Halving the time until the test fails would leave a plan that barely passes it.
            if self.plan.faults.is_empty() {
                return Ok(());
            }
        }
        self.try_plan(compacted(&self.plan), test)?;
        while self.try_plan(faster(&self.plan), test)? {}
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

    fn try_plan(&mut self, plan: Option<Plan>, test: StillShown) -> anyhow::Result<bool> {
        plan.map_or(Ok(false), |plan| self.take(plan, test))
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
        let tally = self.trials.run(from_ref(&plan), &needs_more)?[0];
        // If the budget ends the test, keep a plan that has reproduced the finding repeatedly and without a miss.
        let is_taken = test
            .decide(tally)
            .unwrap_or(tally.shown == tally.trials && tally.shown > 1);
        if is_taken {
            self.adopt(plan, tally);
        }
        Ok(is_taken)
    }

    /// Continues with this plan. If all its reproductions ended early, the rest of it is removed without further trials.
    fn adopt(&mut self, plan: Plan, tally: Tally) {
        self.runs = self.trials.reproductions(&plan);
        let end = self
            .latest(|run| run.ended_at)
            .filter(|_| tally.shown > CONFIRMATIONS);
        let margin = if plan.faults.is_empty() {
            TIME_MARGIN
        } else {
            1.0
        };
        self.plan = end
            .and_then(|end| until(&plan, end.mul_f64(margin)))
            .unwrap_or(plan);
        self.tally = tally;
        (self.on_shrunk)(&self.plan);
    }

    /// Returns the latest time among the reproductions, if each has one.
    fn latest(&self, time: impl Fn(&Reproduction) -> Option<Duration>) -> Option<Duration> {
        let times: Option<Vec<Duration>> = self.runs.iter().map(time).collect();
        times?.into_iter().max()
    }
}

#[cfg(test)]
mod tests {
    use super::super::candidates::candidates;
    use super::super::observed::ObservedRun;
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
                        trials: 1,
                        ..Tally::default()
                    };
                }
                tally
            };
            Ok(plans.iter().map(tally).collect())
        }

        fn is_exhausted(&self) -> bool {
            self.done > 2_000
        }

        fn reproductions(&self, _: &Plan) -> Vec<Reproduction> {
            Vec::new()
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
            runs: Vec::new(),
            effort: ShrinkEffort::THOROUGH,
            is_exact,
            trials: &mut store,
            on_shrunk: &|_| {},
        };
        (
            shrinking
                .shrink(candidates(&shrinking.plan, &ObservedRun::default()))
                .unwrap(),
            store.done,
        )
    }

    #[test]
    fn exact_shrink_skips_the_rate_measurement() {
        let [exact, timed] = [true, false].map(|is_exact| shrink_small_plan(100, 1, is_exact));
        assert!(exact.0 && timed.0);
        assert!(
            exact.1 + ShrinkEffort::THOROUGH.sample - 1 <= timed.1,
            "{exact:?} {timed:?}"
        );
    }

    #[test]
    fn does_not_give_up_on_a_finding_in_a_fifth_of_the_trials() {
        let shrunk = (0..100).filter(|seed| shrink_small_plan(20, *seed, false).0);
        assert!(shrunk.count() >= 95);
        let (reproduced, trials) = shrink_small_plan(0, 1, false);
        assert!(
            !reproduced
                && trials <= ShrinkEffort::THOROUGH.attempts + ShrinkEffort::THOROUGH.first_max,
            "{trials}"
        );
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
                runs: Vec::new(),
                effort: ShrinkEffort::THOROUGH,
                is_exact: false,
                trials: &mut store,
                on_shrunk: &|_| {},
            };
            if shrinking
                .shrink(candidates(&shrinking.plan, &ObservedRun::default()))
                .unwrap()
            {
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

//! Runs plans concurrently, and counts the trials that show a finding.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_results::RunDir;
use keyquake_runner::{RunOptions, with_causes};
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue, run_all};
use keyquake_trials::plan_features::features;
use keyquake_trials::progress::{TrialProgress, log, print_timestamped};
use keyquake_trials::read::record_finished;
use keyquake_trials::title::title;
use keyquake_trials::width::Width;
use keyquake_trials::work_dir::remove;
use keyquake_trials::{TrialRecord, clock};

use super::observed::{ObservedRun, Reproduction};
use super::rate::Tally;
use super::shard::ReplayWork;
use crate::share::uploads::Uploads;

/// The command fails after this many consecutive trials without a verdict.
const FAILURES: usize = 3;
/// The least time in which a trial can reproduce a finding.
const TRIAL_MIN: Duration = Duration::from_secs(8);
/// The operations per second, times the number of nodes, that count as one of the default concurrent trials.
const LOAD_PER_TRIAL: f64 = 600.0;

/// Decides whether a plan needs another trial, given its results so far and its number of running trials.
pub type NeedsMore<'a> = dyn Fn(Tally, u32) -> bool + 'a;

/// Runs plans, and counts the trials that show the finding.
pub trait PlanRunner {
    /// Runs each plan for as long as it needs more trials. Plans with the fewest trials go first.
    fn run(&mut self, plans: &[Plan], needs_more: &NeedsMore) -> anyhow::Result<Vec<Tally>>;

    fn run_times(&mut self, plan: &Plan, times: u32) -> anyhow::Result<Tally> {
        let needs_more = |tally: Tally, in_progress| tally.trials + in_progress < times;
        Ok(self.run(std::slice::from_ref(plan), &needs_more)?[0])
    }

    /// Returns whether the time limit or the trial budget is exhausted.
    fn is_exhausted(&self) -> bool;

    /// Returns the runs of a plan that showed the finding.
    fn reproductions(&self, plan: &Plan) -> Vec<Reproduction>;
}

/// The trials of one command.
pub struct Trials {
    /// The ID of the finding.
    pub wanted: String,
    /// The ID of its invariant, if a trial that leaves it unchecked is no miss.
    pub invariant: Option<String>,
    /// Why the last such trial did not check it.
    pub unchecked_reason: Option<String>,
    /// The number of concurrent trials. Unless it is fixed, a plan with a heavy load counts as several trials, because
    /// trials that wait for the store's progress gain nothing from overloading the host.
    pub width: Width,
    pub options: RunOptions,
    pub progress: Arc<TrialProgress>,
    /// Whether the first trial that shows the finding stops all others.
    pub until_found: bool,
    /// The deadline for starting trials.
    pub until: Instant,
    /// Whether trials must also end by the deadline.
    pub cancels_late_trials: bool,
    /// The plan that is being shrunk. A simplified plan may be unable to start, so its trials without a verdict are misses.
    pub original: Option<Plan>,
    /// The remaining trial budget.
    pub left: u32,
    /// The number of finished trials.
    pub done: u32,
    /// The number of finished trials that showed the finding.
    pub found: u32,
    /// The last run that showed the finding.
    pub shown: Option<PathBuf>,
    /// The trials that showed the finding.
    pub reproductions: Vec<(Plan, Reproduction)>,
    /// The first trial that did not.
    pub first_miss: Option<ObservedRun>,
    /// Uploads results to the shared results location, if the replay is sharded.
    pub share: Option<Uploads<ReplayWork>>,
}

impl Trials {
    /// Returns whether it is too late to start another trial.
    pub fn is_out_of_time(&self) -> bool {
        clock::now() + TRIAL_MIN * u32::from(self.cancels_late_trials) >= self.until
    }

    /// Returns the number of concurrent trials that one trial of this plan counts as.
    fn weight(&self, plan: &Plan) -> u32 {
        let rate: f64 = plan.workloads.iter().map(|one| one.rate).sum();
        let weight = (rate * f64::from(plan.cluster.nodes) / LOAD_PER_TRIAL).ceil() as u32;
        if self.width.is_fixed() {
            1
        } else {
            weight.max(1)
        }
    }

    /// Returns how many trials of this plan run concurrently.
    pub fn concurrency(&self, plan: &Plan) -> u32 {
        (self.width.now as u32).div_ceil(self.weight(plan))
    }
}

impl PlanRunner for Trials {
    fn reproductions(&self, plan: &Plan) -> Vec<Reproduction> {
        let of_plan = self.reproductions.iter().filter(|(other, _)| other == plan);
        of_plan.map(|(_, run)| run.clone()).collect()
    }

    fn is_exhausted(&self) -> bool {
        self.options.stop.is_stopped() || self.left == 0 || self.is_out_of_time()
    }

    fn run(&mut self, plans: &[Plan], needs_more: &NeedsMore) -> anyhow::Result<Vec<Tally>> {
        let (mut options, progress) = (self.options.clone(), self.progress.clone());
        if self.cancels_late_trials {
            options.stop = options.stop.with_deadline(self.until);
        }
        let mut width = self.width.clone();
        let mut round = Round {
            plans,
            tallies: vec![(Tally::default(), 0); plans.len()],
            needs_more,
            failures: 0,
            trials: &mut *self,
        };
        run_all(&mut round, &mut width, &options, &progress)?;
        let tallies = round.tallies;
        self.width = width;
        Ok(tallies.into_iter().map(|(tally, _)| tally).collect())
    }
}

/// A set of plans, each with its results so far and its number of running trials.
struct Round<'a> {
    plans: &'a [Plan],
    tallies: Vec<(Tally, u32)>,
    needs_more: &'a NeedsMore<'a>,
    failures: usize,
    trials: &'a mut Trials,
}

impl TrialQueue for Round<'_> {
    /// The index of the plan.
    type About = usize;
    /// `None` if the trial was stopped.
    type Result = Result<Option<(TrialRecord, RunDir)>, String>;

    fn next(&mut self) -> anyhow::Result<NextTrial<usize>> {
        if self.trials.is_exhausted() {
            return Ok(NextTrial::Nothing);
        }
        let open = self
            .tallies
            .iter()
            .enumerate()
            .filter(|(_, (tally, in_progress))| (self.needs_more)(*tally, *in_progress));
        let next = open.min_by_key(|(_, (tally, in_progress))| tally.trials + in_progress);
        let Some(at) = next.map(|(at, _)| at) else {
            return Ok(NextTrial::Nothing);
        };
        let running = self.plans.iter().zip(&self.tallies);
        let load: u32 = running
            .map(|(plan, (_, in_progress))| in_progress * self.trials.weight(plan))
            .sum();
        // Light plans are limited by the engine, whose width may have grown.
        if load as usize >= self.trials.width.now && self.trials.weight(&self.plans[at]) > 1 {
            return Ok(NextTrial::Nothing);
        }
        self.tallies[at].1 += 1;
        self.trials.left -= 1;
        let plan = self.plans[at].clone();
        Ok(NextTrial::Concurrent(Trial { plan, about: at }))
    }

    fn examine(_: &Trial<usize>, finished: FinishedTrial) -> Self::Result {
        let Some(run) = finished.finished() else {
            return Ok(None);
        };
        let run = run.map_err(|error| error.to_string())?;
        let record = record_finished(run.folder.path()).map_err(|error| with_causes(&error))?;
        Ok(Some((record, run.folder)))
    }

    fn name(trial: &Trial<usize>) -> String {
        title(&features(&trial.plan))
    }

    fn results(&self) -> String {
        let Trials {
            done, found, left, ..
        } = &*self.trials;
        format!("{done} done, {found} reproduced the finding, at most {left} remaining")
    }

    fn done(&mut self, trial: Trial<usize>, result: Self::Result) -> anyhow::Result<()> {
        let (tally, in_progress) = &mut self.tallies[trial.about];
        *in_progress -= 1;
        let (record, run) = match result {
            Ok(None) => return Ok(()),
            Ok(Some(finished)) => finished,
            Err(reason) => {
                print_timestamped(format_args!("a trial ended without a verdict: {reason}"));
                if self
                    .trials
                    .original
                    .as_ref()
                    .is_some_and(|plan| *plan != trial.plan)
                {
                    tally.trials += 1;
                    return Ok(());
                }
                self.failures += 1;
                if self.failures == FAILURES {
                    bail!("{FAILURES} consecutive trials had no verdict; last error: {reason}");
                }
                return Ok(());
            }
        };
        self.failures = 0;
        let run_dir = run.path().to_owned();
        if self.trials.until_found && self.trials.found > 0 {
            // Another trial has already shown the finding, and this one finished before it could be stopped. Discard
            // it.
            return remove(&run_dir);
        }
        let shows = record.find(&self.trials.wanted).is_some();
        let observe = || ObservedRun::read(&run, &trial.plan, &self.trials.wanted);
        if shows {
            let reproduction = observe()?.into_reproduction(&trial.plan);
            self.trials.reproductions.push((trial.plan, reproduction));
        } else if self.trials.first_miss.is_none() {
            self.trials.first_miss = Some(observe()?);
        }
        let unchecked = (self.trials.invariant.as_ref().filter(|_| !shows)).and_then(|id| {
            let is_idle = record
                .exercised
                .as_ref()
                .is_some_and(|all| !all.contains(id));
            (record.unchecked.get(id)).or(record.inconclusive_reason.as_ref().filter(|_| is_idle))
        });
        self.trials.unchecked_reason = unchecked.cloned().or(self.trials.unchecked_reason.take());
        let one = Tally {
            unchecked: u32::from(unchecked.is_some()),
            shown: u32::from(shows),
            valid: u32::from(record.verdict == Some(Verdict::Valid)),
            trials: 1,
        };
        *tally += one;
        if let Some(share) = &mut self.trials.share {
            // A replay deletes its runs, so upload only the trial's outcome and the builds that it used.
            share.update(None, |work| {
                work.builds.extend(record.builds.iter().cloned());
                work.done.insert(record.id.clone(), one);
            });
        }
        self.trials.done += 1;
        self.trials.found += u32::from(shows);
        let what = if shows {
            "reproduced"
        } else if unchecked.is_some() {
            "could not have shown"
        } else {
            "did not reproduce"
        };
        log(format_args!(
            "trial {} {what} the finding",
            self.trials.done
        ));
        if shows && self.trials.until_found {
            self.trials.options.stop.stop("the finding was reproduced");
        }
        let old = if shows {
            self.trials.shown.replace(run_dir)
        } else {
            Some(run_dir)
        };
        old.as_deref().map_or(Ok(()), remove)
    }
}

//! Takes the plans that found violations, and reruns them on both builds until every comparison is decided or the
//! deadline is reached.

use std::cmp::Reverse;
use std::path::Path;
use std::time::Instant;

use anyhow::Context;
use keyquake_plan::{Plan, Programs};
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::{ExaminedTrial, examine};
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::{keep, remove};
use keyquake_trials::{TrialNote, clock};

use super::cache::SampleCache;
use super::decision::{ComparisonResult, Decision, decisions};
use super::samples::{BuildSample, PlanSamples};
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::gate::result::{GateResult, RANDOM, digest};

/// A plan is abandoned after this many consecutive inconclusive trials of one build.
const FAILURES: u32 = 3;

/// The two builds of a comparison.
pub struct ComparedBuilds {
    previous: Programs,
    /// The cached trial results of each build, indexed by [`Side`].
    caches: [Option<SampleCache>; 2],
}

impl ComparedBuilds {
    /// Looks up the cached trial results of both builds. Fails if a binary can't be read.
    pub fn new(results: &Path, candidate: &Programs, previous: Programs) -> anyhow::Result<Self> {
        let of_previous =
            SampleCache::of(results, &previous).context("invalid previous release")?;
        let caches = [SampleCache::of(results, candidate)?, of_previous];
        Ok(ComparedBuilds { previous, caches })
    }

    pub fn previous(&self) -> &Programs {
        &self.previous
    }

    /// Returns whether rerunning the gate would resume its comparisons.
    pub fn can_continue(&self) -> bool {
        self.caches.iter().all(Option::is_some)
    }

    fn are_same(&self) -> bool {
        self.can_continue() && self.caches[0] == self.caches[1]
    }

    fn cached(&self, side: Side, plan: &str) -> Vec<BuildSample> {
        let cache = self.caches[side as usize].as_ref();
        cache.map_or_else(Vec::new, |cache| cache.read(plan))
    }

    fn store(&self, side: Side, plan: &str, samples: &[BuildSample]) {
        if let Some(cache) = &self.caches[side as usize] {
            cache.write(plan, samples);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Candidate,
    Previous,
}

/// The order in which comparisons are scheduled. Each variant holds the number of trials that each build has run so
/// far.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// A single regression fails the gate, so the suspected regression that is closest to being confirmed goes first.
    Suspect(Reverse<usize>),
    Undecided(usize),
    /// A violation that does not block the release so far, but more trials may show that it has become worse.
    Other(usize),
}

impl Priority {
    fn of(decision: &Decision<'_>, trials: usize) -> Priority {
        if decision.is_suspect {
            Priority::Suspect(Reverse(trials))
        } else if decision.result == ComparisonResult::Undecided && !decision.may_be_load {
            Priority::Undecided(trials)
        } else {
            Priority::Other(trials)
        }
    }
}

pub struct ComparisonTrial {
    /// The position of the plan in the queue.
    position: usize,
    name: String,
    /// The binaries or images of the previous release, or `None` for a trial of the candidate.
    previous: Option<Programs>,
}

/// A plan under comparison, with the state of its trials on each build, indexed by [`Side`].
struct ComparedPlan {
    plan: Plan,
    running: [usize; 2],
    failures: [u32; 2],
}

pub struct ComparisonQueue<'a> {
    builds: &'a ComparedBuilds,
    results: &'a Path,
    until: Instant,
    plans: Vec<ComparedPlan>,
    /// The trial results of each plan, in the same order as `plans`. An extra element at the end may hold cached
    /// results of the previous release from other plans.
    pub samples: Vec<PlanSamples>,
}

impl<'a> ComparisonQueue<'a> {
    /// Selects the gate's plans under which the candidate has shown a violation, in this gate or in an earlier one.
    pub fn new(
        builds: &'a ComparedBuilds,
        plans: Vec<(String, Plan)>,
        done: &[GateResult],
        results: &'a Path,
        until: Instant,
    ) -> anyhow::Result<Self> {
        let mut queue = ComparisonQueue {
            builds,
            results,
            until,
            plans: Vec::new(),
            samples: Vec::new(),
        };
        for (name, plan) in plans {
            let key = digest(&plan)?;
            let mut candidate = builds.cached(Side::Candidate, &key);
            let trials = done.iter().filter(|result| result.plan == key);
            for sample in trials.filter_map(|result| BuildSample::of(&result.trial)) {
                if candidate.iter().all(|known| known.run != sample.run) {
                    candidate.push(sample);
                }
            }
            let is_violated = candidate
                .iter()
                .any(|sample| !sample.occurrences.is_empty());
            if !is_violated || queue.samples.iter().any(|known| known.plan == key) {
                continue;
            }
            builds.store(Side::Candidate, &key, &candidate);
            queue.samples.push(PlanSamples {
                name,
                previous: builds.cached(Side::Previous, &key),
                plan: key,
                candidate,
                is_same_build: builds.are_same(),
                failure: None,
            });
            queue.plans.push(ComparedPlan {
                plan,
                running: [0; 2],
                failures: [0; 2],
            });
        }
        // Add the previous release's cached results from all plans, because a rare bug may have appeared only in an
        // earlier gate, under another plan.
        let cache = builds.caches[Side::Previous as usize].as_ref();
        let previous = cache.map(SampleCache::examples).unwrap_or_default();
        if !previous.is_empty() && !queue.samples.is_empty() {
            queue.samples.push(PlanSamples {
                previous,
                ..PlanSamples::default()
            });
        }
        Ok(queue)
    }

    /// Returns the numbers of finished and running trials of a plan, by [`Side`].
    fn started(&self, position: usize) -> [usize; 2] {
        let (samples, running) = (&self.samples[position], self.plans[position].running);
        [
            samples.candidate.len() + running[0],
            samples.previous.len() + running[1],
        ]
    }
}

impl TrialQueue for ComparisonQueue<'_> {
    type About = ComparisonTrial;
    type Result = ExaminedTrial;

    fn next(&mut self) -> anyhow::Result<NextTrial<ComparisonTrial>> {
        let decisions = decisions(&self.samples);
        // One regression is enough to fail the gate, so report it now instead of finishing the other comparisons.
        if decisions
            .iter()
            .any(|one| one.result == ComparisonResult::Regression)
        {
            return Ok(NextTrial::Nothing);
        }
        let open = decisions
            .iter()
            .filter(|one| one.is_open && one.plan.failure.is_none());
        let open = open.filter_map(|one| {
            let position = self
                .samples
                .iter()
                .position(|known| known.plan == one.plan.plan)?;
            let fits = clock::now() + self.plans[position].plan.time + TRIAL_OVERHEAD <= self.until;
            let [candidate, previous] = self.started(position);
            fits.then_some((Priority::of(one, candidate.min(previous)), position))
        });
        let Some((_, position)) = open.min() else {
            return Ok(NextTrial::Nothing);
        };
        let [candidate, previous] = self.started(position);
        let side = if previous <= candidate {
            Side::Previous
        } else {
            Side::Candidate
        };
        let compared = &mut self.plans[position];
        compared.running[side as usize] += 1;
        let about = ComparisonTrial {
            position,
            name: self.samples[position].name.clone(),
            previous: (side == Side::Previous).then(|| self.builds.previous.clone()),
        };
        Ok(NextTrial::Concurrent(Trial {
            plan: compared.plan.clone(),
            about,
        }))
    }

    fn binaries(trial: &Trial<ComparisonTrial>) -> Option<&Programs> {
        trial.about.previous.as_ref()
    }

    fn examine(_: &Trial<ComparisonTrial>, finished: FinishedTrial) -> ExaminedTrial {
        examine(finished, TrialNote::default())
    }

    fn name(trial: &Trial<ComparisonTrial>) -> String {
        let build = if trial.about.previous.is_some() {
            "previous release"
        } else {
            "candidate"
        };
        let ComparisonTrial { position, name, .. } = &trial.about;
        // All random trials share one name, so add a number to tell them apart.
        let number = if name == RANDOM {
            format!(" plan {}", position + 1)
        } else {
            String::new()
        };
        format!("{name}{number} on the {build}")
    }

    fn results(&self) -> String {
        let decisions = decisions(&self.samples);
        let decided = decisions.iter().filter(|one| !one.is_open).count();
        format!("{decided} of {} violations compared", decisions.len())
    }

    fn done(&mut self, trial: Trial<ComparisonTrial>, result: ExaminedTrial) -> anyhow::Result<()> {
        let side = if trial.about.previous.is_some() {
            Side::Previous
        } else {
            Side::Candidate
        };
        let (compared, samples) = (
            &mut self.plans[trial.about.position],
            &mut self.samples[trial.about.position],
        );
        compared.running[side as usize] -= 1;
        let sample = match result {
            Ok(None) => return Ok(()),
            Err(reason) => Err(reason),
            Ok(Some((record, directory))) => {
                // Don't keep runs of the previous release, because they would appear among the candidate's findings.
                if side == Side::Candidate && !record.occurrences.is_empty() {
                    keep(&directory, self.results)?;
                } else {
                    remove(&directory)?;
                }
                BuildSample::of(&record).ok_or_else(|| {
                    record
                        .inconclusive_reason
                        .clone()
                        .unwrap_or_else(|| record.failure().to_owned())
                })
            }
        };
        let (name, failures) = (Self::name(&trial), &mut compared.failures[side as usize]);
        match sample {
            Ok(sample) => {
                *failures = 0;
                let verdict = if sample.occurrences.is_empty() {
                    "valid"
                } else {
                    "violated"
                };
                print_timestamped(format_args!("{name} is {verdict}"));
                let all = if side == Side::Candidate {
                    &mut samples.candidate
                } else {
                    &mut samples.previous
                };
                all.push(sample);
                self.builds.store(side, &samples.plan, all);
            }
            Err(reason) => {
                *failures += 1;
                print_timestamped(format_args!("{name} is inconclusive: {reason}"));
                if *failures == FAILURES {
                    samples.failure = Some(format!(
                        "{name} was inconclusive {FAILURES} times in a row: {reason}"
                    ));
                }
            }
        }
        Ok(())
    }
}

//! Runs one trial for each combination of disk step and crash kind, unless its result is already stored. Only runs that
//! are not valid are kept.

use std::path::{Path, PathBuf};

use keyquake_invariants::Invariant;
use keyquake_judge::Verdict;
use keyquake_results::worst_first;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue, run_all};
use keyquake_trials::may_be_load_induced;
use keyquake_trials::planned::PlannedTrials;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::results::StoredResults;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::width::Width;
use keyquake_trials::work_dir::{keep, remove};

use super::kinds::CrashKind;
use super::operation::CrashedOperation;
use super::point::CrashPoint;
use super::recorded::CrashRecording;
use super::steps::ListedDiskStep;

/// How many times a trial is retried in isolation if the node did not crash at the targeted disk step.
const ALONE: u32 = 2;

/// Runs the trials that have no stored result, and returns all results in step order.
pub fn sweep(
    operation: &CrashedOperation,
    steps: &[ListedDiskStep],
    width: Width,
    setup: &TrialSetup,
    results: &Path,
) -> anyhow::Result<Vec<CrashPoint>> {
    let mut trials = Vec::new();
    for &by in &operation.crashes {
        for step in steps {
            let plan = operation.with_crash(&step.pattern, step.number, by)?;
            let crash = PlannedCrash {
                name: format!("{} {} {by} {}", operation.name, operation.node, step.number),
                step: step.clone(),
                node: operation.node.clone(),
                by,
                position: operation.number() + 1,
                alone: 0,
            };
            trials.push(Trial { plan, about: crash });
        }
    }
    let all = trials.len();
    let mut points = StoredResults::open(setup)?;
    let trials = points.missing(trials, |crash| crash.name.clone())?;
    if !points.known.is_empty() {
        eprintln!("{} of {all} trials already done", points.known.len());
    }
    let mut sweep = Sweep {
        all,
        trials,
        points,
        results,
    };
    run_all(&mut sweep, width, &setup.options, &setup.progress)?;
    setup.work_dir.end();
    let mut points: Vec<CrashPoint> = sweep.points.known.into_values().collect();
    points.sort_by_key(|point| (point.by, point.step));
    Ok(points)
}

struct PlannedCrash {
    /// The key under which the trial's result is stored in the ledger.
    name: String,
    step: ListedDiskStep,
    node: String,
    by: CrashKind,
    /// The index of the crash among the plan's entries.
    position: usize,
    /// The number of times that the trial was rescheduled to run in isolation.
    alone: u32,
}

struct Sweep<'a> {
    /// The number of requested crashes.
    all: usize,
    trials: PlannedTrials<PlannedCrash>,
    points: StoredResults<CrashPoint>,
    /// The directory in which runs are kept.
    results: &'a Path,
}

/// The result of a trial that was not stopped.
struct CrashRun {
    point: CrashPoint,
    folder: Option<PathBuf>,
    is_doubtful: bool,
}

impl TrialQueue for Sweep<'_> {
    type About = PlannedCrash;
    type Result = Option<CrashRun>;

    fn next(&mut self) -> anyhow::Result<NextTrial<PlannedCrash>> {
        Ok(self.trials.pop())
    }

    fn examine(trial: &Trial<PlannedCrash>, finished: FinishedTrial) -> Option<CrashRun> {
        let PlannedCrash {
            step,
            node,
            by,
            alone,
            ..
        } = &trial.about;
        let mut point = CrashPoint::new(step, *by);
        let was_alone = finished.parallel == 1;
        let run = match finished.finished()? {
            Err(error) => {
                point.then = error.to_string();
                return Some(CrashRun {
                    point,
                    is_doubtful: !was_alone && !error.is_setup_failure(),
                    folder: error.folder,
                });
            }
            Ok(run) => run,
        };
        let recorded = CrashRecording::read(&run, node).unwrap_or_default();
        let crash = trial.about.position;
        (point.at, point.then) = recorded.crash_and_start(crash);
        point.hit = recorded.is_hit(step, crash);
        let check_result = &run.judgement;
        point.verdict = Some(check_result.verdict);
        let broken = check_result
            .invariants
            .iter()
            .filter(|one| one.verdict == Verdict::Violated);
        point.broken = broken.map(|one| one.id.clone()).collect();
        if let Some((_, worst)) = worst_first(check_result).next() {
            point.then.clone_from(&worst.explanation);
        }
        let anomalies = check_result.causes.iter().map(|cause| &*cause.anomaly);
        // A node that is starved of CPU may be late to start serving requests.
        let is_late =
            !point.broken.is_empty() && point.broken.iter().all(|id| *id == Invariant::Avail);
        let is_load_induced = is_late || may_be_load_induced(point.verdict, anomalies);
        // Don't retry a trial that found a real violation, even if its crash missed the target step.
        let is_bug = point.verdict == Some(Verdict::Violated) && !is_load_induced;
        let is_missed = !point.hit && !is_bug && *alone < ALONE;
        Some(CrashRun {
            is_doubtful: is_missed || (is_load_induced && !was_alone),
            point,
            folder: Some(run.folder.path().to_owned()),
        })
    }

    fn name(trial: &Trial<PlannedCrash>) -> String {
        let PlannedCrash { step, by, .. } = &trial.about;
        format!("{by} at step {}", step.number)
    }

    fn results(&self) -> String {
        format!("{} of {} crashes done", self.points.known.len(), self.all)
    }

    fn done(
        &mut self,
        mut trial: Trial<PlannedCrash>,
        run: Option<CrashRun>,
    ) -> anyhow::Result<()> {
        let Some(CrashRun {
            mut point,
            folder: run_dir,
            is_doubtful,
        }) = run
        else {
            return Ok(());
        };
        let crash = &mut trial.about;
        if is_doubtful {
            let (step, number) = (&crash.step, crash.step.number);
            print_timestamped(format_args!("{number:>4} {step}: retrying in isolation"));
            crash.alone += 1;
            self.trials.repeat(trial);
            return run_dir.as_deref().map_or(Ok(()), remove);
        }
        if let Some(run_dir) = run_dir {
            match point.verdict {
                Some(Verdict::Valid) => remove(&run_dir)?,
                _ => point.run = Some(keep(&run_dir, self.results)?.path().to_owned()),
            }
        }
        print_timestamped(&point);
        let has_passed = point.hit && point.verdict == Some(Verdict::Valid);
        if has_passed || point.verdict == Some(Verdict::Violated) {
            return self.points.put(&crash.name, &trial.plan, point);
        }
        // Don't store a missed or inconclusive point, so that rerunning the command retries it.
        self.points.known.insert(crash.name.clone(), point);
        Ok(())
    }
}

//! Executes the runs (cells) of the detection matrix that have no stored result. Runs with the expected result are
//! deleted, and the others are kept for inspection.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue, run_all};
use keyquake_trials::planned::PlannedTrials;
use keyquake_trials::progress::{log, note, print_timestamped};
use keyquake_trials::results::StoredResults;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::width::Width;
use keyquake_trials::work_dir::{WorkDir, keep, remove};

use super::cells::Cell;
use super::result::{CellResult, CellRun};

/// A cell and its result, which is `None` if the cell did not run.
pub type FinishedCell = (Cell, Option<CellResult>);

/// Runs the cells that have no stored result, and returns all cells in their original order.
pub fn sweep(
    trials: Vec<Trial<Cell>>,
    width: Width,
    setup: &TrialSetup,
) -> anyhow::Result<Vec<FinishedCell>> {
    let cells: Vec<Cell> = trials.iter().map(|trial| trial.about.clone()).collect();
    let mut results = StoredResults::open(setup)?;
    let trials = results.missing(trials, Cell::key)?;
    let (all, done) = (cells.len(), results.known.len());
    if done > 0 {
        note(format_args!("{done} of {all} runs already done"));
    }
    let mut sweep = Sweep {
        trials,
        results,
        work_dir: &setup.work_dir,
        all,
    };
    run_all(&mut sweep, width, &setup.options, &setup.progress)?;
    setup.work_dir.end();
    let results = sweep.results.known;
    let result = |cell: Cell| {
        let result = results.get(&cell.key()).cloned();
        (cell, result)
    };
    Ok(cells.into_iter().map(result).collect())
}

/// Returns the directory in which a cell's run is kept.
pub fn kept(work_dir: &WorkDir, cell: &Cell) -> PathBuf {
    work_dir.root().join("kept").join(cell.key())
}

struct Sweep<'a> {
    trials: PlannedTrials<Cell>,
    results: StoredResults<CellResult>,
    work_dir: &'a WorkDir,
    /// The number of requested runs.
    all: usize,
}

impl TrialQueue for Sweep<'_> {
    type About = Cell;
    type Result = CellRun;

    fn next(&mut self) -> anyhow::Result<NextTrial<Cell>> {
        Ok(self.trials.pop())
    }

    fn examine(trial: &Trial<Cell>, finished: FinishedTrial) -> CellRun {
        CellRun::of(trial, finished)
    }

    fn name(trial: &Trial<Cell>) -> String {
        trial.about.to_string()
    }

    fn results(&self) -> String {
        format!("{} of {} runs done", self.results.known.len(), self.all)
    }

    fn done(&mut self, trial: Trial<Cell>, run: CellRun) -> anyhow::Result<()> {
        let cell = &trial.about;
        if run.is_doubtful {
            run.folder.as_deref().map_or(Ok(()), remove)?;
            let why = "because the host was busy";
            print_timestamped(format_args!("{cell}: will be repeated in isolation {why}"));
            self.trials.repeat(trial);
            return Ok(());
        }
        if let Some(run_dir) = &run.folder {
            let kept = kept(self.work_dir, cell);
            remove(&kept)?;
            let mut result = run.result.iter();
            if result.any(|result| !result.reason.is_empty()) {
                fs::create_dir_all(&kept)
                    .with_context(|| format!("failed to create {}", kept.display()))?;
                keep(run_dir, &kept)?;
            } else {
                remove(run_dir)?;
            }
        }
        if let Some(result) = run.result {
            log(format_args!("{cell}: {result}"));
            if result.is_decided() {
                return self.results.put(&cell.key(), &trial.plan, result);
            }
            // The next invocation repeats the run, because the user may have fixed the host by then.
            self.results.known.insert(cell.key(), result);
        }
        Ok(())
    }
}

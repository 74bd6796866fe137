//! Resolves the arguments of `keyquake check --model` to history files.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use keyquake_plan::Plan;
use keyquake_results::{RunDir, Runs, StoreError};
use keyquake_workloads::{HISTORIES, object_history};
use walkdir::WalkDir;

use crate::exit::{Failure, input};

/// The file names that tools use for the history in a run directory, in order of preference.
const FILE_NAMES: [&str; 7] = [
    "history.edn",
    "history.edn.gz",
    "history.json",
    "history.jsonl",
    "history.txt",
    "jepsen.log",
    "history.kqh",
];
/// The maximum number of files that an error lists.
const SHOWN: usize = 3;
/// The number of files after which the recursive search stops.
const FOUND_MAX: usize = 100;

/// Resolves a name to history files. The name may be a file, a directory that contains a history, or a run (ID,
/// prefix or `latest`). For a run, returns the histories that this model can check.
pub fn history_files(name: &str, model: &str, runs: &Runs) -> Result<Vec<PathBuf>, Failure> {
    let path = Path::new(name);
    if path.metadata().is_ok_and(|found| !found.is_dir()) {
        return Ok(vec![path.to_owned()]);
    }
    let is_run = path.join("run.json").is_file();
    if path.is_dir() && !is_run {
        return Ok(vec![find_in_dir(path)?]);
    }
    match runs.find(name) {
        Ok(run) => of_run(&run, model),
        // Treat an unknown name as a misspelled file name, so that opening it reports the error.
        Err(StoreError::NoSuchRun { .. } | StoreError::NoRuns { .. }) if name != "latest" => {
            Ok(vec![path.to_owned()])
        }
        Err(error) => Err(input(error)),
    }
}

/// Returns the histories of a run's workloads that use this model. Registers and lists are in the run's main history.
fn of_run(run: &RunDir, model: &str) -> Result<Vec<PathBuf>, Failure> {
    run.require_data().map_err(input)?;
    let plan = Plan::parse(&run.read_plan().map_err(input)?).map_err(input)?;
    let workloads = (0..).zip(&plan.workloads);
    let fitting =
        workloads.filter(|(_, options)| options.name.model.is_some_and(|own| model == own));
    let files = fitting.map(|(position, _)| {
        let dir = run.path().join(HISTORIES);
        dir.join(object_history(position))
    });
    let files: Vec<PathBuf> = files.collect();
    Ok(if files.is_empty() {
        vec![run.history()]
    } else {
        files
    })
}

/// Returns the history in a directory that another tool wrote, or `None` if `dir` is a run or has no history.
pub fn of_other_tool(dir: &Path) -> Option<PathBuf> {
    if dir.join("run.json").exists() || dir.join("history.kqh").exists() {
        return None;
    }
    FILE_NAMES
        .iter()
        .map(|name| dir.join(name))
        .find(|file| file.is_file())
}

fn find_in_dir(path: &Path) -> Result<PathBuf, Failure> {
    let mut files = FILE_NAMES.iter().map(|name| path.join(name));
    if let Some(file) = files.find(|file| file.is_file()) {
        return Ok(file);
    }
    let mut below = find_below(path);
    below.sort();
    let mut names: Vec<String> = below
        .iter()
        .map(|file| file.display().to_string())
        .collect();
    let more = names.len().saturating_sub(SHOWN);
    names.truncate(SHOWN);
    let hint = match (names.is_empty(), more) {
        (true, _) => "pass a history file".to_owned(),
        (false, 0) => format!("pass one of these histories: {}", names.join(", ")),
        (false, _) => format!(
            "pass one of these histories: {} (and {more} more)",
            names.join(", ")
        ),
    };
    Err(input(anyhow!(
        "the directory {} contains no {}; {hint}",
        path.display(),
        FILE_NAMES[0]
    )))
}

/// Returns the Jepsen histories below `dir`.
fn find_below(dir: &Path) -> Vec<PathBuf> {
    let entries = WalkDir::new(dir)
        .follow_links(true)
        .max_depth(6)
        .into_iter();
    let paths = entries.flatten().map(walkdir::DirEntry::into_path);
    let histories = paths.filter(|path| path.ends_with(FILE_NAMES[0]));
    histories.take(FOUND_MAX).collect()
}

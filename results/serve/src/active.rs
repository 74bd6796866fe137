//! Finds the runs in progress, including the trials that campaigns and gates keep in hidden work directories.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use keyquake_results::{RunDir, Runs};

use super::files::ResultsDir;

/// How long a run may go without writes before it is considered dead. A live run writes to its history more often than
/// this, and checking a run takes less time than this.
const MAX_IDLE: Duration = Duration::from_secs(60);

pub struct ActiveRun {
    pub id: String,
    pub started: Option<Timestamp>,
    pub releases: String,
    /// The command that started the run, such as `campaign` or `gate`, or `None` for a standalone run.
    pub command: Option<String>,
}

/// Returns the runs in progress, newest first.
pub fn read<'a>(
    results: &ResultsDir,
    without_verdict: impl Iterator<Item = &'a RunDir>,
) -> Vec<ActiveRun> {
    let mut all: Vec<ActiveRun> = without_verdict
        .filter_map(|run| active_run(results, run, None))
        .collect();
    for entry in fs::read_dir(results.path()).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(command) = name.strip_prefix('.') else {
            continue;
        };
        let runs = Runs::at(entry.path().join("now")).dirs();
        for run in runs.iter().flatten() {
            all.extend(active_run(results, run, Some(command)));
        }
    }
    all.sort_by(|one, other| other.id.cmp(&one.id));
    all
}

fn active_run(results: &ResultsDir, run: &RunDir, command: Option<&str>) -> Option<ActiveRun> {
    let is_recent = |path: &Path| {
        let changed = fs::metadata(path).and_then(|data| data.modified());
        let age = changed.map(|changed| SystemTime::now().duration_since(changed));
        // A modification time in the future counts as recent.
        age.is_ok_and(|age| age.unwrap_or_default() < MAX_IDLE)
    };
    let is_active = is_recent(&run.history()) || is_recent(&run.run_json());
    if !is_active || results.check(run).is_err() {
        return None;
    }
    let info = run.read_run().ok();
    Some(ActiveRun {
        id: run.id().to_owned(),
        started: info.as_ref().map(|info| info.started),
        releases: info.map_or_else(String::new, |info| info.releases()),
        command: command.map(str::to_owned),
    })
}

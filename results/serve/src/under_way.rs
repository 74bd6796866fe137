//! Runs that go on at this time: those of commands with many trials lie in hidden work folders.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use keyquake_results::{RunFolder, Runs};

use super::files::ResultsFolder;

/// A run that goes on writes its history more often than this, and is judged faster.
const SILENT: Duration = Duration::from_secs(60);

pub struct RunUnderWay {
    pub id: String,
    pub began: Option<Timestamp>,
    pub releases: String,
    /// The command that started it: `campaign`, `gate`, …; none for a single run.
    pub command: Option<String>,
}

/// The latest comes first.
pub fn read<'a>(
    results: &ResultsFolder,
    without_verdict: impl Iterator<Item = &'a RunFolder>,
) -> Vec<RunUnderWay> {
    let mut all: Vec<RunUnderWay> = without_verdict
        .filter_map(|run| under_way(results, run, None))
        .collect();
    for entry in fs::read_dir(results.path()).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(command) = name.strip_prefix('.') else {
            continue;
        };
        let runs = Runs::at(entry.path().join("now")).folders();
        for run in runs.iter().flatten() {
            all.extend(under_way(results, run, Some(command)));
        }
    }
    all.sort_by(|one, other| other.id.cmp(&one.id));
    all
}

fn under_way(
    results: &ResultsFolder,
    run: &RunFolder,
    command: Option<&str>,
) -> Option<RunUnderWay> {
    let is_recent = |path: &Path| {
        let changed = fs::metadata(path).and_then(|data| data.modified());
        let age = changed.map(|changed| SystemTime::now().duration_since(changed));
        // A time in the future is as good as this moment.
        age.is_ok_and(|age| age.unwrap_or_default() < SILENT)
    };
    let is_under_way = is_recent(&run.history()) || is_recent(&run.run_json());
    if !is_under_way || results.check(run).is_err() {
        return None;
    }
    let info = run.read_run().ok();
    Some(RunUnderWay {
        id: run.id().to_owned(),
        began: info.as_ref().map(|info| info.started),
        releases: info.map_or_else(String::new, |info| info.releases()),
        command: command.map(str::to_owned),
    })
}

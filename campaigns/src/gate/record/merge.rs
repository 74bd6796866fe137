//! Merges the shards of `gate --record` into one record.

use std::path::Path;

use super::files::RecordFiles;
use super::report::RecordReport;
use super::session::RecordWork;
use crate::findings::known::KnownFindings;
use crate::share::planned::{PlannedShards, fetch_runs, read_job};
use crate::share::store::ShareStore;

/// Adds the trials of a job to the record in `results`, including those of unfinished shards.
pub fn merge(
    share_store: &ShareStore,
    job: &str,
    known: &KnownFindings,
    results: &Path,
) -> anyhow::Result<RecordReport> {
    let found = read_job::<RecordWork>(share_store, job)?;
    let PlannedShards { job, last, missing } = PlannedShards::of(&found.sessions);
    let damaged = found
        .damaged
        .iter()
        .map(|object| format!("failed to read {object}"));
    let work = RecordWork {
        outline: job.latest().work.outline.clone(),
        trials: job
            .sessions
            .iter()
            .flat_map(|one| one.work.trials.clone())
            .collect(),
        runs: Vec::new(),
        missing: last
            .iter()
            .flat_map(|one| one.work.missing.clone())
            .collect(),
        blind_spots: last
            .iter()
            .flat_map(|one| one.work.blind_spots.clone())
            .collect(),
    };
    fetch_runs(share_store, &found.sessions, results)?;
    let files = RecordFiles::at(results, &work.outline.system);
    RecordReport::of(
        work,
        &files,
        known,
        missing.into_iter().chain(damaged).collect(),
    )
}

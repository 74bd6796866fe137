//! What a shard of `gate --record` uploads, and the merge of all shards into one record.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::files::RecordFiles;
use super::report::RecordReport;
use crate::findings::known::KnownFindings;
use crate::gate::blind_spot::BlindSpot;
use crate::gate::log::GateTrial;
use crate::gate::merge::fetch_runs;
use crate::share::kind::JobKind;
use crate::share::planned::{PlannedShards, read_job};
use crate::share::session::ShardWork;
use crate::share::store::ShareStore;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordWork {
    pub outline: RecordOutline,
    /// The trials that this process has added.
    pub trials: Vec<GateTrial>,
    /// The IDs of the runs that it has kept.
    pub runs: Vec<String>,
    /// The name of each of its plans that has too few trials, and the reason.
    pub missing: Vec<(String, String)>,
    pub blind_spots: Vec<BlindSpot>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordOutline {
    pub system: String,
    /// The name of the build.
    pub build: String,
    /// The names of the plans of all shards.
    pub plans: Vec<String>,
}

impl ShardWork for RecordWork {
    const KIND: JobKind = JobKind::Record;

    fn outline(&self) -> &impl Serialize {
        &self.outline
    }

    fn runs(&self) -> impl Iterator<Item = &str> {
        self.runs.iter().map(String::as_str)
    }
}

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

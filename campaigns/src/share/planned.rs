//! Support for gates and replays, which are jobs with a fixed set of trials. Resumes a shard, and determines which
//! results a job is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use anyhow::ensure;
use keyquake_runner::with_causes;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::WorkDir;

use super::fetch::fetch_run;
use super::job::SharedJob;
use super::jobs::Job;
use super::kind::JobKind;
use super::results::SharedResults;
use super::session::{ShardSession, ShardWork};
use super::store::ShareStore;
use super::uploads::{Uploader, Uploads};

/// Starts uploading the results of this shard. If the shard is being rerun, also returns the work that its earlier
/// processes completed, oldest first, so that it need not be repeated.
///
/// # Errors
/// If the shared results location is unreachable, because the job cannot reach a verdict without it.
pub fn resume<W: ShardWork>(
    job: SharedJob,
    share_store: ShareStore,
    work: W,
    results: &Path,
    work_dir: &WorkDir,
) -> anyhow::Result<(Uploads<W>, Vec<W>)> {
    let started = Instant::now();
    let session = ShardSession::new(job.part.clone(), work);
    let mut found = SharedResults::<W>::read(&share_store, Some(&job.part.job), drop)?;
    for object in found.damaged {
        warn(format_args!("skipping {object}"));
    }
    found.sessions.retain(|other| {
        job.is_resumable && other.part == job.part && other.is_compatible(&session)
    });
    let earlier: Vec<W> = found.sessions.into_iter().map(|other| other.work).collect();
    job.print_status(
        BTreeSet::from_iter(earlier.iter().flat_map(W::runs)).len(),
        started,
    );
    let mut uploader = Uploader::new(share_store, session, results, work_dir);
    uploader.upload_records()?;
    Ok((uploader.start(job), earlier))
}

/// Returns the names of all gates or replays in a share, ordered by the start of their latest session.
pub fn job_names(share_store: &ShareStore, kind: JobKind) -> anyhow::Result<Vec<String>> {
    let mut latest: BTreeMap<String, String> = BTreeMap::new();
    for object in share_store.list(kind.folder())? {
        // The name contains the start time (see `ShardSession::prefix`), so no object has to be downloaded.
        let parts: Vec<&str> = object.name.split('/').collect();
        if let &[_, job, file] = parts.as_slice()
            && let Some(started) = file.split('-').nth(1)
        {
            let known = latest.entry(job.to_owned()).or_default();
            *known = started.to_owned().max(std::mem::take(known));
        }
    }
    let mut jobs: Vec<String> = latest.keys().cloned().collect();
    jobs.sort_by_key(|job| &latest[job]);
    Ok(jobs)
}

/// Reads a job for merging.
///
/// # Errors
/// If the share is unreachable, or the job has no readable session.
pub fn read_job<W: ShardWork>(
    share_store: &ShareStore,
    job: &str,
) -> anyhow::Result<SharedResults<W>> {
    let found = SharedResults::read(share_store, Some(job), drop)?;
    ensure!(
        !found.sessions.is_empty(),
        "none of the results of {} {job} could be read: {}",
        W::KIND,
        Vec::from_iter(found.damaged.iter().map(ToString::to_string)).join("; ")
    );
    Ok(found)
}

/// Downloads the runs of a gate or record into `results`.
pub fn fetch_runs<W: ShardWork>(
    share_store: &ShareStore,
    sessions: &[ShardSession<W>],
    results: &Path,
) -> anyhow::Result<()> {
    let work_dir = WorkDir::open(results, ".gate", "gate or merge")?;
    for session in sessions {
        for id in session.work.runs() {
            let object = |part| session.run_object(part, id);
            // A failed download does not affect the verdict, because the shard's status already includes the trial's
            // record.
            if let Err(error) = fetch_run(share_store, object, id, &work_dir, results) {
                warn(format_args!("run {id} is missing: {}", with_causes(&error)));
            }
        }
    }
    work_dir.end();
    Ok(())
}

/// The sessions from which the result of a gate or replay is computed.
pub struct PlannedShards<'a, W> {
    /// The sessions that have the same trials and number of shards as the most recently started one.
    pub job: Job<'a, W>,
    /// The latest session of each shard that started, preferring finished sessions. Each includes the results of the
    /// shard's earlier sessions.
    pub last: Vec<&'a ShardSession<W>>,
    /// Messages about unfinished shards. The list is empty if the job is complete.
    pub missing: Vec<String>,
}

impl<'a, W: ShardWork> PlannedShards<'a, W> {
    /// Selects the sessions to merge. `all` contains all sessions of one job, oldest first.
    ///
    /// # Panics
    /// If `all` is empty.
    pub fn of(all: &'a [ShardSession<W>]) -> Self {
        let latest = all.last().expect("a job has at least one session");
        let (sessions, others): (Vec<_>, Vec<_>) = all
            .iter()
            .partition(|session| session.is_compatible(latest));
        let name = &latest.part.job;
        let job = Job { name, sessions };
        let mut last = Vec::new();
        let (mut unstarted, mut unfinished, mut incompatible) =
            (Vec::new(), Vec::new(), Vec::new());
        for (number, sessions) in job.shards() {
            let session = sessions
                .into_iter()
                .max_by_key(|one| (one.is_done, one.began));
            match session {
                Some(session) if session.is_done => {}
                Some(_) => unfinished.push(number),
                None if others
                    .iter()
                    .any(|other| other.part.shard.number() == number) =>
                {
                    incompatible.push(number)
                }
                None => unstarted.push(number),
            }
            last.extend(session);
        }
        let states = [
            (unstarted, "never started"),
            (
                unfinished,
                "did not finish (they died or are still running)",
            ),
            (
                incompatible,
                "used different options or files than the most recently started shard",
            ),
        ];
        let missing = states
            .iter()
            .filter_map(|(numbers, state)| job.describe_shards(numbers, state))
            .map(|shards| format!("{shards}; run them as part of job {name}"))
            .collect();
        PlannedShards { job, last, missing }
    }
}

/// Returns each release that was tested with more than one binary within a job, along with a message. The verdict of
/// such a job does not apply to any single build.
///
/// Each item of `builds` has the form `RELEASE+RELEASE DIGEST`: the releases that use a binary, and that binary's
/// digest.
pub fn mixed_builds<'a>(builds: impl Iterator<Item = &'a String>) -> Vec<(&'a str, String)> {
    let mut digests: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (releases, digest) in builds.filter_map(|build| build.split_once(' ')) {
        for release in releases.split('+') {
            digests.entry(release).or_default().insert(digest);
        }
    }
    let several = digests.into_iter().filter(|(_, digests)| digests.len() > 1).map(|(release, digests)| {
        let digests: Vec<&str> = digests.into_iter().collect();
        let text = format!(
            "the shards used different binaries, so the verdict does not apply to a single build: {}",
            digests.join(", ")
        );
        (release, text)
    });
    several.collect()
}

//! The job that a process belongs to, and its shard.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use keyquake_results::counted;
use keyquake_trials::progress::note;
use keyquake_trials::{JobShard, Shard, clock};

use super::engine::SchedulerVariables;
use super::kind::JobKind;
use super::store::ShareStore;

/// The job and shard that this process runs, and where it uploads its results.
#[derive(Clone)]
pub struct SharedJob {
    /// The location of the share, as the user specified it.
    pub location: String,
    /// The name of the campaign file, without its extension.
    pub campaign: String,
    pub part: JobShard,
    /// The option or environment variable that specified the shard.
    pub shard_source: Option<&'static str>,
    /// Whether the job or shard was specified, so that a later process with the same job and shard can resume this one.
    pub is_resumable: bool,
}

impl SharedJob {
    /// Determines the job and shard for running `file`. If `shard` or `name` is `None`, it is taken from the job
    /// scheduler's environment variables.
    pub fn new(
        location: &str,
        shard: Option<Shard>,
        name: Option<&str>,
        file: &Path,
    ) -> anyhow::Result<SharedJob> {
        let environment = SchedulerVariables::of_this_process();
        let explicit = match shard {
            Some(shard) => Some((shard, "--shard")),
            None => environment.shard()?,
        };
        let campaign = plain(&file.file_stem().unwrap_or_default().to_string_lossy());
        let id = environment.job();
        let is_resumable = explicit.is_some() || id.is_some() || name.is_some();
        let job = match name {
            Some(job) => {
                ensure!(
                    plain(job) == job && !job.is_empty(),
                    "invalid --job {job:?}: a job name may contain only letters, digits, `.`, `_` and `-`"
                );
                job.to_owned()
            }
            None => {
                let id = id.unwrap_or_else(|| clock::timestamp().strftime("%Y-%m-%d").to_string());
                format!("{campaign}-{}", plain(&id))
            }
        };
        let shard = explicit.map_or(Shard::UNSHARDED, |(shard, _)| shard);
        Ok(SharedJob {
            location: location.to_owned(),
            campaign,
            part: JobShard { job, shard },
            shard_source: explicit.map(|(_, source)| source),
            is_resumable,
        })
    }

    /// Rejects a job name that is already used by a job of another kind, because `keyquake merge` could not tell the
    /// two jobs apart.
    pub fn check_name(&self, share_store: &ShareStore, own: JobKind) -> anyhow::Result<()> {
        let job = &self.part.job;
        let mut others = JobKind::ALL.into_iter().filter(|kind| *kind != own);
        let taken = others.find(|kind| {
            // Ignore errors here. An unreachable share is reported at the first upload.
            let objects = share_store.list(&format!("{}/{job}", kind.folder()));
            objects.is_ok_and(|objects| !objects.is_empty())
        });
        match taken {
            Some(kind) => bail!(
                "the shared results location {} already has a {kind} named {job}; use --job to give this {own} a \
                 different name",
                share_store.name()
            ),
            None => Ok(()),
        }
    }

    /// Prints the shard and the job, the number of `trials` that were read from the share, and the time since
    /// `started`.
    pub fn print_status(&self, trials: usize, started: Instant) {
        let JobShard { job, shard } = &self.part;
        let shard_source =
            (self.shard_source).map_or(String::new(), |source| format!(" (from {source})"));
        note(format_args!(
            "shard {shard}{shard_source} of job {job}: read {} from the shared results location {} in {:.1} s",
            counted(trials as u64, "trial"),
            self.location,
            started.elapsed().as_secs_f64()
        ));
    }

    /// Checks that a shard has completed. `uploaded` is an error if some of its results are not in the share.
    ///
    /// # Errors
    /// Fails if any results of this shard are missing from the share. The resulting exit code lets a scheduler rerun
    /// the shard.
    pub fn check_end(&self, uploaded: anyhow::Result<()>, is_done: bool) -> anyhow::Result<()> {
        let JobShard { job, shard } = &self.part;
        let result = uploaded.and_then(|()| {
            // A process that was started without a shard or job name cannot be resumed, so stopping it early is not an
            // error.
            ensure!(
                is_done || !self.is_resumable,
                "the shard was stopped before it finished"
            );
            Ok(())
        });
        result.with_context(|| format!("run shard {shard} of job {job} again"))
    }
}

/// Replaces special characters with `-`, so that the name is the same in every object store.
fn plain(name: &str) -> String {
    let is_plain = |ch: char| ch.is_ascii_alphanumeric() || "._-".contains(ch);
    let chars = name.chars();
    chars
        .map(|ch| if is_plain(ch) { ch } else { '-' })
        .collect()
}

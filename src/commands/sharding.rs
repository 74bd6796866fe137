//! The options `--share`, `--shard` and `--job` of campaigns, gates and replays.

use std::path::Path;

use anyhow::anyhow;
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::store::ShareStore;
use keyquake_results::shell_quote;

use crate::cli::ShareArgs;
use crate::exit::{Failure, input};

/// Returns the sharded job for `file`, or `None` if results are not shared. `--share` overrides `default_share`.
pub fn shared_job(
    args: &ShareArgs,
    file: &Path,
    default_share: Option<&String>,
) -> Result<Option<SharedJob>, Failure> {
    let job = match args.share.as_ref().or(default_share) {
        Some(location) => SharedJob::new(location, args.shard, args.job.as_deref(), file).map(Some),
        None if args.job.is_none() => Ok(None),
        None => Err(anyhow!(
            "--job requires --share, because it names the job under which shards upload their results"
        )),
    };
    job.map_err(input)
}

/// Opens the `--share` location that a job uploads to, and checks that the job's name is not taken by a job of another
/// kind. This function starts threads.
pub fn open_share_store(job: &SharedJob, kind: JobKind) -> Result<ShareStore, Failure> {
    let share_store = ShareStore::open(&job.location).map_err(input)?;
    job.check_name(&share_store, kind).map_err(input)?;
    Ok(share_store)
}

/// Formats the sharding options for a command line that reruns the same shard.
pub fn share_options(ShareArgs { shard, share, job }: &ShareArgs) -> impl Iterator<Item = String> {
    let options = [
        shard.map(|shard| format!("--shard {shard}")),
        share
            .as_ref()
            .map(|share| format!("--share {}", shell_quote(share.as_ref()))),
        job.as_ref().map(|job| format!("--job {job}")),
    ];
    options.into_iter().flatten()
}

//! Selects the job that `keyquake merge` merges.

use std::path::Path;

use anyhow::{Context, anyhow, ensure};
use keyquake_campaigns::share::job::SharedJob;
use keyquake_campaigns::share::kind::JobKind;
use keyquake_campaigns::share::planned::job_names;
use keyquake_campaigns::share::store::ShareStore;
use keyquake_plan::names::unknown;

use crate::cli::MergeArgs;
use crate::exit::{Failure, input};

/// Returns the kind and name of the selected job. All campaigns are merged together, so their name is empty.
pub fn merged_job(
    args: &MergeArgs,
    share_store: &ShareStore,
) -> Result<(JobKind, String), Failure> {
    let campaigns = (JobKind::Campaign, String::new());
    let planned = [
        (JobKind::Gate, job_names(share_store, JobKind::Gate)?),
        (JobKind::Record, job_names(share_store, JobKind::Record)?),
        (JobKind::Replay, job_names(share_store, JobKind::Replay)?),
    ];
    let planned = planned.iter().filter(|(_, jobs)| !jobs.is_empty());
    let first = planned.clone().next();
    let Some((kind, jobs)) = first else {
        return Ok(campaigns);
    };
    let has_campaigns = !share_store.list(JobKind::Campaign.folder())?.is_empty();
    if let Some(job) = &args.job {
        if let Some((kind, _)) = planned.clone().find(|(_, jobs)| jobs.contains(job)) {
            return Ok((*kind, job.clone()));
        }
        if has_campaigns {
            return Ok(campaigns);
        }
        let names: Vec<&str> = planned
            .flat_map(|(_, jobs)| jobs)
            .map(String::as_str)
            .collect();
        let error = anyhow!("unknown job {job} in {}", args.place);
        return Err(input(unknown(error, job, &names)));
    }
    // If campaigns and either records or replays have uploaded results, default to the campaigns, because merging them is the common
    // case.
    if *kind != JobKind::Gate && has_campaigns {
        return Ok(campaigns);
    }
    let job = own_or_latest(&args.place, jobs, has_campaigns).map_err(input)?;
    Ok((*kind, job))
}

/// Returns the job that matches the current scheduler job (such as a CI pipeline), or the latest job if there is no
/// scheduler.
fn own_or_latest(share: &str, jobs: &[String], has_campaigns: bool) -> anyhow::Result<String> {
    let latest = jobs.last().map_or("", String::as_str);
    ensure!(
        !has_campaigns,
        "{share} contains results of both gates and campaigns; choose a job with --job (the latest gate is \
         {latest})"
    );
    // Under a job scheduler, consider only the scheduler's current job, so that this build cannot pass on the results
    // of another build's gate.
    let file = "gate";
    match SharedJob::new(share, None, None, Path::new(file)) {
        Ok(own) if own.is_resumable => {
            let id = own.part.job.strip_prefix(file).unwrap_or_default();
            let own = jobs.iter().rfind(|job| job.ends_with(id)).with_context(|| {
                format!("no shard of the current scheduler job (…{id}) has started; use --job to choose \
                     another job, such as {latest}")
            })?;
            Ok(own.clone())
        }
        _ => Ok(latest.to_owned()),
    }
}

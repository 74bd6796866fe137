//! Combines the shards of a replay into one reproduction rate.

use std::path::Path;

use keyquake_plan::Plan;
use keyquake_runner::with_causes;
use keyquake_trials::progress::warn;

use super::frequencies;
use super::result::ReplayResult;
use super::shard::ReplayWork;
use super::subject::Subject;
use crate::share::planned::{PlannedShards, mixed_builds, read_job};
use crate::share::store::ShareStore;

/// Combines the trials of all shards of a job into one result, as if they had run on a single host. If the job is
/// complete, stores the reproduction rate in `results` for `keyquake findings pin`.
pub fn merge(share_store: &ShareStore, job: &str, results: &Path) -> anyhow::Result<ReplayResult> {
    let found = read_job::<ReplayWork>(share_store, job)?;
    let shards = PlannedShards::of(&found.sessions);
    // Take the plan and the finding from the shard that started last, and add the trials of all shards.
    let mut all = shards.job.latest().work.clone();
    for session in &shards.job.sessions {
        all.take_over(&session.work);
    }
    let tally = all.tally();

    let plan = Plan::parse(&all.outline.plan)?;
    let mut subject = Subject::of_kept(all.subject.clone(), plan.clone())?;
    subject.parallel = all.subject_parallel;
    let mut result = ReplayResult::new(&subject, &plan, tally, all.parallel)?;
    result.missing = shards.missing;
    for (release, text) in mixed_builds(all.builds.iter()) {
        result.missing.push(format!("release {release}: {text}"));
    }
    for object in &found.damaged {
        result.missing.push(format!("failed to read {object}"));
    }
    if all.is_unchanged
        && result.missing.is_empty()
        && let Some(frequency) = tally.frequency()
        && let Err(error) = frequencies::put_job(results, job, &subject.id, &plan, frequency)
    {
        warn(with_causes(&error));
    }
    Ok(result)
}

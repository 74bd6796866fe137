//! Merges the results that the shards of a campaign have uploaded. This collects their trial records, downloads a run
//! for each finding, and summarizes each job.

use std::collections::BTreeMap;
use std::path::Path;

use jiff::Timestamp;
use keyquake_runner::with_causes;
use keyquake_trials::read::read_trial;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{Coverage, TrialRecord};

use super::inconclusive::once;
use super::session::{self, CampaignJob, CampaignResults};
use super::summary::CampaignSummary;
use crate::findings::known::KnownFindings;
use crate::findings::store::TrialStore;
use crate::share::archive::RunPart;
use crate::share::fetch::fetch_run;
use crate::share::jobs::{Job, ShardState};
use crate::share::quota::{ShareQuota, data_sizes};
use crate::share::store::ShareStore;

/// The maximum number of trials that a job's summary lists.
const LISTED: usize = 1000;

/// Copies the records of all hosts into the local ledger.
pub fn join_records(found: &CampaignResults, store: &mut TrialStore) -> anyhow::Result<()> {
    let new = found.trials.values().filter(|trial| !store.has(&trial.id));
    // The trial's data stays on the host that ran it, so it uses no local disk space.
    let new = new.map(|trial| TrialRecord {
        data_bytes: None,
        ..trial.clone()
    });
    let new: Vec<TrialRecord> = new.collect();
    store.put_all(new)
}

/// Downloads the shortest run of each finding. Returns a message for each run that could not be downloaded.
pub fn fetch_runs(
    share_store: &ShareStore,
    found: &CampaignResults,
    known: &KnownFindings,
    store: &mut TrialStore,
    work_dir: &WorkDir,
    results: &Path,
) -> anyhow::Result<Vec<String>> {
    let mut missing = Vec::new();
    for (finding, _) in known.findings(found.trials.values()) {
        let id = &finding.shortest;
        let fetched = fetch_run(share_store, |part| part.object(id), id, work_dir, results);
        match fetched {
            Ok(Some(run)) => {
                if let Some(trial) = read_trial(&run)? {
                    store.put(trial)?;
                }
            }
            Ok(None) => {}
            Err(error) => missing.push(format!(
                "run {id} (the shortest run that shows finding {}): {}",
                finding.id,
                with_causes(&error)
            )),
        }
    }
    Ok(missing)
}

/// Deletes run data from the shared results location until its size is within the storage limit that the latest job
/// configured.
pub fn free_space(share_store: &ShareStore, found: &CampaignResults) -> anyhow::Result<()> {
    let Some(latest) = found.sessions.last() else {
        return Ok(());
    };
    let mut quota = ShareQuota::new(
        latest.work.keep,
        data_sizes(share_store)?,
        found.trials.values(),
    );
    let excess = quota.excess();
    excess
        .iter()
        .try_for_each(|id| share_store.remove(&RunPart::Data.object(id)))
}

/// Returns a summary of each job, oldest first. A summary includes only trials that started before the job finished, so
/// later trials do not change the summary.
pub fn summaries(
    found: &CampaignResults,
    known: &KnownFindings,
    now: Timestamp,
) -> Vec<(String, CampaignSummary)> {
    let mut trials: Vec<&TrialRecord> = found.trials.values().collect();
    trials.sort_by_key(|trial| (trial.started, &trial.id));
    let mut coverages: BTreeMap<String, (Coverage, usize)> = BTreeMap::new();
    let mut last_jobs: BTreeMap<String, Vec<&TrialRecord>> = BTreeMap::new();
    let jobs = Job::all(&found.sessions);
    let summary = |job: &CampaignJob<'_>| {
        let latest = &job.latest().work;
        let end = trials.partition_point(|trial| trial.started <= job.seen());
        let of_store = |from: usize| {
            let trials = trials[from.min(end)..end].iter().copied();
            trials.filter(|trial| trial.system == latest.system)
        };
        let (coverage, counted) = coverages.entry(latest.system.clone()).or_default();
        once(&of_store(*counted).collect::<Vec<_>>())
            .into_iter()
            .for_each(|trial| coverage.add(trial));
        *counted = end.max(*counted);
        let of_store: Vec<&TrialRecord> = of_store(0).collect();
        let is_own = |trial: &&&TrialRecord| {
            let part = trial.note.part.as_ref();
            part.is_some_and(|part| part.job == job.name)
        };
        let own: Vec<&TrialRecord> = of_store.iter().filter(is_own).copied().collect();
        let mut shards = session::shards(job, now);
        let mut trials_of: BTreeMap<u32, usize> = BTreeMap::new();
        for part in own.iter().filter_map(|trial| trial.note.part.as_ref()) {
            *trials_of.entry(part.shard.number()).or_default() += 1;
        }
        for shard in &mut shards {
            shard.trials = trials_of.get(&shard.number).copied().unwrap_or_default();
        }
        let notes = session::notes(job, &shards, found);
        let coverage = session::coverage(job, coverage.summary());
        let previous = last_jobs
            .insert(latest.campaign.clone(), own.clone())
            .unwrap_or_default();
        let mut summary = CampaignSummary::of(
            &of_store,
            &own,
            &previous,
            job.began(),
            &notes,
            known,
            coverage,
        );
        summary.more_trials = summary.all_trials.len().saturating_sub(LISTED);
        summary.all_trials.truncate(LISTED);
        let summary = CampaignSummary {
            in_progress: shards.iter().any(|shard| shard.state == ShardState::AtWork),
            command: job.sessions[0].work.command.clone(),
            ended: job.seen(),
            job: Some(job.name.to_owned()),
            shards,
            ..summary
        };
        (latest.campaign.clone(), summary)
    };
    jobs.iter().map(summary).collect()
}

/// Returns the summaries that determine the verdict: the `named` job, or else the latest job of each campaign file.
pub fn deciding<'a>(
    summaries: &'a [(String, CampaignSummary)],
    named: Option<&str>,
) -> Vec<&'a CampaignSummary> {
    let mut latest: BTreeMap<&str, &CampaignSummary> = BTreeMap::new();
    for (campaign, summary) in summaries {
        if named.is_none() || named == summary.job.as_deref() {
            latest.insert(campaign, summary);
        }
    }
    latest.into_values().collect()
}

//! Merges the results that the shards of campaigns have uploaded. This collects their trial records, downloads a run
//! for each finding, and summarizes each job. Only one job's records are in memory at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use keyquake_findings::stable_hash;
use keyquake_runner::with_causes;
use keyquake_trials::archive::RecordArchive;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{TrialRecord, clock};

use super::output;
use super::session::{self, CampaignJob, CampaignResults};
use super::summary::{CampaignSummary, SummarizedCampaign};
use crate::findings::catch_up::LedgerAccess;
use crate::findings::known::KnownFindings;
use crate::findings::store::TrialStore;
use crate::findings::totals::{CampaignId, TrialRow, TrialTotals};
use crate::share::archive::RunPart;
use crate::share::fetch::fetch_run;
use crate::share::jobs::{Job, ShardState};
use crate::share::kind::JobKind;
use crate::share::quota::{ShareQuota, data_sizes};
use crate::share::session::is_segment;
use crate::share::store::{ListedObject, ShareStore};

/// The maximum number of trials that a job's summary lists.
const LISTED: usize = 1000;

/// The sessions in a share, and the objects of each job.
pub struct SharedCampaigns<'a> {
    share_store: &'a ShareStore,
    /// Everything but the trial records.
    pub found: CampaignResults,
    objects: BTreeMap<String, Vec<ListedObject>>,
}

pub struct MergedCampaigns {
    /// The summaries that determine the verdict, each with the path of its page.
    pub deciding: Vec<(CampaignSummary, PathBuf)>,
    /// The number of trials in the share.
    pub trials: usize,
    /// A message for each run that could not be downloaded.
    pub missing: Vec<String>,
}

impl<'a> SharedCampaigns<'a> {
    pub fn open(share_store: &'a ShareStore) -> anyhow::Result<SharedCampaigns<'a>> {
        let (mut found, mut objects) = (CampaignResults::default(), BTreeMap::<_, Vec<_>>::new());
        let all = share_store.list(JobKind::Campaign.folder())?;
        let sessions = all
            .iter()
            .map(|one| one.name.clone())
            .filter(|name| !is_segment(name));
        found.read_objects(share_store, sessions.collect(), drop);
        for object in all {
            objects
                .entry(object.name.split('/').nth(1).unwrap_or_default().to_owned())
                .or_default()
                .push(object);
        }
        Ok(SharedCampaigns {
            share_store,
            found,
            objects,
        })
    }

    /// Merges all jobs. The verdict depends on the `named` job, or else on the latest job of each campaign file. The
    /// others are skipped if they have not changed since the last merge.
    pub fn merge(
        &mut self,
        named: Option<&str>,
        known: &KnownFindings,
        store: &mut TrialStore,
        work_dir: &WorkDir,
    ) -> anyhow::Result<MergedCampaigns> {
        let sessions = std::mem::take(&mut self.found.sessions);
        let jobs = Job::all(&sessions);
        let campaign = |job: &CampaignJob<'_>| job.latest().work.campaign.clone();
        let candidates = jobs
            .iter()
            .filter(|job| named.is_none_or(|named| named == job.name));
        let latest = BTreeMap::from_iter(candidates.map(|job| (campaign(job), job.name)));
        let digests = BTreeMap::from_iter(jobs.iter().map(|job| (job.name, self.digest(job))));
        let is_deciding = |name: &str| latest.values().any(|latest| *latest == name);
        let mut changed = Vec::from_iter(self.objects.keys().cloned());
        changed.retain(|name| {
            is_deciding(name)
                || digests
                    .get(&**name)
                    .is_none_or(|now| store.merged_jobs().get(name) != Some(now))
        });
        for name in &changed {
            self.add_records(name, store)?;
        }
        let missing = self.fetch_runs(known, store, work_dir)?;
        let (mut previous, mut deciding) = (BTreeMap::new(), Vec::new());
        for job in &jobs {
            let before = previous.insert(campaign(job), CampaignId::Job(job.name.to_owned()));
            if !changed.iter().any(|name| name == job.name) {
                continue;
            }
            let summary = self.summary(job, before.as_ref(), store, known)?;
            let page = output::write(&store.results, &summary)?;
            if !summary.in_progress
                && self
                    .found
                    .damaged
                    .iter()
                    .all(|one| one.job() != Some(job.name))
            {
                store
                    .merged_jobs()
                    .insert(job.name.to_owned(), digests[job.name]);
            }
            if is_deciding(job.name) {
                deciding.push((summary, page));
            }
        }
        store.save();
        self.found.sessions = sessions;
        let totals = store.totals();
        let trials = totals
            .rows
            .values()
            .filter(|row| self.has(totals, row))
            .count();
        Ok(MergedCampaigns {
            deciding,
            trials,
            missing,
        })
    }

    fn digest(&self, job: &CampaignJob<'_>) -> u64 {
        let objects = self.objects.get(job.name).into_iter().flatten();
        let sizes = BTreeSet::from_iter(objects.map(|one| (&one.name, one.bytes)));
        stable_hash(format!("{} {sizes:?}", job.seen()).as_bytes())
    }

    /// Returns whether a trial belongs to a job in the share.
    fn has(&self, totals: &TrialTotals, row: &TrialRow) -> bool {
        matches!(&totals.key(row).campaign, Some(CampaignId::Job(job)) if self.objects.contains_key(job))
    }

    /// Copies the records of a job to the results directory.
    fn add_records(&mut self, job: &str, store: &mut TrialStore) -> anyhow::Result<()> {
        let names = self
            .objects
            .get(job)
            .into_iter()
            .flatten()
            .map(|one| one.name.clone());
        let mut trials = Vec::new();
        self.found.read_objects(
            self.share_store,
            names.filter(|name| is_segment(name)).collect(),
            |more| trials.extend(more),
        );
        trials.sort_by(|one: &TrialRecord, other| one.id.cmp(&other.id));
        trials.dedup_by(|one, other| one.id == other.id);
        store.put_all(&trials)
    }

    /// Downloads the shortest run of each finding. Returns a message for each run that could not be downloaded.
    fn fetch_runs(
        &self,
        known: &KnownFindings,
        store: &mut TrialStore,
        work_dir: &WorkDir,
    ) -> anyhow::Result<Vec<String>> {
        let (totals, mut missing) = (store.totals(), Vec::new());
        for (finding, _) in totals.findings(known, &|row| self.has(totals, row)) {
            let Some(id) = finding.trials.iter().min_by_key(|id| totals.rows[*id].plan) else {
                continue;
            };
            if let Err(error) = fetch_run(
                self.share_store,
                |part| part.object(id),
                id,
                work_dir,
                &store.results,
            ) {
                missing.push(format!(
                    "run {id} (the shortest run that shows finding {}): {}",
                    finding.id,
                    with_causes(&error)
                ));
            }
        }
        store.catch_up(LedgerAccess::Write)?;
        Ok(missing)
    }

    /// Deletes run data from the share until its size is within the limit that the latest job configured.
    pub fn free_space(&self, totals: &TrialTotals) -> anyhow::Result<()> {
        let Some(latest) = self.found.sessions.last() else {
            return Ok(());
        };
        let is_shared = |id: &String| self.has(totals, &totals.rows[id]);
        let excess = ShareQuota::new(
            latest.work.keep,
            data_sizes(self.share_store)?,
            totals,
            is_shared,
        )
        .excess();
        excess
            .iter()
            .try_for_each(|id| self.share_store.remove(&RunPart::Data.object(id)))
    }

    /// Summarizes a job. Trials that started after it had finished are ignored.
    fn summary(
        &self,
        job: &CampaignJob<'_>,
        previous: Option<&CampaignId>,
        store: &TrialStore,
        known: &KnownFindings,
    ) -> anyhow::Result<CampaignSummary> {
        let system = &job.latest().work.system;
        // A host may have uploaded some of the job's trials with a later job.
        let own = store
            .totals()
            .campaign(Some(&CampaignId::Job(job.name.to_owned())))
            .ids;
        let records = RecordArchive::of(&store.results).records(&own)?;
        let trials = Vec::from_iter(records.iter().filter(|trial| trial.system == *system));
        let mut shards = session::shards(job, clock::timestamp());
        for shard in &mut shards {
            let parts = trials.iter().filter_map(|trial| trial.note.part.as_ref());
            shard.trials = parts
                .filter(|part| part.shard.number() == shard.number)
                .count();
        }
        let notes = &session::notes(job, &shards, &self.found);
        let campaign = SummarizedCampaign {
            system,
            began: job.began(),
            until: job.seen(),
            trials: &trials,
            previous,
            notes,
        };
        let mut summary = CampaignSummary::of(&campaign, store, known);
        summary.more_trials = summary.all_trials.len().saturating_sub(LISTED);
        summary.all_trials.truncate(LISTED);
        Ok(CampaignSummary {
            in_progress: shards.iter().any(|shard| shard.state == ShardState::AtWork),
            command: job.sessions[0].work.command.clone(),
            ended: job.seen(),
            job: Some(job.name.to_owned()),
            shards,
            ..summary
        })
    }
}

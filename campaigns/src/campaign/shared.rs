//! Reads the results of other hosts from a campaign's share, and starts uploading the results of this host.

use std::path::Path;
use std::time::{Duration, Instant};

use keyquake_findings::stable_hash;
use keyquake_runner::with_causes;
use keyquake_systems::SystemName;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{Coverage, TrialRecord};

use super::file::CampaignFile;
use super::inconclusive::{CampaignNotes, once};
use super::named::Untried;
use super::session::{CampaignResults, CampaignWork};
use crate::findings::store::{TrialStore, of_system};
use crate::share::job::SharedJob;
use crate::share::kind::JobKind;
use crate::share::quota::{ShareQuota, data_sizes};
use crate::share::session::ShardSession;
use crate::share::store::ShareStore;
use crate::share::uploads::{Uploader, Uploads};

/// An open share and its content.
pub struct OpenShare<'a> {
    job: &'a SharedJob,
    share_store: ShareStore,
    pub found: CampaignResults,
    /// False if the share was unreachable.
    is_read: bool,
}

impl<'a> OpenShare<'a> {
    /// Opens and reads the share, and adds the share's trials of `system` to `coverage`. Spawns threads. If the share
    /// is unreachable, this only prints a warning, and results are uploaded later.
    ///
    /// # Errors
    /// If the share cannot be used at all.
    pub fn open(
        job: &'a SharedJob,
        system: SystemName,
        coverage: &mut Coverage,
    ) -> anyhow::Result<OpenShare<'a>> {
        let started = Instant::now();
        let share_store = ShareStore::open(&job.location)?;
        let read = CampaignResults::read(&share_store, None, |trials| {
            let of_store: Vec<&TrialRecord> = of_system(trials.iter(), system).collect();
            let tried = once(&of_store).into_iter();
            tried.for_each(|trial| coverage.add(trial));
            trials.iter().map(TrialRecord::for_findings).collect()
        });
        if let Err(error) = &read {
            let error = with_causes(error);
            warn(format_args!(
                "{error}; continuing without knowing what other hosts have already tested"
            ));
        }
        let is_read = read.is_ok();
        let found = read.unwrap_or_default();
        for damaged in &found.damaged {
            warn(format_args!("skipping {damaged}"));
        }
        if is_read {
            job.check_name(&share_store, JobKind::Campaign)?;
        }
        job.print_status(found.trials.len(), started);
        Ok(OpenShare {
            job,
            share_store,
            found,
            is_read,
        })
    }

    /// Returns the remainder of the time budget `time` for a shard that is being resumed. The time spent in interrupted
    /// sessions since the shard last finished is subtracted.
    pub fn time_left(&self, time: Duration) -> Duration {
        let is_own =
            |session: &&ShardSession<_>| self.job.is_resumable && session.part == self.job.part;
        let own = self.found.sessions.iter().filter(is_own);
        let used = own.fold(Duration::ZERO, |used, session| {
            let worked = session.seen.duration_since(session.began);
            if session.is_done {
                Duration::ZERO
            } else {
                used + Duration::try_from(worked).unwrap_or_default()
            }
        });
        time.saturating_sub(used)
    }

    /// Returns the number of trials that this shard ran in earlier sessions.
    pub fn trials_before(&self) -> usize {
        let trials = self.found.trials.values();
        let own = trials.filter(|trial| trial.note.part.as_ref() == Some(&self.job.part));
        own.count()
    }

    /// Starts the session, and uploads the results that earlier campaigns could not upload. Adds the trials of all
    /// hosts to `store`. `configured` contains all values in the campaign file, even those that this host cannot test.
    pub fn upload(
        self,
        file: &CampaignFile,
        command: &str,
        configured: &Untried,
        results: &Path,
        work_dir: &WorkDir,
        store: &mut TrialStore,
    ) -> Uploads<CampaignWork> {
        let shard = self.job.part.shard;
        let found = &self.found;
        let work = CampaignWork {
            campaign: self.job.campaign.clone(),
            system: file.system.to_string(),
            command: command.to_owned(),
            machine: keyquake_runner::host().kind(),
            keep: file.keep,
            words: configured.clone(),
            notes: CampaignNotes {
                untried: configured.clone(),
                ..CampaignNotes::default()
            },
            ..CampaignWork::default()
        };
        let session = ShardSession::new(self.job.part.clone(), work);
        // If listing fails, assume that the share holds no data, which overestimates its free space.
        let mut data = data_sizes(&self.share_store).unwrap_or_default();
        data.retain(|id, _| shard.owns(stable_hash(id.as_bytes())));
        let keep = file.keep / u64::from(shard.total());
        let mut uploads = Uploader::new(self.share_store, session, results, work_dir)
            .with_ledger(ShareQuota::new(keep, data, found.trials.values()))
            .start(self.job.clone());
        let is_missing = |trial: &&TrialRecord| {
            let is_there = found.trials.contains_key(&trial.id) && found.stored.contains(&trial.id);
            trial.note.part.is_some() && !is_there && results.join(&trial.id).is_dir()
        };
        // If the share was unreadable, every trial appears to be missing. Upload only the trials of this shard in
        // that case.
        let may_be_missing =
            |trial: &&TrialRecord| self.is_read || trial.note.part.as_ref() == Some(&self.job.part);
        let missing = store.trials().filter(is_missing).filter(may_be_missing);
        missing.for_each(|trial| uploads.update(Some(trial), |work| work.trials += 1));
        store.add_others(self.found.trials);
        uploads
    }
}

//! Reads the results of other hosts from the share, which is the directory or bucket given by `--share`, and starts
//! uploading the results of this host.

use std::path::Path;
use std::time::{Duration, Instant};

use keyquake_findings::stable_hash;
use keyquake_runner::with_causes;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::WorkDir;

use super::file::CampaignFile;
use super::inconclusive::CampaignNotes;
use super::named::Untried;
use super::session::{CampaignResults, CampaignWork};
use crate::findings::store::TrialStore;
use crate::findings::totals::CampaignId;
use crate::share::job::SharedJob;
use crate::share::kind::JobKind;
use crate::share::quota::{ShareQuota, data_sizes};
use crate::share::session::ShardSession;
use crate::share::store::ShareStore;
use crate::share::uploads::{Uploader, Uploads};

/// An open shared results location, and the results that were read from it.
pub struct OpenShare<'a> {
    job: &'a SharedJob,
    share_store: ShareStore,
    pub found: CampaignResults,
    /// Whether the existing results could be read. False if the shared results location was unreachable.
    is_read: bool,
}

impl<'a> OpenShare<'a> {
    /// Opens and reads the shared results location, and adds its trials to the totals of `store`. Spawns threads. If
    /// the location is unreachable, this only prints a warning, and results are uploaded later.
    ///
    /// # Errors
    /// If the location cannot be used at all.
    pub fn open(job: &'a SharedJob, store: &mut TrialStore) -> anyhow::Result<OpenShare<'a>> {
        let started = Instant::now();
        let share_store = ShareStore::open(&job.location)?;
        let read = CampaignResults::read(&share_store, None, |trials| store.add_others(&trials));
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

    /// Returns how much of the time budget `time` is left. If this shard was interrupted and is being resumed, the time
    /// that it has already used is subtracted. A shard that finished gets the full budget again.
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

    /// Returns the number of trials that this shard ran before it was restarted.
    pub fn trials_before(&self) -> usize {
        let trials = self.found.trials.values();
        let own = trials.filter(|part| part.as_ref() == Some(&self.job.part));
        own.count()
    }

    /// Starts the upload thread, and queues the results that earlier campaigns could not upload.
    /// `configured` contains all values in the campaign file, even those that this host cannot test.
    pub fn upload(
        self,
        file: &CampaignFile,
        command: &str,
        configured: &Untried,
        results: &Path,
        work_dir: &WorkDir,
        store: &TrialStore,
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
        // If the existing run data can't be listed, assume that there is none. The storage limit may then be exceeded.
        let mut data = data_sizes(&self.share_store).unwrap_or_default();
        data.retain(|id, _| shard.owns(stable_hash(id.as_bytes())));
        let keep = file.keep / u64::from(shard.total());
        let mut uploads = Uploader::new(self.share_store, session, results, work_dir)
            .with_ledger(ShareQuota::new(keep, data, store.totals(), |id| {
                found.trials.contains_key(id)
            }))
            .start(self.job.clone());
        let totals = store.totals();
        let missing = totals.rows.iter().filter(|(id, row)| {
            matches!(totals.key(row).campaign, Some(CampaignId::Job(_)))
                && !(found.trials.contains_key(*id) && found.stored.contains(*id))
        });
        // If the uploaded results could not be read, every local trial appears to need uploading. In that case, upload
        // only the trials of this shard.
        let missing = missing.filter_map(|(id, _)| store.record(id));
        for trial in
            missing.filter(|trial| self.is_read || trial.note.part.as_ref() == Some(&self.job.part))
        {
            uploads.update(Some(&trial), |work| work.trials += 1);
        }
        uploads
    }
}

//! The share of a campaign: what other machines have left there, and what this one adds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use keyquake::with_causes;
use keyquake_systems::SystemName;
use keyquake_trials::{Coverage, CoverageSummary, TrialRecord, stable_hash};

use super::file::CampaignFile;
use super::lacks::{CampaignNotes, once};
use super::named::Untried;
use crate::clock;
use crate::findings::store::{TrialStore, of_system};
use crate::share::job::SharedJob;
use crate::share::kind::JobKind;
use crate::share::place::SharedPlace;
use crate::share::results::SharedResults;
use crate::share::room::SharedRoom;
use crate::share::session::ShardSession;
use crate::share::uploads::{Uploader, Uploads};

/// A share with what lies there.
pub struct OpenShare<'a> {
    job: &'a SharedJob,
    place: SharedPlace,
    pub found: SharedResults,
    /// False if it could not be reached.
    is_read: bool,
}

impl<'a> OpenShare<'a> {
    /// Opens the share and reads it; what was tried on a store is added to the coverage. Starts threads. A share that can't be reached at this time is a warning: results
    /// are brought there later.
    ///
    /// # Errors
    /// When the share can't be used at all.
    pub fn open(
        job: &'a SharedJob,
        system: SystemName,
        coverage: &mut Coverage,
    ) -> anyhow::Result<OpenShare<'a>> {
        let began = Instant::now();
        let place = SharedPlace::open(&job.place)?;
        let read = SharedResults::read(&place, |trials| {
            let of_store: Vec<&TrialRecord> = of_system(trials.iter(), system).collect();
            let tried = once(&of_store).into_iter();
            tried.for_each(|trial| coverage.add(trial));
            trials.iter().map(TrialRecord::for_findings).collect()
        });
        if let Err(error) = &read {
            eprintln!(
                "warning: {}; this campaign does not know what others have tried",
                with_causes(error)
            );
        }
        let is_read = read.is_ok();
        let found = read.unwrap_or_default();
        for damaged in &found.damaged {
            eprintln!(
                "warning: {} in the share is left out: {}",
                damaged.name, damaged.why
            );
        }
        if is_read {
            job.check_name(&place, JobKind::Campaign)?;
        }
        job.tell(found.trials.len(), began);
        Ok(OpenShare {
            job,
            place,
            found,
            is_read,
        })
    }

    /// The rest of a time that earlier sessions of this shard have left: those since the last one that came to its end.
    pub fn time_left(&self, time: Duration) -> Duration {
        let own = self
            .found
            .sessions
            .iter()
            .filter(|one| one.part == self.job.part);
        let mut own: Vec<&ShardSession> = own.filter(|_| self.job.is_one_of_its_kind).collect();
        own.sort_by_key(|session| session.began);
        let used = own.into_iter().fold(Duration::ZERO, |used, session| {
            let worked = session.seen.duration_since(session.began);
            match session.is_done {
                true => Duration::ZERO,
                false => used + Duration::try_from(worked).unwrap_or_default(),
            }
        });
        time.saturating_sub(used)
    }

    /// The number of trials that this shard has run in earlier sessions.
    pub fn trials_before(&self) -> usize {
        let trials = self.found.trials.values();
        let own = trials.filter(|trial| trial.note.part.as_ref() == Some(&self.job.part));
        own.count()
    }

    /// Begins to bring results, first those of earlier campaigns that could not be brought. The trials of all machines are
    /// added to `store`.
    pub fn upload(
        self,
        file: &CampaignFile,
        about: SessionOf<'_>,
        store: &mut TrialStore,
    ) -> Uploads {
        let shard = self.job.part.shard;
        let found = &self.found;
        let now = clock::timestamp();
        let session = ShardSession {
            format: ShardSession::FORMAT,
            mark: about.mark.to_owned(),
            part: self.job.part.clone(),
            campaign: self.job.campaign.clone(),
            system: file.system.to_string(),
            command: about.command.to_owned(),
            machine: keyquake::host().kind(),
            began: now,
            seen: now,
            is_done: false,
            trials: 0,
            keep: file.keep,
            words: about.words.clone(),
            notes: CampaignNotes {
                untried: about.words,
                ..CampaignNotes::default()
            },
            coverage: CoverageSummary::default(),
        };
        // Without the list there seems to be more room than there is.
        let data = self.place.list("data").unwrap_or_default().into_iter();
        let data = data.filter_map(|object| {
            let id = object
                .name
                .strip_prefix("data/")?
                .strip_suffix(".tar.zst")?;
            let is_own = shard.owns(stable_hash(id.as_bytes()));
            is_own.then(|| (id.to_owned(), object.bytes))
        });
        let data: BTreeMap<String, u64> = data.collect();
        let keep = file.keep / u64::from(shard.total());
        let uploads = Uploads::start(Uploader {
            room: SharedRoom::new(keep, data, found.trials.values()),
            place: self.place,
            results: about.results.to_owned(),
            packed: about.packed,
            session,
        });
        let is_missing = |trial: &&TrialRecord| {
            let is_there = found.trials.contains_key(&trial.id) && found.stored.contains(&trial.id);
            trial.note.part.is_some() && !is_there && about.results.join(&trial.id).is_dir()
        };
        // Where the share could not be read, all seem to be missing: those of this shard may really be.
        let may_be_missing =
            |trial: &&TrialRecord| self.is_read || trial.note.part.as_ref() == Some(&self.job.part);
        let missing = store.trials().filter(is_missing).filter(may_be_missing);
        missing.for_each(|trial| uploads.trial(trial));
        store.add_others(self.found.trials);
        uploads
    }
}

/// What a session is about.
pub struct SessionOf<'a> {
    pub mark: &'a str,
    pub command: &'a str,
    /// All words of the campaign file, also those that this machine can't try.
    pub words: Untried,
    pub results: &'a Path,
    /// The file in which a run is packed.
    pub packed: PathBuf,
}

//! Uploads a shard's status (its session) and its runs in the background. Results that cannot be uploaded remain in the
//! local results directory.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use keyquake_judge::Verdict;
use keyquake_results::{RunDir, Runs, counted};
use keyquake_runner::with_causes;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::WorkDir;
use keyquake_trials::{Segment, TrialRecord, clock};

use super::archive::{RunPart, pack};
use super::job::SharedJob;
use super::quota::ShareQuota;
use super::run_queue::RunQueue;
use super::session::{HEARTBEAT, ShardSession, ShardWork};
use super::store::ShareStore;

/// The maximum number of records in one object. The last object is rewritten after each trial.
const SEGMENT: usize = 250;
/// The maximum number of attempts for each upload that is still pending after the last trial.
const ATTEMPTS: usize = 3;
/// The delay after a failed upload.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A handle to the upload thread.
pub struct Uploads<W> {
    job: SharedJob,
    /// The suffix that the session's run IDs must have.
    pub mark: String,
    work: W,
    inbox: Sender<Message<W>>,
    worker: JoinHandle<anyhow::Result<()>>,
}

enum Message<W> {
    Update(W, Option<Box<TrialRecord>>),
    End { is_done: bool },
}

/// The state of the upload thread.
pub struct Uploader<W> {
    share_store: ShareStore,
    session: ShardSession<W>,
    /// The directory of the local runs.
    results: PathBuf,
    /// The temporary file for the archive of a run.
    packed: PathBuf,
    /// The trial records to upload. It is `None` for gates and replays, which have so few trials that the session
    /// itself holds them.
    ledger: Option<SharedLedger>,
    /// Whether the session or the records changed since their last upload.
    is_changed: bool,
    runs: RunQueue,
    /// When to retry, if the last upload failed.
    retry_at: Option<Instant>,
}

/// The trial records of a campaign's session, and the storage limit for its runs.
struct SharedLedger {
    /// The batches of trial records that may have changed since they were last uploaded. New records go into the last
    /// batch, which always exists.
    segments: VecDeque<Segment>,
    /// The sequence number of the first batch in `segments`.
    first: usize,
    quota: ShareQuota,
}

impl<W: ShardWork> Uploads<W> {
    /// Updates the session and schedules its upload. If `trial` is given, its run is then uploaded from the local
    /// results directory.
    pub fn update(&mut self, trial: Option<&TrialRecord>, change: impl FnOnce(&mut W)) {
        change(&mut self.work);
        let trial = trial.cloned().map(Box::new);
        // If the thread has panicked, `end` reports it.
        let _ = self.inbox.send(Message::Update(self.work.clone(), trial));
    }

    /// Waits for the remaining uploads. `is_done` is false if the shard was interrupted.
    ///
    /// # Errors
    /// If the shard must run again, because it was interrupted or the share is unreachable.
    pub fn end(self, is_done: bool) -> anyhow::Result<()> {
        let _ = self.inbox.send(Message::End { is_done });
        let joined = self.worker.join();
        let uploaded = joined.unwrap_or_else(|_| {
            bail!("the last results may be missing from the shared results location")
        });
        self.job.check_end(uploaded, is_done)
    }
}

impl<W: ShardWork> Uploader<W> {
    pub fn new(
        share_store: ShareStore,
        session: ShardSession<W>,
        results: &Path,
        work_dir: &WorkDir,
    ) -> Self {
        Uploader {
            share_store,
            session,
            results: results.to_owned(),
            packed: work_dir.results().join("packed"),
            ledger: None,
            is_changed: true,
            runs: RunQueue::default(),
            retry_at: None,
        }
    }

    /// Makes the uploader also upload each trial's record, and limit run data to `quota`.
    pub fn with_ledger(mut self, quota: ShareQuota) -> Self {
        self.ledger = Some(SharedLedger {
            segments: [Segment::default()].into(),
            first: 1,
            quota,
        });
        self
    }

    /// Starts the upload thread.
    pub fn start(self, job: SharedJob) -> Uploads<W> {
        let (inbox, messages) = mpsc::channel();
        Uploads {
            job,
            mark: self.session.mark.clone(),
            work: self.session.work.clone(),
            inbox,
            worker: thread::spawn(move || self.run(&messages)),
        }
    }

    fn run(mut self, messages: &Receiver<Message<W>>) -> anyhow::Result<()> {
        let is_done = loop {
            let has_work = self.has_work();
            let timeout = match self.retry_at {
                // Wait until a fixed deadline, because a relative timeout would restart with every message and might
                // never expire.
                Some(retry_at) => retry_at.saturating_duration_since(Instant::now()),
                None if has_work => Duration::ZERO,
                None => HEARTBEAT.unsigned_abs(),
            };
            match messages.recv_timeout(timeout) {
                Ok(Message::End { is_done }) => break is_done,
                Ok(Message::Update(work, trial)) => {
                    (self.session.work, self.is_changed) = (work, true);
                    if let Some(trial) = trial {
                        self.enqueue(*trial);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    // If there is nothing else to upload, upload the unchanged status as a heartbeat.
                    self.is_changed |= !has_work;
                    // A failed upload stays queued, and is retried later.
                    let _ = self.step();
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        };
        self.runs.retry_rejected();
        if !self.runs.is_empty() {
            let runs = counted(self.runs.len() as u64, "run");
            print_timestamped(format_args!(
                "uploading {runs} to the shared results location {}",
                self.share_store.name()
            ));
        }
        self.flush()?;
        // Only warn about run archives that could not be uploaded. The verdict is computed from the trial records
        // alone, and rerunning the shard would not help.
        for archive in self.runs.rejected() {
            print_timestamped(format_args!(
                "warning: the shared results location {} repeatedly rejected the upload of {}; the run is still \
                 available locally in {}",
                self.share_store.name(),
                self.session.run_object(archive.part, &archive.trial.id),
                self.results.display()
            ));
        }
        // Upload the `is_done` flag last. Once it is set, rerunning the shard starts over with the full time budget
        // instead of resuming.
        (self.session.is_done, self.is_changed) = (is_done, true);
        self.flush()
    }

    fn flush(&mut self) -> anyhow::Result<()> {
        while self.has_work() {
            let mut uploaded = self.step();
            for _ in 1..ATTEMPTS {
                if uploaded.is_err() {
                    clock::sleep(RETRY_DELAY);
                    uploaded = self.step();
                }
            }
            uploaded.with_context(|| self.describe_pending())?;
        }
        Ok(())
    }

    fn has_work(&self) -> bool {
        self.is_changed || !self.runs.is_empty()
    }

    fn describe_pending(&self) -> String {
        if self.ledger.is_none() {
            return "some results of this shard were not uploaded to the shared results location"
                .to_owned();
        }
        let what = match self.runs.len() as u64 {
            0 => "the last results are".to_owned(),
            1 => "1 trial is".to_owned(),
            left => format!("{} are", counted(left, "trial")),
        };
        format!(
            "{what} not in the shared results location {}; the next campaign will retry the upload from {}",
            self.share_store.name(),
            self.results.display()
        )
    }

    fn enqueue(&mut self, trial: TrialRecord) {
        if let Some(SharedLedger { segments, .. }) = &mut self.ledger {
            if segments
                .back()
                .is_none_or(|last| last.trials.len() >= SEGMENT)
            {
                segments.push_back(Segment::default());
            }
            let segment = segments.back_mut().expect("a segment exists");
            segment.trials.push(trial.clone());
        }
        self.runs.push(trial, RunPart::Results);
    }

    /// Uploads the trial records if they changed, and otherwise the next run archive. Records come first because the
    /// verdict is computed from them alone, so a trial counts even if the process is killed before its run is uploaded.
    fn step(&mut self) -> anyhow::Result<()> {
        let uploaded = if self.is_changed {
            self.upload_records()
        } else {
            self.upload_next_archive()
        };
        if let Err(error) = &uploaded
            && self.retry_at.is_none()
        {
            let error = with_causes(error);
            print_timestamped(format_args!("warning: {error}; the upload will be retried"));
        }
        self.retry_at = uploaded.is_err().then(|| Instant::now() + RETRY_DELAY);
        uploaded
    }

    /// Uploads the trial records and the session, without retries.
    pub fn upload_records(&mut self) -> anyhow::Result<()> {
        let Uploader {
            share_store,
            session,
            ..
        } = self;
        while let Some(ledger) = &mut self.ledger {
            let segment = &ledger.segments[0];
            if !segment.trials.is_empty() || !segment.stored.is_empty() {
                share_store.put(&session.segment(ledger.first), segment.to_bytes()?)?;
            }
            if ledger.segments.len() == 1 {
                break;
            }
            ledger.segments.pop_front();
            ledger.first += 1;
        }
        session.seen = clock::timestamp();
        share_store.put(&session.object(), serde_json::to_vec_pretty(session)?)?;
        self.is_changed = false;
        Ok(())
    }

    fn upload_next_archive(&mut self) -> anyhow::Result<()> {
        let Some(archive) = self.runs.pop() else {
            return Ok(());
        };
        let uploaded = self.upload_archive(&archive.trial, archive.part);
        if uploaded.is_err() {
            self.runs.failed(archive);
            // Upload the shard's status before retrying the archive. If the shared results location is down, that
            // upload fails first, so the outage does not use up this archive's attempts.
            self.is_changed = true;
        }
        uploaded
    }

    fn upload_archive(&mut self, trial: &TrialRecord, part: RunPart) -> anyhow::Result<()> {
        // The run may have been deleted since it was queued.
        let Ok(run) = Runs::at(&self.results).find(&trial.id) else {
            return Ok(());
        };
        let needs_data = match &self.ledger {
            Some(ledger) => run.has_data() && ledger.quota.wants(trial),
            None => trial.verdict != Some(Verdict::Valid),
        };
        if part == RunPart::Results {
            self.upload_part(&run, part)?;
            if needs_data {
                self.runs.push(trial.clone(), RunPart::Data);
                return Ok(());
            }
        } else if needs_data
            && let Some(bytes) = self.upload_part(&run, part)?
            && let Some(ledger) = &mut self.ledger
        {
            for id in ledger.quota.add(trial, bytes) {
                self.share_store.remove(&RunPart::Data.object(&id))?;
            }
        }
        let segments = self.ledger.as_mut().map(|ledger| &mut ledger.segments);
        if let Some(segment) = segments.and_then(VecDeque::back_mut) {
            segment.stored.insert(trial.id.clone());
            self.is_changed = true;
        }
        Ok(())
    }

    /// Returns the size of the uploaded archive, or `None` if the run could not be archived.
    fn upload_part(&self, run: &RunDir, part: RunPart) -> anyhow::Result<Option<u64>> {
        if let Err(error) = pack(run, part, &self.packed) {
            // A campaign may delete the data concurrently to free disk space.
            if part == RunPart::Results || run.has_data() {
                print_timestamped(format_args!("warning: {}", with_causes(&error)));
            }
            return Ok(None);
        }
        let bytes = self.packed.metadata()?.len();
        self.share_store
            .put_file(&self.session.run_object(part, run.id()), &self.packed)?;
        Ok(Some(bytes))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use keyquake_trials::Shard;
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::share::kind::JobKind;

    #[derive(Clone, Serialize, Deserialize)]
    struct Work {}

    impl ShardWork for Work {
        const KIND: JobKind = JobKind::Gate;
    }

    /// Returns an uploader for the runs in `results`, with the share in its subdirectory `share`.
    fn uploader(results: &Path) -> (Uploader<Work>, SharedJob, WorkDir) {
        let share = results.join("share");
        let name = share.to_str().unwrap();
        let job = SharedJob::new(
            name,
            Some(Shard::UNSHARDED),
            Some("job"),
            Path::new("gate.toml"),
        )
        .unwrap();
        let session = ShardSession::new(job.part.clone(), Work {});
        let work_dir = WorkDir::open(results, ".gate", "gate").unwrap();
        let share_store = ShareStore::open(name).unwrap();
        (
            Uploader::new(share_store, session, results, &work_dir),
            job,
            work_dir,
        )
    }

    #[test]
    fn a_rejected_archive_blocks_no_other_upload() {
        let dir = tempfile::tempdir().unwrap();
        let (mut uploader, _, _work_dir) = uploader(dir.path());
        let mut objects = Vec::new();
        for id in ["a", "b", "c"] {
            fs::create_dir(dir.path().join(id)).unwrap();
            for file in ["run.json", "history.kqh"] {
                fs::write(dir.path().join(id).join(file), "{}").unwrap();
            }
            uploader.enqueue(TrialRecord {
                id: id.to_owned(),
                ..TrialRecord::default()
            });
            for part in [RunPart::Results, RunPart::Data] {
                let object = uploader.session.run_object(part, id);
                objects.push(dir.path().join("share").join(object));
            }
        }
        // A directory at the path of the first run's data archive makes every attempt to upload it fail.
        let rejected = objects.remove(1);
        fs::create_dir_all(rejected.join("obstacle")).unwrap();

        let steps = (0..50).take_while(|_| {
            let _ = uploader.step();
            uploader.has_work()
        });
        assert!(steps.count() < 50, "the uploader never gave up");
        assert!(objects.iter().all(|object| object.is_file()));
        assert_eq!(uploader.runs.rejected().len(), 1);

        fs::remove_dir_all(&rejected).unwrap();
        uploader.runs.retry_rejected();
        uploader.flush().unwrap();
        assert!(rejected.is_file());
    }

    #[test]
    fn a_failed_upload_is_retried_while_results_keep_arriving() {
        let dir = tempfile::tempdir().unwrap();
        let share = dir.path().join("share");
        let (mut uploader, job, _work_dir) = uploader(dir.path());
        let object = share.join(uploader.session.object());

        // A regular file in place of the directory makes the first upload fail.
        let obstacle = share.join(Work::KIND.folder());
        fs::write(&obstacle, "").unwrap();
        assert!(uploader.step().is_err());
        fs::remove_file(obstacle).unwrap();

        let mut uploads = uploader.start(job);
        let deadline = Instant::now() + Duration::from_secs(120);
        while !object.exists() {
            assert!(Instant::now() < deadline, "the upload was not retried");
            uploads.update(None, |_| {});
            thread::sleep(Duration::from_millis(100));
        }
        uploads.end(true).unwrap();
    }
}

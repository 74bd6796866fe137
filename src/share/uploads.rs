//! Brings results to the share while trials go on. What can't be brought stays in the local results.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, bail};
use keyquake::with_causes;
use keyquake_results::{RunFolder, Runs, counted};
use keyquake_trials::{CoverageSummary, Segment, TrialRecord};

use super::archive::{RunPart, pack};
use super::last_tries::try_again;
use super::place::SharedPlace;
use super::room::SharedRoom;
use super::session::{SIGN_OF_LIFE, ShardSession};
use crate::campaign::lacks::CampaignNotes;
use crate::clock;
use crate::trials::progress::say;

/// Records in one file: it is written again after each trial.
const SEGMENT: usize = 250;

/// The thread that writes to the share.
pub struct Uploads {
    inbox: Sender<News>,
    worker: JoinHandle<anyhow::Result<()>>,
}

enum News {
    Trial(Box<TrialRecord>),
    Progress(Box<(CampaignNotes, CoverageSummary)>),
    End { is_done: bool },
}

/// What the thread works on.
pub struct Uploader {
    pub place: SharedPlace,
    /// The folder of the local runs.
    pub results: PathBuf,
    /// The file in which a run is packed.
    pub packed: PathBuf,
    pub session: ShardSession,
    pub room: SharedRoom,
}

struct Work {
    uploader: Uploader,
    /// Records that are not in the share, and before them those that the next file of records goes on with.
    segments: VecDeque<Segment>,
    /// The number of the first of them.
    first: usize,
    is_changed: bool,
    /// Trials without a run folder in the share.
    runs: VecDeque<TrialRecord>,
    /// Whether the share could not be reached the last time.
    is_cut_off: bool,
}

impl Uploads {
    pub fn start(uploader: Uploader) -> Uploads {
        let (inbox, news) = mpsc::channel();
        let work = Work {
            uploader,
            segments: [Segment::default()].into(),
            first: 1,
            is_changed: true,
            runs: VecDeque::new(),
            is_cut_off: false,
        };
        let worker = thread::spawn(move || work.run(&news));
        Uploads { inbox, worker }
    }

    /// Brings a trial that has its folder in the local results.
    pub fn trial(&self, trial: &TrialRecord) {
        self.tell(News::Trial(Box::new(trial.clone())));
    }

    /// Brings what the campaign knows beside its trials.
    pub fn progress(&self, notes: &CampaignNotes, coverage: &CoverageSummary) {
        let known = (notes.clone(), coverage.clone());
        self.tell(News::Progress(Box::new(known)));
    }

    /// Waits until all is brought. `is_done`: the campaign was not stopped before its time.
    ///
    /// # Errors
    /// When the share can't be reached.
    pub fn end(self, is_done: bool) -> anyhow::Result<()> {
        self.tell(News::End { is_done });
        let ended = self.worker.join();
        ended.unwrap_or_else(|_| bail!("the last results may be missing in the share"))
    }

    fn tell(&self, news: News) {
        // The thread ends only after the last news.
        let _ = self.inbox.send(news);
    }
}

impl Work {
    fn run(mut self, news: &Receiver<News>) -> anyhow::Result<()> {
        let alive = SIGN_OF_LIFE.unsigned_abs();
        let mut is_done = None;
        while is_done.is_none() {
            let has_work = self.has_work();
            let wait = match has_work && !self.is_cut_off {
                true => Duration::ZERO,
                false => alive,
            };
            match news.recv_timeout(wait) {
                Ok(News::End { is_done: done }) => is_done = Some(done),
                Ok(news) => self.take(news),
                Err(RecvTimeoutError::Timeout) => {
                    // With nothing to do it is time for a sign of life.
                    self.is_changed |= !has_work;
                    // What failed is tried again later.
                    let _ = self.step();
                }
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
        }
        if !self.runs.is_empty() {
            say(format_args!(
                "bringing {} to the share {}",
                counted(self.runs.len() as u64, "run"),
                self.uploader.place.name()
            ));
        }
        self.bring_all()?;
        // Not before: a session that is done would leave the next one all of its time, and not just the rest.
        self.uploader.session.is_done = is_done == Some(true);
        self.is_changed = true;
        self.bring_all()
    }

    fn bring_all(&mut self) -> anyhow::Result<()> {
        while self.has_work() {
            try_again(|| self.step()).with_context(|| self.left())?;
        }
        Ok(())
    }

    fn has_work(&self) -> bool {
        self.is_changed || !self.runs.is_empty()
    }

    /// Says how many trials are missing in the share, and which folder has them.
    fn left(&self) -> String {
        let what = match self.runs.len() as u64 {
            0 => "the last results are".to_owned(),
            1 => "1 trial is".to_owned(),
            left => format!("{} are", counted(left, "trial")),
        };
        format!(
            "{what} not in the share {}, but stored in {}, from where the next campaign with these results brings them",
            self.uploader.place.name(),
            self.uploader.results.display()
        )
    }

    fn take(&mut self, news: News) {
        match news {
            News::Trial(trial) => {
                if self
                    .segments
                    .back()
                    .is_none_or(|last| last.trials.len() >= SEGMENT)
                {
                    self.segments.push_back(Segment::default());
                }
                let segment = self.segments.back_mut().expect("one was just made");
                segment.trials.push((*trial).clone());
                self.uploader.session.trials += 1;
                self.runs.push_back(*trial);
                self.is_changed = true;
            }
            News::Progress(known) => {
                (self.uploader.session.notes, self.uploader.session.coverage) = *known;
                self.is_changed = true;
            }
            News::End { .. } => {}
        }
    }

    /// Brings the records, or else the next run.
    fn step(&mut self) -> anyhow::Result<()> {
        let done = match self.is_changed {
            true => self.write_records(),
            false => self.write_next_run(),
        };
        if let Err(error) = &done
            && !self.is_cut_off
        {
            say(format_args!(
                "warning: {}; results stay in {} until the share can be reached",
                with_causes(error),
                self.uploader.results.display()
            ));
        }
        self.is_cut_off = done.is_err();
        done
    }

    /// Records come before runs: a trial of a process that is killed counts.
    fn write_records(&mut self) -> anyhow::Result<()> {
        let Uploader { place, session, .. } = &mut self.uploader;
        while let Some(segment) = self.segments.front() {
            if !segment.trials.is_empty() || !segment.stored.is_empty() {
                place.put(&session.segment(self.first), segment.to_bytes()?)?;
            }
            if self.segments.len() == 1 {
                break;
            }
            self.segments.pop_front();
            self.first += 1;
        }
        session.seen = clock::timestamp();
        place.put(&session.file(), serde_json::to_vec_pretty(session)?)?;
        self.is_changed = false;
        Ok(())
    }

    fn write_next_run(&mut self) -> anyhow::Result<()> {
        let Some(trial) = self.runs.front().cloned() else {
            return Ok(());
        };
        // A run may have been deleted.
        if let Ok(run) = Runs::at(&self.uploader.results).find(&trial.id) {
            self.write_run(&trial, &run)?;
            if let Some(segment) = self.segments.back_mut() {
                segment.stored.insert(trial.id);
            }
            self.is_changed = true;
        }
        self.runs.pop_front();
        Ok(())
    }

    fn write_run(&mut self, trial: &TrialRecord, run: &RunFolder) -> anyhow::Result<()> {
        let Uploader {
            place,
            packed,
            room,
            ..
        } = &mut self.uploader;
        let put = |part: RunPart| -> anyhow::Result<Option<u64>> {
            // Data may be removed to make room while it is packed.
            if let Err(error) = pack(run, part, packed) {
                if part == RunPart::Results || run.has_data() {
                    say(format_args!("warning: {}", with_causes(&error)));
                }
                return Ok(None);
            }
            let bytes = packed.metadata()?.len();
            place.put_file(&part.object(run.id()), packed)?;
            Ok(Some(bytes))
        };
        put(RunPart::Results)?;
        if run.has_data()
            && room.wants(trial)
            && let Some(bytes) = put(RunPart::Data)?
        {
            for id in room.add(trial, bytes) {
                place.remove(&RunPart::Data.object(&id))?;
            }
        }
        Ok(())
    }
}

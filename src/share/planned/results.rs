//! Brings the results of a gate's or replay's shard to the share.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context;
use keyquake::with_causes;
use keyquake_results::RunFolder;

use super::session::{PlannedSession, PlannedWork};
use crate::clock;
use crate::exit::{Failure, input};
use crate::share::archive::{RunPart, pack};
use crate::share::job::SharedJob;
use crate::share::last_tries::try_again;
use crate::share::place::SharedPlace;
use crate::trials::progress::say;

pub struct PlannedResults<W> {
    job: SharedJob,
    place: SharedPlace,
    session: PlannedSession<W>,
    /// Runs that are not in the share, each with the part that it lacks there.
    waiting: VecDeque<(RunFolder, RunPart)>,
    /// The file in which a run is packed.
    packed: PathBuf,
    /// Whether the share could not be reached the last time.
    is_cut_off: bool,
}

impl<W: PlannedWork> PlannedResults<W> {
    /// Opens the share, writes that the shard has begun, and gives its earlier sessions, the oldest first. `mark` is that
    /// of the runs. Starts threads.
    ///
    /// # Errors
    /// When the share can't be reached: then there will be no verdict on the whole job.
    pub fn open(
        job: SharedJob,
        work: W,
        mark: &str,
        packed: PathBuf,
    ) -> Result<(PlannedResults<W>, Vec<PlannedSession<W>>), Failure> {
        let began = Instant::now();
        let place = SharedPlace::open(&job.place).map_err(input)?;
        job.check_name(&place, W::KIND).map_err(input)?;
        let session = PlannedSession::begin(job.part.clone(), mark, work);
        let (mut sessions, damaged) = PlannedSession::read_job(&place, &session.part.job)?;
        for object in damaged {
            eprintln!("warning: left out {object}");
        }
        sessions.retain(|one: &PlannedSession<W>| {
            job.is_one_of_its_kind && one.part == session.part && one.fits(&session)
        });
        let done = sessions.iter().flat_map(|session| session.work.runs());
        job.tell(done.collect::<BTreeSet<&str>>().len(), began);
        let mut results = PlannedResults {
            job,
            place,
            session,
            waiting: VecDeque::new(),
            packed,
            is_cut_off: false,
        };
        results.bring()?;
        Ok((results, sessions))
    }

    /// What the share is told of the work from the next result on.
    pub fn work(&mut self) -> &mut W {
        &mut self.session.work
    }

    /// Brings what has changed, and parts of runs. What can't be brought waits for the end.
    pub fn add(&mut self, runs: impl IntoIterator<Item = (RunFolder, RunPart)>) {
        self.waiting.extend(runs);
        if self.is_cut_off {
            return;
        }
        if let Err(error) = self.bring() {
            self.is_cut_off = true;
            say(format_args!(
                "warning: {}; it is tried again at the end",
                with_causes(&error)
            ));
        }
    }

    /// Brings what is left. `is_done`: the shard was not ended before.
    ///
    /// # Errors
    /// When the job lacks something of this shard, which has to run again.
    pub fn end(mut self, is_done: bool) -> anyhow::Result<()> {
        let mut brought = try_again(|| self.bring());
        if brought.is_ok() && is_done {
            self.session.is_done = true;
            brought = try_again(|| self.bring());
        }
        let brought = brought.context("not all of its results are in the share");
        self.job.check_end(brought, is_done)
    }

    /// Records come before runs: the verdict needs only them.
    fn bring(&mut self) -> anyhow::Result<()> {
        self.session.seen = clock::timestamp();
        let content = serde_json::to_vec_pretty(&self.session)?;
        self.place.put(&self.session.object(), content)?;
        while let Some((run, part)) = self.waiting.front() {
            match pack(run, *part, &self.packed) {
                Ok(()) => {
                    let object = self.session.run_object(*part, run.id());
                    self.place.put_file(&object, &self.packed)?;
                }
                Err(error) => say(format_args!("warning: {}", with_causes(&error))),
            }
            self.waiting.pop_front();
        }
        Ok(())
    }
}

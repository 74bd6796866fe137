//! Reads a finished run.

use std::io;
use std::path::{Path, PathBuf};

use elle_rs::history::file::{ReadError, Reader, TornTail};
use elle_rs::history::{Action, Event, Step, Value};

use crate::evidence::EvidenceIndex;
use crate::facts::{Facts, facts_path};
use crate::object_entry::object_entries;
use crate::observations::Observations;
use crate::operations::{OpenOperations, RecordedOperation};
use crate::timeline::Timeline;

/// The limit on the estimated size of the events held in memory. The checkers need as much memory again on top of this.
pub const EVENT_BYTES_MAX: u64 = 1 << 30;

/// Everything that a run recorded. The operations of a long run are reread from disk on demand.
#[derive(Default)]
pub struct RecordedRun {
    /// The path of `history.kqh`.
    pub path: PathBuf,
    /// The events in that file. Operations are only included if `is_whole` is set.
    pub events: Vec<Event>,
    /// Whether `events` includes the operations.
    pub is_whole: bool,
    /// The partial record at the end of a truncated history.
    pub torn: Option<TornTail>,
    pub facts: Facts,
    pub timeline: Timeline,
    /// The contents of `evidence.json`, or `None` if it is missing or unreadable.
    pub evidence: Option<EvidenceIndex>,
    /// Why `evidence.json` is unreadable. The histories can still prove a violation without it.
    pub evidence_error: Option<io::Error>,
    pub observations: Observations,
}

#[derive(Debug, thiserror::Error)]
pub enum ReadRunError {
    #[error(transparent)]
    History(#[from] ReadError),
    #[error("failed to read {}: {error}; restore it from a copy of the run", path.display())]
    File { path: PathBuf, error: io::Error },
}

impl RecordedRun {
    /// Reads the run that this history belongs to. A history outside of a run directory has no observations.
    pub fn read(history: &Path) -> Result<RecordedRun, ReadRunError> {
        Self::read_within(history, EVENT_BYTES_MAX)
    }

    /// Like [`RecordedRun::read`], but does not keep operations in memory.
    pub fn read_timeline(history: &Path) -> Result<RecordedRun, ReadRunError> {
        Self::read_within(history, 0)
    }

    fn read_within(history: &Path, limit: u64) -> Result<RecordedRun, ReadRunError> {
        let mut reader = Reader::open(history)?;
        let mut events = Vec::new();
        let (mut bytes, mut is_complete, mut end_ns) = (0, true, 0);
        let is_operation = |event: &Event| matches!(event, Event::Op(_));
        for event in reader.by_ref() {
            let event = event?;
            bytes += size_of_event(&event);
            end_ns = end_ns.max(event.time_ns());
            if is_complete && bytes > limit {
                is_complete = false;
                events.retain(|event| !is_operation(event));
                events.shrink_to_fit();
            }
            if is_complete || !is_operation(&event) {
                events.push(event);
            }
        }
        // Facts are written before their event. Reading them last ensures that every event has its facts, even if the
        // run is still in progress.
        Ok(RecordedRun {
            torn: reader.torn().copied(),
            is_whole: is_complete,
            ..Self::with_events(history, events, end_ns)?
        })
    }

    /// Like [`RecordedRun::read_timeline`], for a caller that already has the events up to `end_ns`.
    pub fn with_events(
        history: &Path,
        events: Vec<Event>,
        end_ns: u64,
    ) -> Result<RecordedRun, ReadRunError> {
        let path = facts_path(history);
        let facts = Facts::read(&path).map_err(|error| ReadRunError::File { path, error })?;
        let timeline = Timeline::of(&events, &facts);
        let (evidence, evidence_error) = match EvidenceIndex::read(&history.with_file_name("")) {
            Ok(evidence) => (evidence.map(EvidenceIndex::with_exit_codes), None),
            Err(error) => (None, Some(error)),
        };
        let mut run = RecordedRun {
            path: history.to_owned(),
            torn: None,
            timeline: Timeline { end_ns, ..timeline },
            observations: evidence.as_ref().map(Observations::of).unwrap_or_default(),
            evidence,
            evidence_error,
            events,
            is_whole: false,
            facts,
        };
        run.recover_log_lines();
        Ok(run)
    }

    /// Visits all events of `history.kqh`.
    pub fn each(&self, mut visit: impl FnMut(&Event)) -> Result<(), ReadError> {
        if self.is_whole {
            self.events.iter().for_each(visit);
            return Ok(());
        }
        Reader::open(&self.path)?.try_for_each(|event| event.map(|event| visit(&event)))
    }

    /// Visits each operation of a history once it is complete, or at the end if it never completes.
    ///
    /// `history` is the path of an object history in the run directory, or `None` for `history.kqh`.
    pub fn operations(
        &self,
        history: Option<&str>,
        visit: impl FnMut(RecordedOperation),
    ) -> Result<(), ReadRunError> {
        let mut open = OpenOperations::new(visit);
        let result = match history {
            None => self.each(|event| open.event(event)).map_err(Into::into),
            Some(name) => {
                let path = self.path.with_file_name(name);
                let result = object_entries(&path).and_then(|mut entries| {
                    entries.try_for_each(|entry| entry.map(|entry| open.entry(entry)))
                });
                result.map_err(|error| ReadRunError::File { path, error })
            }
        };
        open.finish();
        result
    }
}

/// Estimates the size of an event in memory, in bytes.
pub fn size_of_event(event: &Event) -> u64 {
    let mut bytes = size_of::<Event>();
    if let Event::Op(op) = event
        && let Action::Txn { steps } = &op.action
    {
        bytes += size_of_val(&steps[..]);
        for step in steps {
            if let Step::Read {
                list: Some(list), ..
            } = step
            {
                bytes += list.len() * size_of::<Value>();
            }
        }
    }
    bytes as u64
}

//! Puts all events of a run into a total order and writes them to disk.
//!
//! Each event gets its index and timestamp under one briefly held lock. A separate thread encodes, compresses and
//! writes the events. They reach the kernel within 100 ms, so killing keyquake with `kill -9` loses at most the last
//! 100 ms.
//!
//! Memory use is bounded, because recording blocks once 65,536 events are waiting for the disk. A write error is
//! reported by every later call and by [`Recorder::failed`], since a run must not continue without its history.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use elle_rs::history::{Action, Event, Kind, Op, OutageEvent, Phase, PhaseEvent};
use keyquake_record::{EventFacts, RevisionEntry, RevisionLine, WatchLag, WatchStall};
use tokio::sync::watch;

use crate::client::Completion;
use crate::operation::Operation;
use crate::revision_log::{RevisionLog, RevisionSink};

mod live;
mod objects;
mod unserved;
mod writer;

pub use live::{KindLive, Latency, Live, OpName, WorkloadLive};
use objects::ObjectEntry;
pub(crate) use objects::ObjectRecord;
pub use unserved::Unserved;

/// The directory next to `history.kqh` that holds the separate histories of individual workloads.
pub const HISTORIES: &str = "histories";

/// Returns the name of the file in [`HISTORIES`] for the workload at index `position` of the plan.
pub fn object_history(position: u16) -> String {
    format!("{position}.jsonl")
}

/// The maximum number of events that may be waiting for the disk.
const WAITING_MAX: usize = 65_536;

/// Records the history of a run. Clones are handles to the same recorder.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
}

/// An operation that has been invoked but has not completed.
///
/// Recording the completion consumes this value, so an operation cannot complete twice or without an invocation.
#[must_use = "an operation that is never completed stays open in the history"]
#[derive(Debug)]
pub struct Invocation {
    workload: u16,
    process: u32,
    node: Option<u16>,
    command: Option<String>,
    operation: Operation,
    index: u64,
    time_ns: u64,
}

impl Invocation {
    pub fn operation(&self) -> &Operation {
        &self.operation
    }

    /// Returns the index of the invocation in its history.
    pub fn index(&self) -> u64 {
        self.index
    }
}

#[derive(Clone, Debug)]
pub struct Summary {
    pub events: u64,
    /// The size of the history file in bytes.
    pub bytes: u64,
    /// The final counters and latencies.
    pub live: Live,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum RecordError {
    /// Writing to disk failed. The most recent events may be lost.
    #[error(
        "failed to write the history: {0}; the run cannot continue without it, so free up or replace the disk that \
         holds the run directory and try again"
    )]
    Write(String),
    #[error("cannot record an event after the run has ended and its history is closed")]
    Closed,
}

struct Shared {
    queue: Mutex<EventQueue>,
    /// Signaled to wake the writer thread before its next periodic flush.
    work: Condvar,
    /// Signaled when the writer has taken the waiting events.
    has_capacity: Condvar,
    live: Mutex<live::Counters>,
    start: Instant,
    next_process: AtomicU32,
    completed: AtomicU64,
    failure: watch::Sender<Option<RecordError>>,
    thread: Mutex<Option<JoinHandle<io::Result<u64>>>>,
    summary: Mutex<Option<Summary>>,
}

/// An entry in the writer thread's queue.
enum Entry {
    Event(Event),
    /// An event with its structured details. It is boxed, because it is rare and large.
    WithFacts(Box<(Event, EventFacts)>),
    /// An entry for a workload's own history.
    Object(ObjectEntry),
    /// A line for the revision log.
    Revision(RevisionLine),
}

/// The part of the recorder that the lock protects.
#[derive(Default)]
struct EventQueue {
    next_index: u64,
    /// The next event index of each workload that has its own history, keyed by workload index.
    next_of_objects: BTreeMap<u16, u64>,
    waiting: Vec<Entry>,
    /// All events so far, except for operations.
    timeline: Vec<Event>,
    watch_lag: WatchLag,
    closed: bool,
    failed: Option<String>,
}

impl EventQueue {
    fn ensure_open(&self) -> Result<(), RecordError> {
        match &self.failed {
            Some(reason) => Err(RecordError::Write(reason.clone())),
            None if self.closed => Err(RecordError::Closed),
            None => Ok(()),
        }
    }
}

/// Locks a mutex and ignores poisoning. The guarded data is always valid, and a panic elsewhere must not lose the
/// history.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Recorder {
    /// Starts a history in a new file. Timestamps are relative to `start`. Fails if the file exists, so that a
    /// history is never overwritten.
    pub fn create(path: &Path, start: Instant) -> io::Result<Self> {
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(path)
            .map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("failed to create the history {}: {error}", path.display()),
                )
            })?;
        Self::start(file, Some(path.to_owned()), start)
    }

    /// Starts a history in an open file. Object histories and event details (facts) go to separate files, so they can't
    /// be recorded without a path.
    pub fn to_file(file: File, start: Instant) -> io::Result<Self> {
        Self::start(file, None, start)
    }

    fn start(file: File, path: Option<PathBuf>, start: Instant) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            work: Condvar::new(),
            has_capacity: Condvar::new(),
            live: Mutex::default(),
            start,
            next_process: AtomicU32::new(0),
            completed: AtomicU64::new(0),
            failure: watch::Sender::new(None),
            thread: Mutex::new(None),
            summary: Mutex::new(None),
        });
        let thread = std::thread::Builder::new()
            .name("keyquake-recorder".to_owned())
            .spawn({
                let shared = shared.clone();
                move || writer::run(&shared, file, path)
            })?;
        *lock(&shared.thread) = Some(thread);
        Ok(Self { shared })
    }

    /// Returns a process number that has not been used in this run.
    pub fn fresh_process(&self) -> u32 {
        self.shared.next_process.fetch_add(1, Ordering::Relaxed)
    }

    /// Records that `process` is about to send an operation to `node`. `workload` is the workload's index in the
    /// plan.
    pub fn invoke(
        &self,
        workload: u16,
        process: u32,
        operation: impl Into<Operation>,
        node: Option<u16>,
    ) -> Result<Invocation, RecordError> {
        self.invoke_as(workload, process, operation, node, None)
    }

    /// Like [`invoke`](Self::invoke), but also records the name of the store command.
    pub(crate) fn invoke_as(
        &self,
        workload: u16,
        process: u32,
        operation: impl Into<Operation>,
        node: Option<u16>,
        command: Option<String>,
    ) -> Result<Invocation, RecordError> {
        let operation = operation.into();
        let (index, time_ns) = match &operation {
            Operation::Action(action) => self.shared.record(|index, time_ns| {
                Event::Op(Op {
                    index,
                    time_ns,
                    process,
                    kind: Kind::Invoke,
                    action: action.clone(),
                    node,
                    error: None,
                })
            }),
            Operation::Object(action) => self.record_object(ObjectRecord {
                workload,
                process,
                kind: Kind::Invoke,
                action: action.clone(),
                node,
                command: command.clone(),
                error: None,
            }),
        }?;
        let invocation = Invocation {
            workload,
            process,
            node,
            command,
            operation,
            index,
            time_ns,
        };
        lock(&self.shared.live).invoked(&invocation);
        Ok(invocation)
    }

    /// Records the outcome of an operation, and returns the index of the completion in its history. Call this only
    /// after the response has arrived.
    pub fn complete<A: Into<Operation>>(
        &self,
        invocation: Invocation,
        outcome: Completion<A>,
    ) -> Result<u64, RecordError> {
        let kind = outcome.kind();
        let (completed, error) = match outcome {
            Completion::Ok(action) => (Some(action), None),
            Completion::Corrupt { action, note } => (Some(action), Some(note)),
            Completion::Fail(error) | Completion::Info(error) => (None, Some(error.to_string())),
        };
        let (process, node) = (invocation.process, invocation.node);
        let operation = completed.map_or_else(|| invocation.operation.clone(), Into::into);
        let is_mismatch = matches!(
            operation,
            Operation::Action(Action::Cas { swapped: false, .. })
        );
        let recorded = match operation {
            Operation::Action(action) => self.shared.record(|index, time_ns| {
                Event::Op(Op {
                    index,
                    time_ns,
                    process,
                    kind,
                    action,
                    node,
                    error,
                })
            }),
            Operation::Object(action) => self.record_object(ObjectRecord {
                workload: invocation.workload,
                process,
                kind,
                action,
                node,
                command: invocation.command.clone(),
                error,
            }),
        };
        let (index, time_ns) = recorded?;
        self.shared.completed.fetch_add(1, Ordering::Relaxed);
        lock(&self.shared.live).completed(&invocation, kind, is_mismatch, time_ns);
        Ok(index)
    }

    /// Adds an entry to a workload's own history.
    pub(crate) fn record_object(&self, record: ObjectRecord) -> Result<(u64, u64), RecordError> {
        self.shared.add(|queue, time_ns| {
            let next = queue.next_of_objects.entry(record.workload).or_default();
            let index = *next;
            *next += 1;
            let entry = ObjectEntry {
                index,
                time_ns,
                record,
            };
            (index, Entry::Object(entry))
        })
    }

    /// Returns the run's revision log. Its file is created with the first entry.
    pub fn revision_log(&self) -> RevisionLog {
        RevisionLog::new(self.shared.clone())
    }

    /// Records a fault, a step's outcome or a process exit, along with its structured details (`facts`). `event` builds
    /// the event from its index and timestamp.
    pub fn record_with_facts(
        &self,
        facts: EventFacts,
        event: impl FnOnce(u64, u64) -> Event,
    ) -> Result<u64, RecordError> {
        let recorded = self
            .shared
            .record_as(event, |event| Entry::WithFacts(Box::new((event, facts))));
        recorded.map(|(index, _)| index)
    }

    /// Records the start or end of a period in which the cluster is unavailable by design.
    pub fn record_outage(&self, begins: bool, reason: String) -> Result<u64, RecordError> {
        let recorded = self.shared.record(|index, time_ns| {
            Event::Outage(OutageEvent {
                index,
                time_ns,
                begins,
                reason,
            })
        });
        recorded.map(|(index, _)| index)
    }

    /// Records that the run enters another phase.
    pub fn phase(&self, phase: Phase) -> Result<u64, RecordError> {
        let recorded = self.shared.record(|index, time_ns| {
            Event::Phase(PhaseEvent {
                index,
                time_ns,
                phase,
            })
        });
        recorded.map(|(index, _)| index)
    }

    /// Records how far behind schedule an operation was sent.
    pub(crate) fn late(&self, workload: u16, lag: Duration) {
        lock(&self.shared.live).late(workload, lag);
    }

    /// Returns the number of operations that have completed with any outcome. It is cheap enough to poll.
    pub fn completed(&self) -> u64 {
        self.shared.completed.load(Ordering::Relaxed)
    }

    /// Returns the run's progress as plans record it, which counts compare-and-set mismatches as writes.
    pub fn acknowledged_writes(&self) -> u64 {
        lock(&self.shared.live).acknowledged_writes()
    }

    pub fn snapshot(&self) -> Live {
        lock(&self.shared.live).snapshot()
    }

    /// Returns the kinds of request that are waiting for a success.
    pub fn unserved(&self) -> Vec<Unserved> {
        lock(&self.shared.live).unserved()
    }

    /// Returns all events so far, except for operations.
    pub fn timeline(&self) -> Vec<Event> {
        lock(&self.shared.queue).timeline.clone()
    }

    /// Returns the watchers that are waiting for an event.
    pub fn watch_stalls(&self) -> Vec<WatchStall> {
        lock(&self.shared.queue).watch_lag.stalls().collect()
    }

    pub fn elapsed(&self) -> Duration {
        self.shared.start.elapsed()
    }

    /// Waits until writing the history fails, and returns the error.
    pub async fn failed(&self) -> RecordError {
        let mut failure = self.shared.failure.subscribe();
        match failure.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or(RecordError::Closed),
            // Unreachable, because `self.shared` owns the sender.
            Err(_) => RecordError::Closed,
        }
    }

    /// Writes the waiting events, syncs the file and stops the recorder. Repeated calls return the same summary.
    pub async fn close(&self) -> io::Result<Summary> {
        let recorder = self.clone();
        tokio::task::spawn_blocking(move || recorder.close_now())
            .await
            .map_err(io::Error::other)?
    }

    /// The blocking version of [`close`](Self::close).
    pub fn close_now(&self) -> io::Result<Summary> {
        let mut thread = lock(&self.shared.thread);
        lock(&self.shared.queue).closed = true;
        self.shared.work.notify_all();
        if let Some(thread) = thread.take() {
            let bytes = thread
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("the history writer thread panicked")))?;
            *lock(&self.shared.summary) = Some(Summary {
                events: lock(&self.shared.queue).next_index,
                bytes,
                live: self.snapshot(),
            });
        }
        lock(&self.shared.summary).clone().ok_or_else(|| {
            let queue = lock(&self.shared.queue);
            io::Error::other(queue.failed.clone().unwrap_or_default())
        })
    }
}

impl RevisionSink for Shared {
    fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    fn append(&self, node: u16, entry: RevisionEntry) {
        // Recording fails only after the run has ended, or after a write error, which the workloads report.
        let _ = self.add(|queue, time_ns| {
            let line = RevisionLine {
                time_ns,
                node,
                entry,
            };
            queue.watch_lag.line(&line);
            (0, Entry::Revision(line))
        });
    }
}

impl Shared {
    /// Records an event and returns its index and timestamp, which increase together.
    fn record(&self, event: impl FnOnce(u64, u64) -> Event) -> Result<(u64, u64), RecordError> {
        self.record_as(event, Entry::Event)
    }

    fn record_as(
        &self,
        event: impl FnOnce(u64, u64) -> Event,
        entry: impl FnOnce(Event) -> Entry,
    ) -> Result<(u64, u64), RecordError> {
        self.add(|queue, time_ns| {
            let index = queue.next_index;
            queue.next_index += 1;
            let event = event(index, time_ns);
            if !matches!(event, Event::Op(_)) {
                queue.timeline.push(event.clone());
            }
            (index, entry(event))
        })
    }

    /// Queues an entry for the writer thread. `make` receives the timestamp, and returns the entry with its index.
    fn add(
        &self,
        make: impl FnOnce(&mut EventQueue, u64) -> (u64, Entry),
    ) -> Result<(u64, u64), RecordError> {
        let mut queue = lock(&self.queue);
        while queue.waiting.len() >= WAITING_MAX && queue.failed.is_none() {
            self.work.notify_one();
            queue = self
                .has_capacity
                .wait(queue)
                .unwrap_or_else(PoisonError::into_inner);
        }
        queue.ensure_open()?;
        let time_ns = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let (index, entry) = make(&mut queue, time_ns);
        queue.waiting.push(entry);
        if queue.waiting.len() == WAITING_MAX / 2 {
            self.work.notify_one();
        }
        Ok((index, time_ns))
    }
}

//! The state that pages are rendered from. A request triggers a refresh of the overview, but waits only briefly for it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use keyquake_campaigns::findings::catch_up::{LedgerAccess, ResultsLedger, SUMMARIES};
use keyquake_judge::Judgement;
use keyquake_runner::with_causes;

use super::files::ResultsDir;
use super::index::{IndexedRun, RunIndex, changed};
use super::overview::Overview;
use super::recording::Recording;

/// The minimum time between two refreshes of the overview.
const FRESH: Duration = Duration::from_secs(1);
/// The age at which pages start to show a stale-data notice.
const OLD: Duration = Duration::from_secs(10);
/// How long a request waits for a refresh before it uses the previous overview.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(80);
/// The number of runs whose histories are cached in memory.
const RECORDINGS: usize = 4;

pub struct Site {
    pub results: Arc<ResultsDir>,
    /// The file of accepted findings.
    pub known: PathBuf,
    index: Mutex<RunIndex>,
    ledger: Mutex<ResultsLedger>,
    state: Mutex<IndexState>,
    changed: Condvar,
    recordings: Mutex<Vec<KeptRecording>>,
}

struct IndexState {
    overview: Arc<Overview>,
    is_reading: bool,
    /// The time of the last refresh, or `None` until the first one has finished.
    read_at: Option<Instant>,
    /// The modification times of the campaign summaries and of the file of accepted findings.
    other_mtimes: [Option<SystemTime>; 2],
}

struct KeptRecording {
    run: Arc<IndexedRun>,
    recording: Arc<Recording>,
}

/// A run with its verdict and histories loaded.
pub struct OpenRun {
    pub run: Arc<IndexedRun>,
    pub judgement: Option<Judgement>,
    pub recording: Arc<Recording>,
}

impl Site {
    pub fn open(results: &Path, known: &Path) -> anyhow::Result<Site> {
        let results = Arc::new(ResultsDir::open(results)?);
        Ok(Site {
            known: known.to_owned(),
            index: Mutex::new(RunIndex::new(results.clone())),
            ledger: Mutex::new(ResultsLedger::load(results.path())),
            state: Mutex::new(IndexState {
                overview: Arc::default(),
                is_reading: false,
                read_at: None,
                other_mtimes: [None; 2],
            }),
            changed: Condvar::new(),
            recordings: Mutex::default(),
            results,
        })
    }

    /// Returns the overview and whether it is stale. If the refresh is slow, the previous overview is returned. Returns
    /// `None` until the first overview is available.
    pub fn overview(self: &Arc<Self>) -> Option<(Arc<Overview>, bool)> {
        let mut state = lock(&self.state);
        let is_fresh = state
            .read_at
            .is_some_and(|read_at| read_at.elapsed() < FRESH);
        if !state.is_reading && !is_fresh {
            state.is_reading = true;
            let site = self.clone();
            thread::spawn(move || site.read());
        }
        let waited =
            (self.changed).wait_timeout_while(state, REFRESH_TIMEOUT, |state| state.is_reading);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let read_at = state.read_at?;
        Some((state.overview.clone(), read_at.elapsed() > OLD))
    }

    /// Refreshes the overview.
    pub fn read(&self) {
        // This guard resets `is_reading` even after an error or a panic, so that the next request can retry.
        struct Reading<'a>(&'a Site);
        impl Drop for Reading<'_> {
            fn drop(&mut self) {
                lock(&self.0.state).is_reading = false;
                self.0.changed.notify_all();
            }
        }
        let _reading = Reading(self);
        let mut ledger = lock(&self.ledger);
        let others = ledger.others.clone();
        let is_changed =
            match ledger.catch_up(LedgerAccess::Read(&|run| self.results.check(run).is_ok())) {
                Ok(is_changed) => is_changed || others != ledger.others,
                Err(error) => return eprintln!("warning: {}", with_causes(&error)),
            };
        let other_mtimes =
            [self.results.path().join(SUMMARIES), self.known.clone()].map(|path| changed(&path));
        let mut state = lock(&self.state);
        if !is_changed && state.read_at.is_some() && state.other_mtimes == other_mtimes {
            state.read_at = Some(Instant::now());
            return;
        }
        state.other_mtimes = other_mtimes;
        drop(state);
        let overview = Arc::new(Overview::of(&ledger, &self.known));
        let mut state = lock(&self.state);
        state.overview = overview;
        state.read_at = Some(Instant::now());
    }

    /// Returns all runs, newest first.
    pub fn runs(&self) -> anyhow::Result<Vec<Arc<IndexedRun>>> {
        lock(&self.index).all()
    }

    pub fn run(&self, id: &str) -> Option<Arc<IndexedRun>> {
        lock(&self.index).get(id)
    }

    /// Loads the verdict and the histories of a run.
    ///
    /// # Errors
    /// If one of the run's files links to a location outside the results directory.
    pub fn open_run(&self, run: &Arc<IndexedRun>) -> anyhow::Result<OpenRun> {
        self.results.check(&run.dir)?;
        let judgement = keyquake_check::read_verdict(&run.dir).ok();
        let recording = self.recording(run, judgement.as_ref());
        Ok(OpenRun {
            run: run.clone(),
            judgement,
            recording,
        })
    }

    fn recording(&self, run: &Arc<IndexedRun>, judgement: Option<&Judgement>) -> Arc<Recording> {
        // The index allocates a new `IndexedRun` whenever a run changes, so the cached entry is current if the pointers
        // are equal. A run without a verdict is never served from the cache, because its history may still be growing.
        let is_kept = |kept: &KeptRecording| Arc::ptr_eq(&kept.run, run) && judgement.is_some();
        let kept = lock(&self.recordings);
        if let Some(kept) = kept.iter().find(|kept| is_kept(kept)) {
            return kept.recording.clone();
        }
        drop(kept);
        let recording = Arc::new(Recording::read(&run.dir, judgement));
        let mut kept = lock(&self.recordings);
        kept.truncate(RECORDINGS - 1);
        kept.insert(
            0,
            KeptRecording {
                run: run.clone(),
                recording: recording.clone(),
            },
        );
        recording
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

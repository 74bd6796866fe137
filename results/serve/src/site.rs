//! All that pages are made from. The index is read again when a page is asked for, and no page waits long for it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use keyquake_campaigns::campaign::page::SUMMARIES;
use keyquake_judge::Judgement;
use keyquake_runner::with_causes;

use super::files::ResultsFolder;
use super::index::{IndexedRun, RunIndex, changed};
use super::overview::Overview;
use super::recording::Recording;

/// An index that is younger than this is not read again.
const FRESH: Duration = Duration::from_secs(1);
/// A page that shows an older index says so.
const OLD: Duration = Duration::from_secs(10);
/// A page waits this long for the index, and then shows the last one.
const PATIENCE: Duration = Duration::from_millis(80);
/// Histories that stay in memory.
const RECORDINGS: usize = 4;

pub struct Site {
    pub results: Arc<ResultsFolder>,
    /// The file of accepted findings.
    known: PathBuf,
    index: Mutex<RunIndex>,
    state: Mutex<IndexState>,
    changed: Condvar,
    recordings: Mutex<Vec<KeptRecording>>,
}

struct IndexState {
    overview: Arc<Overview>,
    is_reading: bool,
    /// `None` until all runs were read once.
    read_at: Option<Instant>,
    /// When the campaigns' summaries and the accepted findings were changed.
    beside: [Option<SystemTime>; 2],
}

struct KeptRecording {
    run: Arc<IndexedRun>,
    recording: Arc<Recording>,
}

/// A run with its files.
pub struct OpenRun {
    pub run: Arc<IndexedRun>,
    pub judgement: Option<Judgement>,
    pub recording: Arc<Recording>,
}

impl Site {
    pub fn open(results: &Path, known: &Path) -> anyhow::Result<Site> {
        let results = Arc::new(ResultsFolder::open(results)?);
        Ok(Site {
            known: known.to_owned(),
            index: Mutex::new(RunIndex::new(results.clone())),
            state: Mutex::new(IndexState {
                overview: Arc::default(),
                is_reading: false,
                read_at: None,
                beside: [None; 2],
            }),
            changed: Condvar::new(),
            recordings: Mutex::default(),
            results,
        })
    }

    /// The present state of the folder, or the last one if it takes long to read: then the flag says whether that is
    /// old. `None` until there is one.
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
        let waited = (self.changed).wait_timeout_while(state, PATIENCE, |state| state.is_reading);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let read_at = state.read_at?;
        Some((state.overview.clone(), read_at.elapsed() > OLD))
    }

    /// Reads what has changed. The first time, the runs are shown before their findings are known.
    pub fn read(&self) {
        // Whatever happens here, the next page may try again.
        struct Reading<'a>(&'a Site);
        impl Drop for Reading<'_> {
            fn drop(&mut self) {
                lock(&self.0.state).is_reading = false;
                self.0.changed.notify_all();
            }
        }
        let _reading = Reading(self);
        let mut index = lock(&self.index);
        let is_changed = match index.refresh() {
            Ok(is_changed) => is_changed,
            Err(error) => return eprintln!("warning: {}", with_causes(&error)),
        };
        let beside = [self.results.path().join(SUMMARIES), self.known.clone()];
        let beside = beside.map(|path| changed(&path));
        let mut state = lock(&self.state);
        if !is_changed && state.read_at.is_some() && state.beside == beside {
            state.read_at = Some(Instant::now());
            return;
        }
        state.beside = beside;
        drop(state);
        if index.incomplete() > 0 {
            self.show(&index);
            index.complete();
        }
        self.show(&index);
    }

    fn show(&self, index: &RunIndex) {
        let overview = Arc::new(Overview::of(index, self.results.path(), &self.known));
        let mut state = lock(&self.state);
        state.overview = overview;
        state.read_at = Some(Instant::now());
    }

    /// Reads the files of a run.
    ///
    /// # Errors
    /// When one of them leads out of the results folder.
    pub fn open_run(&self, run: &Arc<IndexedRun>) -> anyhow::Result<OpenRun> {
        self.results.check(&run.folder)?;
        let judgement = run.folder.read_verdict().ok();
        let recording = self.recording(run, judgement.as_ref());
        Ok(OpenRun {
            run: run.clone(),
            judgement,
            recording,
        })
    }

    fn recording(&self, run: &Arc<IndexedRun>, judgement: Option<&Judgement>) -> Arc<Recording> {
        // The index has another object for a run that has changed. One without a verdict grows.
        let is_kept = |kept: &KeptRecording| Arc::ptr_eq(&kept.run, run) && judgement.is_some();
        let kept = lock(&self.recordings);
        if let Some(kept) = kept.iter().find(|kept| is_kept(kept)) {
            return kept.recording.clone();
        }
        drop(kept);
        let recording = Arc::new(Recording::read(&run.folder, judgement));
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

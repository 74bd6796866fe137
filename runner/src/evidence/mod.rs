//! Collects evidence during a run: what the nodes have on disk, and what they answer.
//!
//! [`Evidence`] is the handle for the run. [`watch`] looks at sidecars and processes every few
//! milliseconds. [`collect`] copies the files of the nodes on request: after every fault, when a
//! node went down, on a finding, and at the end. A node is stopped while its files are copied, so
//! that they are what a kill at that moment would leave. The amount is limited; if something is
//! lost because of that, it is recorded, and the invariants over time are inconclusive.

mod collect;
mod copy;
mod requests;
mod scheduling;
mod watch;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use keyquake_audit::{EVIDENCE_FORMAT, EvidenceIndex};
use keyquake_cluster::{Cluster, NodeSpec};
use keyquake_operator::Operator;
use keyquake_results::RunDir;
use keyquake_workloads::Recorder;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

pub use self::requests::Requests;
pub use self::scheduling::DelayWatch;

use self::collect::Collector;
use super::environment::Environment;
use crate::observer::Observer;

#[derive(Clone)]
struct Shared {
    cluster: Arc<Cluster>,
    operator: Arc<dyn Operator>,
    /// Each node's key file, from the run's folder.
    key_files: Vec<PathBuf>,
    specs: Vec<NodeSpec>,
    recorder: Recorder,
    folder: RunDir,
    /// The run's folder with its full path, as the nodes have it.
    run: PathBuf,
    index: Arc<Mutex<EvidenceIndex>>,
    observer: Arc<dyn Observer>,
}

impl Shared {
    fn index(&self) -> MutexGuard<'_, EvidenceIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn key_file(&self, node: u16) -> PathBuf {
        let file = self.key_files.get(usize::from(node));
        self.run.join(file.cloned().unwrap_or_default())
    }

    /// Now, on the history's clock.
    fn now_ns(&self) -> u64 {
        self.recorder.elapsed().as_nanos() as u64
    }

    /// A path as it is written in the index.
    fn relative(&self, path: &std::path::Path) -> String {
        let below = path.strip_prefix(&self.run).unwrap_or(path);
        below.display().to_string()
    }

    /// Records evidence that could not be collected, up to a number.
    fn lost(&self, what: String) {
        const TOLD_MAX: usize = 50;
        let mut index = self.index();
        if index.lost.len() < TOLD_MAX && !index.lost.contains(&what) {
            index.lost.push(what);
        }
    }

    /// The value; an error is recorded as lost evidence.
    fn or_lost<T>(&self, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|error| self.lost(error.to_string())).ok()
    }

    /// Writes the index during the run, so that a killed run has one too.
    fn save(&self) {
        let index = self.index().clone();
        if let Err(error) = self.folder.write_evidence(&index) {
            self.observer.warn(&error.into());
        }
    }
}

/// Collects evidence until it is finished.
pub struct Evidence {
    requests: Requests,
    shared: Shared,
    watcher: JoinHandle<()>,
    collector: JoinHandle<()>,
}

impl Evidence {
    /// Begins to collect from a cluster that has just been started.
    pub fn begin(environment: &Environment, cluster: &Arc<Cluster>) -> anyhow::Result<Evidence> {
        let keys = environment.info.encryption.iter();
        let key_files = keys.flat_map(|keys| &keys.sidecars);
        let operator = environment.operator.clone();
        let shared = Shared {
            cluster: cluster.clone(),
            operator: operator.context("keys need an operator")?,
            key_files: key_files.map(PathBuf::from).collect(),
            specs: environment.specs.clone(),
            recorder: environment.recorder.clone(),
            folder: environment.folder.clone(),
            run: environment.folder.path().canonicalize()?,
            index: Arc::new(Mutex::new(EvidenceIndex {
                format: EVIDENCE_FORMAT,
                ..EvidenceIndex::default()
            })),
            observer: environment.observer.clone(),
        };
        let (sender, receiver) = mpsc::unbounded_channel();
        let requests = Requests(sender);
        let collector = Collector::new(shared.clone())?;
        Ok(Evidence {
            watcher: tokio::spawn(watch::watch(shared.clone(), requests.clone())),
            collector: tokio::spawn(collector.work(receiver)),
            requests,
            shared,
        })
    }

    pub fn requests(&self) -> Requests {
        self.requests.clone()
    }

    /// Collects once more, and ends. `known` is the evidence from the end of the run.
    pub async fn finish(self, known: EvidenceIndex) -> anyhow::Result<()> {
        self.requests.end();
        let collected = self.collector.await;
        self.watcher.abort();
        let _ = self.watcher.await;
        if collected.is_err() {
            self.shared
                .lost("the collector failed, see the terminal".to_owned());
        }
        let mut index = self.shared.index().clone();
        index.complete = true;
        (index.settled, index.leaders) = (known.settled, known.leaders);
        index.machine = known.machine;
        index.probes = known.probes;
        index.further_groups = known.further_groups;
        index.leaders_apart = known.leaders_apart;
        self.shared.folder.write_evidence(&index)?;
        Ok(())
    }
}

fn make_folder(run: &Path) -> anyhow::Result<()> {
    let folder = run.join("evidence");
    std::fs::create_dir_all(&folder).with_context(|| format!("failed to make {}", folder.display()))
}

/// Writes the evidence of a run without keys: only its end has some.
pub fn without_keys(folder: &RunDir, known: EvidenceIndex) -> anyhow::Result<()> {
    make_folder(folder.path())?;
    folder.write_evidence(&EvidenceIndex {
        format: EVIDENCE_FORMAT,
        complete: true,
        ..known
    })?;
    Ok(())
}

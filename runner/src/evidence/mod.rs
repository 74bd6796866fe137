//! Collects evidence during a run, in the form of the nodes' files and their responses to queries.
//!
//! [`Evidence`] is the handle that the run holds. [`watch`] polls the sidecars and processes every few milliseconds.
//! [`collect`] copies the nodes' files after every fault, when a node goes down, on a finding, and at the end of the
//! run. A node is paused during the copy, so the files are exactly what a kill at that time would leave behind.
//! A store with its own encryption format has no sidecars, so [`key_versions`] and [`listings`] observe its keys.
//! [`removed_files`] keeps the files that come and go between two copies.
//!
//! The amount of evidence is limited. If evidence is dropped because of a limit, the loss is recorded, and invariants
//! that need evidence from the entire run become inconclusive.

mod collect;
mod copy;
mod key_versions;
mod listings;
mod removed_files;
mod requests;
mod watch;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::Context;
use keyquake_audit::{EVIDENCE_FORMAT, EvidenceIndex};
use keyquake_cluster::{Cluster, NodeSpec};
use keyquake_nemesis::ActiveFaults;
use keyquake_operator::Operator;
use keyquake_record::{REMOVED_FILES, StoreKeys};
use keyquake_results::{RunDir, SCRATCH};
use keyquake_systems::KeyInspector;
use keyquake_workloads::Recorder;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};

pub use self::listings::list_envelopes;
pub use self::requests::Requests;

use self::collect::Collector;
use self::removed_files::{RemovedFiles, WatchedDir};
use super::environment::Environment;
use crate::observer::Observer;

#[derive(Clone)]
struct Shared {
    cluster: Arc<Cluster>,
    /// `None` for a store with its own encryption format, which has an `inspector` instead.
    operator: Option<Arc<dyn Operator>>,
    inspector: Option<Arc<dyn KeyInspector>>,
    /// The key file of each node, relative to the run directory.
    key_files: Vec<PathBuf>,
    specs: Vec<NodeSpec>,
    recorder: Recorder,
    active: ActiveFaults,
    folder: RunDir,
    /// The absolute path of the run directory, as the nodes see it.
    run: PathBuf,
    index: Arc<Mutex<EvidenceIndex>>,
    observer: Arc<dyn Observer>,
}

impl Shared {
    fn index(&self) -> MutexGuard<'_, EvidenceIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn key_file(&self, node: u16) -> Option<PathBuf> {
        Some(self.run.join(self.key_files.get(usize::from(node))?))
    }

    fn store_keys<T>(&self, access: impl FnOnce(&mut StoreKeys) -> T) -> T {
        access(self.index().store_keys.get_or_insert_default())
    }

    /// Records the keys that these nodes were given, and those that the store has revealed.
    fn record_secrets(&self, inspector: &dyn KeyInspector, specs: &[NodeSpec]) {
        let given = specs
            .iter()
            .map(|spec| inspector.given_keys(spec))
            .max_by_key(Vec::len);
        let numbered = (1..).zip(given.unwrap_or_default());
        self.store_keys(|keys| {
            keys.secrets = numbered
                .map(|(number, key)| (format!("encryption key {number}"), key))
                .collect();
            let revealed = inspector.secrets();
            keys.secrets_error = revealed.as_ref().err().cloned();
            keys.secrets.extend(
                revealed
                    .into_iter()
                    .flatten()
                    .map(|(name, text)| (format!("secret `{name}`"), text)),
            );
        });
    }

    /// Returns the current time on the history's clock.
    fn now_ns(&self) -> u64 {
        self.recorder.elapsed().as_nanos() as u64
    }

    /// Returns a path relative to the run directory, as the index stores it.
    fn relative(&self, path: &std::path::Path) -> String {
        let below = path.strip_prefix(&self.run).unwrap_or(path);
        below.display().to_string()
    }

    /// Records that some evidence could not be collected. The number of such messages is capped.
    fn lost(&self, what: String) {
        const MESSAGES_MAX: usize = 50;
        let mut index = self.index();
        if index.lost.len() < MESSAGES_MAX && !index.lost.contains(&what) {
            index.lost.push(what);
        }
    }

    /// Returns the value, or records the error as lost evidence and returns `None`.
    fn or_lost<T>(&self, result: Result<T, impl Display>) -> Option<T> {
        result.map_err(|error| self.lost(error.to_string())).ok()
    }

    /// Writes the index during the run, so that it exists even if the run is killed.
    fn save(&self) {
        let index = self.index().clone();
        if let Err(error) = self.folder.write_evidence(&index) {
            self.observer.warn(&error.into());
        }
    }
}

/// Collects evidence in the background until [`Evidence::finish`] is called.
pub struct Evidence {
    requests: Requests,
    shared: Shared,
    watcher: JoinHandle<()>,
    version_watcher: Option<JoinHandle<()>>,
    collector: JoinHandle<()>,
    removed_files: RemovedFiles,
}

impl Evidence {
    /// Starts collecting evidence from a cluster that has just been started.
    pub fn start(environment: &Environment, cluster: &Arc<Cluster>) -> anyhow::Result<Evidence> {
        let keys = environment.info.encryption.iter();
        let key_files = keys.flat_map(|keys| &keys.sidecars);
        let shared = Shared {
            cluster: cluster.clone(),
            operator: environment.operator.clone(),
            inspector: environment.system.key_inspector(&environment.specs),
            key_files: key_files.map(PathBuf::from).collect(),
            specs: environment.specs.clone(),
            recorder: environment.recorder.clone(),
            active: environment.active.clone(),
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
        if let Some(inspector) = shared.inspector.as_deref() {
            shared.record_secrets(inspector, &shared.specs);
            shared.store_keys(|keys| {
                keys.versions = inspector.has_active_key().then(Vec::new);
                keys.listings = inspector.has_envelopes().then(Vec::new);
            });
        }
        let polled = shared
            .inspector
            .clone()
            .filter(|keys| keys.has_active_key());
        Ok(Evidence {
            removed_files: watch_removed_files(environment, &shared)
                .context("failed to watch the nodes' directories; raise the sysctl fs.inotify.max_user_instances")?,
            version_watcher: polled.map(|inspector| {
                tokio::spawn(key_versions::watch(
                    shared.clone(),
                    inspector,
                    requests.clone(),
                ))
            }),
            watcher: tokio::spawn(watch::watch(shared.clone(), requests.clone())),
            collector: tokio::spawn(collector.work(receiver)),
            requests,
            shared,
        })
    }

    pub fn requests(&self) -> Requests {
        self.requests.clone()
    }

    /// Ends all tasks, and leaves the evidence marked as incomplete.
    pub async fn abandon(self) {
        for watcher in self.version_watcher.into_iter().chain([self.watcher]) {
            watcher.abort();
            let _ = watcher.await;
        }
        self.requests.end();
        let _ = self.collector.await;
        let _ = spawn_blocking(|| self.removed_files.finish()).await;
    }

    /// Collects evidence one last time and writes the evidence index. `known` is the evidence that the caller gathered
    /// at the end of the run.
    pub async fn finish(self, known: EvidenceIndex) -> anyhow::Result<()> {
        if let Some(inspector) = self.shared.inspector.as_deref() {
            if let Some(watcher) = self.version_watcher {
                watcher.abort();
                let _ = watcher.await;
                key_versions::finish(&self.shared, inspector).await;
            }
            let mut specs = Vec::new();
            for spec in &self.shared.specs {
                specs.extend(
                    self.shared
                        .or_lost(self.shared.cluster.spec(spec.index).await),
                );
            }
            self.shared.record_secrets(inspector, &specs);
        }
        self.requests.end();
        let collected = self.collector.await;
        self.watcher.abort();
        let _ = self.watcher.await;
        if collected.is_err() {
            self.shared
                .lost("the evidence collector failed; see the terminal output".to_owned());
        }
        let mut index = self.shared.index().clone();
        index.complete = true;
        index.removed_files = Some(spawn_blocking(|| self.removed_files.finish()).await?);
        (index.settled, index.leaders) = (known.settled, known.leaders);
        index.machine = known.machine;
        index.probes = known.probes;
        index.starts = known.starts;
        index.further_groups = known.further_groups;
        index.leaders_apart = known.leaders_apart;
        self.shared.folder.write_evidence(&index)?;
        Ok(())
    }
}

fn watch_removed_files(
    environment: &Environment,
    shared: &Shared,
) -> std::io::Result<RemovedFiles> {
    let dirs = shared.specs.iter().flat_map(|spec| {
        let data = environment
            .watchable_data_dir(spec)
            .map(|path| (path, false));
        let scratch = (shared.run.join(SCRATCH).join(&spec.id), true);
        data.into_iter()
            .chain([scratch])
            .map(|(path, is_scratch)| WatchedDir {
                node: spec.index,
                path,
                copies: shared.run.join(REMOVED_FILES).join(&spec.id),
                is_scratch,
            })
    });
    let cluster = shared.cluster.clone();
    RemovedFiles::watch(dirs.collect(), move |node| cluster.liveness(node).pid())
}

fn create_evidence_dir(run: &Path) -> anyhow::Result<()> {
    let dir = run.join("evidence");
    std::fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))
}

/// Writes the evidence of a run that has no encryption keys. Such a run only has the evidence gathered at its end.
pub fn without_keys(dir: &RunDir, known: EvidenceIndex) -> anyhow::Result<()> {
    create_evidence_dir(dir.path())?;
    dir.write_evidence(&EvidenceIndex {
        format: EVIDENCE_FORMAT,
        complete: true,
        ..known
    })?;
    Ok(())
}

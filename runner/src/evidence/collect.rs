//! Copies the files of each node while it is paused, and records the nodes' responses to queries.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use keyquake_audit::{Collection, NodeCopy, NodeResponse};
use keyquake_cluster::{FrozenNode, NodeStatus};
use keyquake_nemesis::{ActiveFault, BIT_FLIP};
use keyquake_record::fault_number;
use tokio::sync::mpsc::UnboundedReceiver;

use super::Shared;
use super::copy::Copier;
use super::requests::Reason;

/// The maximum size of one run's evidence in bytes, or per second if that is more. [`COLLECTIONS_MAX`] also limits the
/// number of times that evidence is collected.
const BYTES_MAX: u64 = 1 << 30;
const BYTES_PER_SECOND_MAX: u64 = 10 << 20;
const COLLECTIONS_MAX: usize = 300;
/// The audit reads every copy in full, and a store's files grow. To keep the cost of a run linear in its length, the
/// copy after a fault is skipped while all copies exceed this size plus this much per second, or use half of
/// [`BYTES_MAX`]. The other copies are those that a check depends on.
const UNPACED_BYTES: u64 = 128 << 20;
const BYTES_PER_SECOND: u64 = 4 << 20;
/// The maximum number of times that findings can trigger evidence collection. Later findings rarely need more evidence.
const FINDINGS_MAX: u32 = 8;

pub struct Collector {
    shared: Shared,
    copier: Arc<Mutex<Copier>>,
    findings: u32,
    /// Whether the limit on the amount of evidence has been reached and reported.
    full: bool,
}

/// A pending request to collect evidence from some nodes.
#[derive(Default)]
struct CollectionJob {
    why: Vec<String>,
    nodes: Vec<u16>,
    /// Whether all nodes are paused before the first one is copied.
    simultaneous: bool,
    /// Whether the nodes are also queried.
    queries_nodes: bool,
    /// The key version on which the nodes have settled.
    key_version: Option<u32>,
    last: bool,
}

impl Collector {
    pub fn new(shared: Shared) -> anyhow::Result<Collector> {
        super::create_evidence_dir(&shared.run)?;
        Ok(Collector {
            shared,
            copier: Arc::default(),
            findings: 0,
            full: false,
        })
    }

    /// Processes requests until the final collection of the run is done. Requests that are queued at the same time
    /// are merged into one collection.
    pub async fn work(mut self, mut requests: UnboundedReceiver<Reason>) {
        while let Some(first) = requests.recv().await {
            let mut all = vec![first];
            while let Ok(more) = requests.try_recv() {
                all.push(more);
            }
            let job = self.job(all);
            if !job.nodes.is_empty() {
                self.collect(&job).await;
            }
            if job.last {
                return;
            }
        }
    }

    fn job(&mut self, all: Vec<Reason>) -> CollectionJob {
        let mut job = CollectionJob::default();
        let every = 0..self.shared.specs.len() as u16;
        let cluster = &self.shared.cluster;
        for reason in all {
            let is_down = matches!(reason, Reason::Down(_));
            job.why.extend(match reason {
                Reason::AfterFault(..) if self.is_paced() => None,
                Reason::AfterFault(fault, name) => {
                    Some(format!("after fault {} ({name})", fault_number(fault)))
                }
                // If the node has restarted, its files no longer show the state that the previous process left.
                Reason::Down(node) if cluster.status(node).is_up() => None,
                Reason::Down(node) => {
                    job.nodes.push(node);
                    Some(format!("{} went down", cluster.id(node)))
                }
                Reason::Finding(_) if self.findings >= FINDINGS_MAX => None,
                Reason::Finding(what) => {
                    self.findings += 1;
                    job.simultaneous = true;
                    Some(format!("finding: {what}"))
                }
                Reason::KeySettled(version) => {
                    job.key_version = Some(version);
                    Some(format!("key version {version}"))
                }
                Reason::End => {
                    // The reason becomes part of the collection's directory name.
                    job.last = true;
                    Some("the end".to_owned())
                }
            });
            if !is_down && !job.why.is_empty() {
                job.nodes.extend(every.clone());
                job.queries_nodes = true;
            }
        }
        job.nodes.sort_unstable();
        job.nodes.dedup();
        job
    }

    async fn collect(&mut self, job: &CollectionJob) {
        if self.is_full() {
            return;
        }
        let number = self.shared.index().collections.len();
        let name = format!("{number:03}-{}", slug(&job.why[0]));
        let dir = self.shared.run.join("evidence").join(name);
        let time_ns = self.shared.now_ns();
        let operations = self.shared.recorder.completed();
        let responses = if job.queries_nodes {
            self.query_nodes(job, &dir).await
        } else {
            Vec::new()
        };
        let nodes = if job.simultaneous {
            self.copy_simultaneously(job, &dir).await
        } else {
            self.one_by_one(job, &dir).await
        };
        let has_files =
            |node: &&u16| !matches!(self.shared.cluster.status(**node), NodeStatus::NeverStarted);
        let is_complete = nodes.len() == job.nodes.iter().filter(has_files).count();
        let bytes = self.copier().bytes;
        let mut index = self.shared.index();
        index.bytes = bytes;
        index.collections.push(Collection {
            folder: self.shared.relative(&dir),
            why: job.why.join(", "),
            time_ns,
            operations,
            nodes,
            answers: responses,
            key_version: job.key_version.filter(|_| is_complete),
        });
        drop(index);
        self.shared.save();
    }

    fn copier(&self) -> std::sync::MutexGuard<'_, Copier> {
        self.copier.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn seconds(&self) -> u64 {
        Duration::from_nanos(self.shared.now_ns()).as_secs()
    }

    fn is_paced(&self) -> bool {
        let (copier, seconds) = (self.copier(), self.seconds());
        copier.bytes + copier.linked_bytes > UNPACED_BYTES + BYTES_PER_SECOND * seconds
            || copier.bytes > BYTES_MAX / 2
    }

    /// Returns whether a limit has been reached, and reports it the first time.
    fn is_full(&mut self) -> bool {
        let (bytes, count) = (self.copier().bytes, self.shared.index().collections.len());
        let bytes_max = BYTES_MAX.max(BYTES_PER_SECOND_MAX * self.seconds());
        let full = bytes >= bytes_max || count >= COLLECTIONS_MAX;
        if full && !self.full {
            self.full = true;
            self.shared.lost(format!(
                "no more evidence was collected, because the run reached its evidence limit after {count} \
                 collections ({bytes} bytes)"
            ));
        }
        full
    }

    async fn one_by_one(&self, job: &CollectionJob, dir: &Path) -> Vec<NodeCopy> {
        let mut copies = Vec::new();
        for &node in &job.nodes {
            let Some((frozen, started)) = self.freeze(node).await else {
                continue;
            };
            // Skip a node that has restarted since it went down. The new process may not have opened its files yet,
            // and may resume from an earlier snapshot.
            if !job.queries_nodes && frozen.found().0.is_up() {
                self.shared.or_lost(self.shared.cluster.thaw(frozen).await);
                continue;
            }
            copies.extend(self.copy(node, (frozen, started), dir).await);
        }
        copies
    }

    async fn copy_simultaneously(&self, job: &CollectionJob, dir: &Path) -> Vec<NodeCopy> {
        let frozen = join_all(job.nodes.iter().map(|&node| self.freeze(node))).await;
        let copies = job
            .nodes
            .iter()
            .zip(frozen)
            .filter_map(|(&node, frozen)| Some(self.copy(node, frozen?, dir)));
        join_all(copies).await.into_iter().flatten().collect()
    }

    /// Pauses a node. Returns `None` if its files cannot be copied now.
    async fn freeze(&self, node: u16) -> Option<(FrozenNode<'_>, Instant)> {
        // Don't copy files during a `bit-flip` fault. The page cache may hold a flipped bit that is not on the disk.
        let flips = |fault: &ActiveFault| fault.kind == &BIT_FLIP && fault.nodes.contains(&node);
        if self.shared.active.now().iter().any(flips) {
            return None;
        }
        let started = Instant::now();
        let frozen = self.shared.cluster.freeze(node).await;
        Some((self.shared.or_lost(frozen)?, started))
    }

    /// Copies the files of a paused node, and then resumes the node.
    async fn copy(
        &self,
        node: u16,
        (frozen, started): (FrozenNode<'_>, Instant),
        dir: &Path,
    ) -> Option<NodeCopy> {
        let spec = self.shared.specs.get(usize::from(node))?;
        let (status, stopped) = frozen.found();
        let time_ns = self.shared.now_ns();
        let to = dir.join(&spec.id);
        let copied = match status {
            // A spare that was never started has no files.
            NodeStatus::NeverStarted => None,
            _ => Some(self.copy_files(node, status, to.clone()).await),
        };
        self.shared.or_lost(self.shared.cluster.thaw(frozen).await);
        let copied = copied?.map_err(|error| format!("files of {}: {error}", spec.id));
        self.shared.or_lost(copied)?;
        let state = match (status.is_up(), stopped) {
            (true, true) => "stopped",
            (true, false) => "paused",
            (false, _) => "down",
        };
        let stopped = if stopped {
            started.elapsed()
        } else {
            Duration::ZERO
        };
        Some(NodeCopy {
            node: spec.id.clone(),
            folder: self.shared.relative(&to),
            raft_id: raft_id(&spec.data_dir),
            time_ns,
            state: state.to_owned(),
            stopped_ns: stopped.as_nanos() as u64,
            pid: status.pid().or_else(|| self.last_pid(&spec.id)),
        })
    }

    async fn copy_files(&self, node: u16, status: NodeStatus, to: PathBuf) -> Result<(), String> {
        let spec = &self.shared.specs[usize::from(node)];
        let (copier, data) = (self.copier.clone(), spec.data_dir.clone());
        let key_file = self.shared.key_file(node);
        let name = raft_id(&data);
        let work = move || {
            let mut copier = copier.lock().unwrap_or_else(PoisonError::into_inner);
            copier.dir(&data, &to.join("data").join(name))?;
            if let Some(keys) = key_file.as_deref().and_then(Path::parent) {
                copier.dir(keys, &to.join("keys"))?;
            }
            if let Some(pid) = status.pid() {
                copier.deleted(pid, &data, &to.join("deleted"))?;
            }
            Ok(())
        };
        let done = tokio::task::spawn_blocking(work).await;
        done.unwrap_or_else(|_| Err("the copy was interrupted".to_owned()))
    }

    fn last_pid(&self, node: &str) -> Option<u32> {
        let index = self.shared.index();
        let load = index.loads.iter().rfind(|load| load.node == node)?;
        Some(load.pid)
    }

    /// Queries all running nodes concurrently.
    async fn query_nodes(&self, job: &CollectionJob, dir: &Path) -> Vec<NodeResponse> {
        let Some(operator) = &self.shared.operator else {
            return Vec::new();
        };
        let status = |node: &u16| self.shared.cluster.status(*node);
        let running = job
            .nodes
            .iter()
            .filter(|node| matches!(status(node), NodeStatus::Running { .. }));
        let queries = running.map(|&node| {
            let time_ns = self.shared.now_ns();
            async move { (node, time_ns, operator.raw_responses(node).await) }
        });
        let mut responses = Vec::new();
        for (node, time_ns, given) in join_all(queries).await {
            let name = self.shared.cluster.id(node);
            for (query, bytes) in given {
                let file = dir.join("answers").join(format!("{name}-{query}"));
                let written = std::fs::create_dir_all(dir.join("answers"))
                    .and_then(|()| std::fs::write(&file, bytes));
                let written = written.map_err(|error| format!("{}: {error}", file.display()));
                responses.extend(self.shared.or_lost(written).map(|()| NodeResponse {
                    node: name.to_owned(),
                    rpc: query.to_owned(),
                    time_ns,
                    file: self.shared.relative(&file),
                }));
            }
        }
        responses
    }
}

/// Returns the name of a data directory, which is the node's Raft ID.
fn raft_id(data: &Path) -> String {
    let name = data.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn slug(title: &str) -> String {
    const LONGEST: usize = 40;
    let plain = |ch: char| {
        if ch.is_ascii_alphanumeric() {
            ch.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    let text: String = title.chars().map(plain).take(LONGEST).collect();
    let parts: Vec<_> = text.split('-').filter(|part| !part.is_empty()).collect();
    parts.join("-")
}

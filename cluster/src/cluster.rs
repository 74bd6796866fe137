//! A cluster of nodes, together with their network and the heal journal, which lists the resources to clean up.

mod clocks;
mod freeze;
mod impair;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::{Mutex as StdMutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedSender, WeakUnboundedSender};

use crate::cgroup::NodeResources;
use crate::disk::{
    Disk, DiskError, DiskFailure, DiskStep, Disks, HeldStep, Loss, Lost, StepPattern,
};
use crate::journal::{Journal, JournalError, UndoId};
use crate::kms::Kms;
use crate::matrix::Matrix;
use crate::network::{Capabilities, LinkRule, Network, NetworkError};
use crate::proc::ThreadCensus;
use crate::runtime::{Running, Runtime, RuntimeError};
use crate::spec::NodeSpec;
use crate::status::{Ending, NodeStatus, ProcessExit};
use crate::write_trap::WriteTrap;

use clocks::ActiveClockChange;
pub use freeze::FrozenNode;

#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "invalid node specs (expected one per node of the network, with the indexes 0, 1, 2, …): {0}"
    )]
    Specs(String),
    #[error("the operation on the cluster was aborted: {0}")]
    Aborted(#[from] tokio::task::JoinError),
    #[error("cannot cut the power of {node}, because it is still {status}")]
    StillUp { node: String, status: NodeStatus },
}

/// Lets the owner of a cluster take part in each start of a node.
pub trait StartHook: Send + Sync {
    /// Adjusts the spec for one start.
    fn prepare(&self, spec: &mut NodeSpec) -> io::Result<()>;

    /// Receives the error if the host could not start the node's process, which says nothing about the store.
    fn failed(&self, error: &RuntimeError);
}

/// A set of nodes that can be started, disrupted and healed. Nodes are identified by their zero-based position. All
/// methods take `&self`, so a cluster can be shared in an [`Arc`].
pub struct Cluster {
    runtime: Arc<dyn Runtime>,
    network: Arc<Network>,
    journal: Arc<Journal>,
    disks: Option<Arc<Disks>>,
    kms: Option<Arc<Kms>>,
    hook: Option<Arc<dyn StartHook>>,
    nodes: Vec<Mutex<Node>>,
    ids: Vec<String>,
    /// The intended state of the links, as set by faults.
    wanted: StdMutex<Matrix>,
    /// The PIDs of the processes that were sent SIGTERM.
    stopped: StdMutex<BTreeSet<u32>>,
}

/// The state of a node. It is locked during each action on the node, so that actions never interleave.
struct Node {
    spec: NodeSpec,
    undo: Option<UndoId>,
    starts: u64,
    /// When the node's last process exited.
    exited: Option<Instant>,
    /// The active clock change, if any.
    clocks: Option<ActiveClockChange>,
    trap: Weak<WriteTrap>,
    /// Kept under the node's lock, so that a process that starts during [`Cluster::subscribe`] is sent exactly once.
    subscriber: Option<WeakUnboundedSender<(u16, ProcessExit)>>,
}

impl Cluster {
    /// Creates a cluster without starting its nodes. The specs must be at positions 0, 1, 2, … of `network`.
    pub fn new(
        runtime: Arc<dyn Runtime>,
        network: Arc<Network>,
        specs: Vec<NodeSpec>,
        journal: Arc<Journal>,
    ) -> Result<Self, ClusterError> {
        let positions = specs.iter().map(|spec| spec.index).collect::<Vec<_>>();
        if positions != (0..network.node_count()).collect::<Vec<_>>() {
            let text = format!(
                "got the indexes {positions:?} for a network of size {}",
                network.node_count()
            );
            return Err(ClusterError::Specs(text));
        }
        Ok(Self {
            ids: specs.iter().map(|spec| spec.id.clone()).collect(),
            wanted: StdMutex::new(Matrix::all_open(network.node_count())),
            nodes: specs
                .into_iter()
                .map(|spec| {
                    Mutex::new(Node {
                        spec,
                        undo: None,
                        starts: 0,
                        exited: None,
                        clocks: None,
                        trap: Weak::new(),
                        subscriber: None,
                    })
                })
                .collect(),
            runtime,
            network,
            journal,
            stopped: StdMutex::default(),
            disks: None,
            kms: None,
            hook: None,
        })
    }

    /// Attaches the nodes' dedicated disks, which disk faults require.
    pub fn with_disks(mut self, disks: Arc<Disks>) -> Self {
        self.disks = Some(disks);
        self
    }

    /// Gives each node access to a KMS.
    pub fn with_kms(mut self, kms: Arc<Kms>) -> Self {
        self.kms = Some(kms);
        self
    }

    pub fn with_start_hook(mut self, hook: Arc<dyn StartHook>) -> Self {
        self.hook = Some(hook);
        self
    }

    pub fn kms(&self) -> Option<&Kms> {
        self.kms.as_deref()
    }

    pub fn disk(&self, node: u16) -> Option<&Disk> {
        self.disks.as_ref()?.of(node)
    }

    /// Cuts and restores the power of a node's disk. The node must have exited.
    pub async fn cut_power(&self, node: u16, loss: Loss) -> Result<Lost, ClusterError> {
        // Hold the lock so that the node cannot be started concurrently.
        let _locked = self.node(node)?.lock().await;
        let status = self.status(node);
        let name = self.id(node).to_owned();
        if status.is_up() {
            return Err(ClusterError::StillUp { node: name, status });
        }
        let disks = self.disks.clone().ok_or(DiskError::NoPower(name))?;
        let cut = tokio::task::spawn_blocking(move || disks.cut_power(node, loss)).await;
        Ok(cut??)
    }

    /// Blocks a node's process when it performs a file operation that matches `pattern`.
    pub fn hold_at(&self, node: u16, pattern: StepPattern) -> Result<HeldStep, ClusterError> {
        let disks = self.own_disks(node)?;
        let (runtime, id) = (self.runtime.clone(), self.id(node).to_owned());
        Ok(disks.hold_at(node, pattern, move || runtime.liveness(&id).pid())?)
    }

    /// Injects a failure into a node's disk, or clears it with `None`.
    pub fn fail_disk(&self, node: u16, failure: Option<DiskFailure>) -> Result<(), ClusterError> {
        let disks = self.own_disks(node)?;
        let (runtime, id) = (self.runtime.clone(), self.id(node).to_owned());
        Ok(disks.fail(node, failure, move || runtime.liveness(&id).pid())?)
    }

    /// Returns how many operations the injected disk failure has affected, or `None` if no failure is active.
    pub fn disk_failures_shown(&self, node: u16) -> Result<Option<u32>, ClusterError> {
        Ok(self.own_disks(node)?.failures_shown(node)?)
    }

    fn own_disks(&self, node: u16) -> Result<&Disks, DiskError> {
        let disks = self.disks.as_deref();
        disks.ok_or_else(|| DiskError::NoPower(self.id(node).to_owned()))
    }

    /// Returns the file operations that a node has performed since the first call to [`Cluster::hold_at`].
    pub fn disk_steps(&self, node: u16) -> Vec<(Instant, DiskStep)> {
        let disks = self.disks.as_ref();
        disks.map_or_else(Vec::new, |disks| disks.steps(node))
    }

    pub fn node_count(&self) -> u16 {
        self.network.node_count()
    }

    /// Returns the ID of a node, such as `n1`, or `n?` for an unknown position.
    pub fn id(&self, node: u16) -> &str {
        self.ids.get(usize::from(node)).map_or("n?", String::as_str)
    }

    pub fn position(&self, id: &str) -> Option<u16> {
        self.ids
            .iter()
            .position(|known| known == id)
            .map(|position| position as u16)
    }

    pub fn capabilities(&self) -> Capabilities {
        self.network.capabilities()
    }

    pub fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// Returns the spec that the node's next start will use.
    pub async fn spec(&self, node: u16) -> Result<NodeSpec, ClusterError> {
        Ok(self.node(node)?.lock().await.spec.clone())
    }

    /// Returns the number of times that a node has been started.
    pub async fn starts(&self, node: u16) -> Result<u64, ClusterError> {
        Ok(self.node(node)?.lock().await.starts)
    }

    /// Starts all nodes concurrently. If one fails to start, the others may be running.
    pub async fn start_all(self: &Arc<Self>) -> Result<(), ClusterError> {
        self.start_first(self.node_count()).await
    }

    /// Starts the first `count` nodes concurrently.
    pub async fn start_first(self: &Arc<Self>, count: u16) -> Result<(), ClusterError> {
        let mut starts = tokio::task::JoinSet::new();
        for node in 0..count {
            let cluster = Arc::clone(self);
            starts.spawn(async move { cluster.start(node).await });
        }
        // Wait for all nodes even if one fails. A cancelled start would leave its entry in the heal journal open.
        let mut outcome = Ok(());
        while let Some(started) = starts.join_next().await {
            outcome = outcome.and(started?.map(drop));
        }
        outcome
    }

    /// Starts a node that is down and returns its PID. The node is recorded in the heal journal before it starts.
    pub async fn start(&self, node: u16) -> Result<u32, ClusterError> {
        let mut node = self.node(node)?.lock().await;
        self.start_locked(&mut node).await
    }

    /// Stops a node if it is up, then starts it with `spec`, which may have different flags or a different release.
    pub async fn restart(&self, node: u16, spec: NodeSpec) -> Result<u32, ClusterError> {
        let mut locked = self.node(node)?.lock().await;
        if spec.index != node || spec.id != locked.spec.id {
            let text = format!(
                "the spec of {} (index {}) cannot be used to restart {} (index {node})",
                spec.id, spec.index, locked.spec.id
            );
            return Err(ClusterError::Specs(text));
        }
        self.stop_locked(&mut locked, Duration::from_secs(5))
            .await?;
        locked.spec = spec;
        self.start_locked(&mut locked).await
    }

    /// Sends SIGKILL to a node and waits for it to exit.
    pub async fn kill(&self, node: u16) -> Result<Ending, ClusterError> {
        let mut node = self.node(node)?.lock().await;
        let exit_status = self.runtime.kill(&node.spec.id).await?;
        self.settle(&mut node).await?;
        Ok(exit_status)
    }

    /// Sends SIGTERM, then SIGKILL after `grace`, and waits for the node to exit. Does nothing if the node is down.
    pub async fn stop(&self, node: u16, grace: Duration) -> Result<NodeStatus, ClusterError> {
        let mut locked = self.node(node)?.lock().await;
        self.stop_locked(&mut locked, grace).await?;
        Ok(self.runtime.status(&locked.spec.id))
    }

    /// Returns whether keyquake has asked this process to shut down.
    pub fn was_stopped(&self, pid: u32) -> bool {
        self.stopped().contains(&pid)
    }

    fn stopped(&self) -> std::sync::MutexGuard<'_, BTreeSet<u32>> {
        self.stopped.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops all nodes concurrently at the end of a run. A failure to stop one node does not affect the others. The
    /// network is torn down when it is dropped.
    pub async fn shutdown(self: &Arc<Self>, grace: Duration) -> Result<(), ClusterError> {
        let mut stops = tokio::task::JoinSet::new();
        for node in 0..self.node_count() {
            let cluster = Arc::clone(self);
            stops.spawn(async move { cluster.stop(node, grace).await });
        }
        let mut outcome = Ok(());
        while let Some(stopped) = stops.join_next().await {
            let stopped = stopped
                .map_err(ClusterError::from)
                .and_then(|stopped| stopped.map(drop));
            outcome = outcome.and(stopped);
        }
        outcome
    }

    /// Stops every thread of a node, and waits until all are stopped.
    pub async fn pause(&self, node: u16) -> Result<ThreadCensus, ClusterError> {
        let node = self.node(node)?.lock().await;
        Ok(self.runtime.pause(&node.spec.id).await?)
    }

    /// Resumes a paused node and waits until none of its threads is stopped.
    pub async fn resume(&self, node: u16) -> Result<ThreadCensus, ClusterError> {
        let node = self.node(node)?.lock().await;
        Ok(self.runtime.resume(&node.spec.id).await?)
    }

    /// Counts the threads of a node as reported by the kernel.
    pub fn census(&self, node: u16) -> Result<ThreadCensus, ClusterError> {
        Ok(self.runtime.census(self.id(node))?)
    }

    /// Returns the binary or image of a running node, as reported by the kernel or the container engine.
    pub async fn running(&self, node: u16) -> Result<Running, ClusterError> {
        Ok(self.runtime.running(self.id(node)).await?)
    }

    /// Sets or removes a node's CPU limit, in cores. See [`Runtime::limit_cpu`].
    pub async fn limit_cpu(
        &self,
        node: u16,
        cores: Option<f64>,
    ) -> Result<Option<f64>, ClusterError> {
        let node = self.node(node)?.lock().await;
        Ok(self.runtime.limit_cpu(&node.spec.id, cores).await?)
    }

    /// Sets or removes a node's memory limit, in bytes. See [`Runtime::limit_memory`].
    pub async fn limit_memory(
        &self,
        node: u16,
        bytes: Option<u64>,
    ) -> Result<Option<u64>, ClusterError> {
        let node = self.node(node)?.lock().await;
        Ok(self.runtime.limit_memory(&node.spec.id, bytes).await?)
    }

    pub async fn allowance(&self, node: u16) -> Result<NodeResources, ClusterError> {
        Ok(self.runtime.allowance(self.id(node)).await?)
    }

    pub fn status(&self, node: u16) -> NodeStatus {
        self.runtime.status(self.id(node))
    }

    /// Like [`Cluster::status`], but reports a paused node as running. It makes no system call, so it suits polling.
    pub fn liveness(&self, node: u16) -> NodeStatus {
        self.runtime.liveness(self.id(node))
    }

    /// Sends the most recent process of each node to `subscriber`, with the node's position, and then each process that
    /// starts until `subscriber` is dropped. This replaces any previous subscription.
    pub async fn subscribe(&self, subscriber: &UnboundedSender<(u16, ProcessExit)>) {
        for node in &self.nodes {
            let mut node = node.lock().await;
            node.subscriber = Some(subscriber.downgrade());
            self.publish_process(&node);
        }
    }

    fn publish_process(&self, node: &Node) {
        let subscriber = node.subscriber.as_ref().and_then(|weak| weak.upgrade());
        if let Some((subscriber, mut exit)) = subscriber.zip(self.runtime.exit(&node.spec.id)) {
            exit.pid = self.runtime.liveness(&node.spec.id).pid();
            let _ = subscriber.send((node.spec.index, exit));
        }
    }

    /// Waits for a node to exit. Returns immediately if it already has.
    pub async fn wait_exit(&self, node: u16) -> Result<Ending, ClusterError> {
        Ok(self.runtime.wait_exit(self.id(node)).await?)
    }

    /// Opens or cuts the link between two nodes in one direction.
    pub async fn set_link(&self, from: u16, to: u16, rule: LinkRule) -> Result<(), ClusterError> {
        self.network.set_link(from, to, rule).await?;
        self.wanted().set(from, to, rule == LinkRule::Open);
        Ok(())
    }

    /// Opens every link, including those that no fault has cut.
    pub async fn heal_links(&self) -> Result<(), ClusterError> {
        for (from, to) in Matrix::all_open(self.node_count()).pairs() {
            self.set_link(from, to, LinkRule::Open).await?;
        }
        Ok(())
    }

    /// Returns the intended state of the links, as set by faults.
    pub fn links(&self) -> Matrix {
        self.wanted().clone()
    }

    /// Measures the actual state of the links. See [`Network::probe`] for how long this takes.
    pub async fn probe_matrix(&self) -> Result<Matrix, ClusterError> {
        let expected = self.links();
        Ok(self.network.probe(&expected).await?)
    }

    fn wanted(&self) -> std::sync::MutexGuard<'_, Matrix> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn node(&self, index: u16) -> Result<&Mutex<Node>, NetworkError> {
        self.nodes
            .get(usize::from(index))
            .ok_or(NetworkError::NoSuchNode {
                index,
                nodes: self.node_count(),
            })
    }

    async fn start_locked(&self, node: &mut Node) -> Result<u32, ClusterError> {
        if let Some(exited_at) = node.exited.take() {
            tokio::time::sleep_until((exited_at + node.spec.launch.restarts_after).into()).await;
        }
        if node.undo.is_none()
            && let Some(undo) = self.runtime.undo(&node.spec)
        {
            let journal = Arc::clone(&self.journal);
            let recorded = tokio::task::spawn_blocking(move || journal.record(undo)).await;
            node.undo = Some(recorded??);
        }
        node.spec.launch.write_files().map_err(|source| {
            let (node, what) = (node.spec.id.clone(), "write the launch files of");
            RuntimeError::Io { node, what, source }
        })?;
        let mut spec = node.spec.clone();
        if let Some(kms) = &self.kms {
            spec.launch.env.extend(kms.environment(spec.index));
        }
        let pid = self.start_process(spec).await?;
        // A long run can reuse a PID.
        self.stopped().remove(&pid);
        node.starts += 1;
        self.publish_process(node);
        self.keep_clocks(node).await;
        if let Some(undo) = node.undo {
            // Failing to record the PID is harmless in most cases, because `heal` can usually find a node by its
            // environment variables alone.
            let _ = self.journal.started(undo, pid);
        }
        Ok(pid)
    }

    async fn start_process(&self, mut spec: NodeSpec) -> Result<u32, RuntimeError> {
        let Some(hook) = &self.hook else {
            return self.runtime.start(&spec).await;
        };
        let started = match hook.prepare(&mut spec) {
            Ok(()) => self.runtime.start(&spec).await,
            Err(source) => Err(RuntimeError::Io {
                node: spec.id,
                what: "start",
                source,
            }),
        };
        match &started {
            // A fault may have broken the node's disk.
            Ok(_)
            | Err(RuntimeError::AlreadyUp { .. } | RuntimeError::Directory { role: "data", .. }) => {
            }
            Err(error) => hook.failed(error),
        }
        started
    }

    async fn stop_locked(&self, node: &mut Node, grace: Duration) -> Result<(), ClusterError> {
        let pid = self.runtime.liveness(&node.spec.id).pid();
        self.stopped().extend(pid);
        match self.runtime.stop(&node.spec.id, grace).await {
            Ok(_) | Err(RuntimeError::NotUp { .. }) => self.settle(node).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Records that a node has exited, and marks its undo entry as done.
    async fn settle(&self, node: &mut Node) -> Result<(), ClusterError> {
        node.exited = Some(Instant::now());
        let Some(id) = node.undo.take() else {
            return Ok(());
        };
        let journal = Arc::clone(&self.journal);
        let noted = tokio::task::spawn_blocking(move || journal.done(id)).await;
        Ok(noted??)
    }
}

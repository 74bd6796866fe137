//! The interface that faults implement, and the context in which they run.

mod supervisor;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Cluster, Ending, NodeStatus};
use keyquake_record::{FaultFacts, LinkFacts, RotationFacts, UnrecoveredNode};
use toml::Table;

use crate::active::{ActiveFault, ActiveFaults};
use crate::record::FaultSink;
use crate::target::Target;

pub use supervisor::{HEAL_WITHIN, NoOperator, Supervisor};

const QUERY_INTERVAL: Duration = Duration::from_millis(50);

/// The placeholder for the log line of a process that logged no reason for its exit. Finding IDs depend on this text.
pub const NO_LOG_LINE: &str = "it said nothing of why";

/// Returns the log line that identifies an exit when a finding ID is computed, or `None` if the process did not exit
/// with an exit code.
pub fn exit_log_line(exit_status: Ending, line: Option<String>) -> Option<String> {
    matches!(exit_status, Ending::Code(_)).then(|| line.unwrap_or_else(|| NO_LOG_LINE.to_owned()))
}

/// A fault with a resolved target. Each method returns its evidence, or the reason why it failed.
#[async_trait]
pub trait Fault: Send {
    /// Returns the affected nodes, which are recorded in the history.
    fn nodes(&self) -> Vec<u16>;
    /// Returns the nodes that the fault reserves, and whose exits it explains, as far as its kind does either.
    fn claimed_nodes(&self) -> Vec<u16> {
        self.nodes()
    }
    /// Returns the links that the fault cuts, as pairs of sender and receiver.
    fn cuts(&self) -> Vec<(u16, u16)> {
        Vec::new()
    }
    /// Returns the links that the fault impairs without cutting them.
    fn impaired(&self) -> Option<LinkFacts> {
        None
    }
    /// Returns the result of a step that rotates a key, once it has been checked.
    fn rotation(&self) -> Option<RotationFacts> {
        None
    }
    /// Returns the other facts that are specific to the kind, once the fault has been checked or healed.
    fn facts(&self) -> FaultFacts {
        FaultFacts::default()
    }
    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String>;
    /// Checks that the fault is in effect, and has been since it was applied.
    async fn check(&mut self, context: &Context<'_>) -> Result<String, String>;
    /// Undoes the fault, even if it was only partly applied, and verifies the result.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String>;
}

/// The arguments of a fault's constructor, after its target has been resolved.
pub(crate) struct ResolvedTarget<'a> {
    pub(crate) target: &'a Target,
    /// The indexes of the target nodes. A role such as `leader` has already been resolved to a node.
    pub(crate) nodes: Vec<u16>,
    pub(crate) cluster_size: u16,
    /// The kind-specific fields of the plan entry.
    pub(crate) details: &'a Table,
}

#[async_trait]
pub trait LeaderFinder: Send + Sync {
    /// Returns the index of the current leader.
    async fn leader(&self) -> Option<u16>;

    /// Returns how long an election may take, if the store is known to need longer than faults usually wait.
    fn election_time(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the index of the current leader of a Raft group.
    async fn leader_of(&self, _group: u16) -> Option<u16> {
        self.leader().await
    }

    /// Asks once more for the leader of a Raft group, and waits for nodes that respond slowly.
    async fn slow_leader_of(&self, _group: u16) -> Option<u16> {
        None
    }
}

#[async_trait]
pub trait Health: Send + Sync {
    /// Waits until the node serves requests. If `deadline` passes first, returns an error that describes why the node
    /// is not serving.
    async fn wait_ready(&self, node: u16, deadline: Instant) -> Result<(), String>;

    /// Rewrites the value that [`Self::wait_ready`] reads, so that it is encrypted with the current key.
    async fn rewrite_probe(&self, _deadline: Instant) -> Result<(), String> {
        Ok(())
    }
}

/// Everything that a running fault needs: the cluster, the leader and health checks, and the sink for its records.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub leader: &'a dyn LeaderFinder,
    pub health: &'a dyn Health,
    /// Starts nodes that are down.
    pub supervisor: &'a dyn Supervisor,
    pub sink: &'a dyn FaultSink,
    pub active: &'a ActiveFaults,
    /// The schedule index of the current fault.
    pub fault: u32,
}

impl Context<'_> {
    /// Returns the other active faults.
    pub fn others(&self) -> impl Iterator<Item = ActiveFault> + use<> {
        let mut all = self.active.now();
        all.retain(|fault| fault.fault != self.fault);
        all.into_iter()
    }

    /// Checks whether another active fault or step may pause, terminate or restart a node's process.
    pub fn is_held_by_another(&self, node: u16) -> bool {
        self.others().any(|other| {
            other.kind.holds_nodes && !other.kind.needs_links && other.nodes.contains(&node)
        })
    }

    /// Checks whether any other fault is active, and may therefore terminate or isolate nodes. Steps are ignored.
    pub fn is_disturbed(&self) -> bool {
        self.others().any(|fault| !fault.kind.step)
    }

    /// Returns the current members of the cluster, taking completed membership changes into account.
    pub fn members(&self) -> Vec<u16> {
        let is_member = |&node: &u16| self.supervisor.is_member(node);
        (0..self.cluster.node_count()).filter(is_member).collect()
    }

    pub fn nodes_up(&self) -> Vec<u16> {
        let is_up = |&node: &u16| self.cluster.status(node).is_up();
        (0..self.cluster.node_count()).filter(is_up).collect()
    }

    /// Checks whether a fault that started after this one has taken a node down. If so, waits until that fault has been
    /// healed, which restarts the node.
    pub async fn was_taken_down_since(&self, node: u16) -> bool {
        let active = self.active.now();
        let own = active.iter().find(|fault| fault.fault == self.fault);
        let took_it_down = |later: &&ActiveFault| {
            own.is_some_and(|own| later.since > own.since)
                && later.nodes.contains(&node)
                && later.kind.terminates_nodes
        };
        let Some(later) = active.iter().find(took_it_down) else {
            return false;
        };
        while self.active.now().contains(later) {
            tokio::time::sleep(QUERY_INTERVAL).await;
        }
        true
    }

    /// Waits until a node serves requests. Fails early if the node exits in the meantime.
    pub async fn serves(&self, node: u16, deadline: Instant) -> Result<(), String> {
        let exit_status = loop {
            let exit_status = tokio::select! {
                ready = self.health.wait_ready(node, deadline) => return ready,
                exit_status = self.cluster.wait_exit(node) => exit_status.map_err(|error| error.to_string())?,
            };
            if !self.was_taken_down_since(node).await {
                break exit_status;
            }
        };
        let why = self
            .supervisor
            .exit_reason(self, node)
            .await
            .unwrap_or_else(|| NO_LOG_LINE.to_owned());
        Err(format!("it {exit_status}: {why}"))
    }

    /// Returns the log line to record in the outcome of an exited node, as defined by [`exit_log_line`].
    pub async fn log_line(&self, node: u16) -> Option<String> {
        let NodeStatus::Exited(exit_status) = self.cluster.status(node) else {
            return None;
        };
        exit_log_line(exit_status, self.supervisor.exit_reason(self, node).await)
    }

    /// Returns those of these nodes that have exited, or that are running but not serving requests.
    pub(crate) async fn unrecovered(&self, nodes: Vec<u16>) -> Vec<UnrecoveredNode> {
        /// How long a running node may take to respond. It has already had the time that healing allows.
        const READY_WITHIN: Duration = Duration::from_secs(1);
        let members =
            (0..self.cluster.node_count()).filter(|node| self.supervisor.is_member(*node));
        let (up, down): (Vec<_>, Vec<_>) =
            members.partition(|node| self.cluster.status(*node).is_up());
        let mut unrecovered = Vec::new();
        // A node with damaged files is allowed to fail.
        for node in nodes
            .iter()
            .copied()
            .filter(|node| !self.active.is_damaged(*node) && self.supervisor.is_member(*node))
        {
            match self.cluster.status(node) {
                NodeStatus::Exited(Ending::Code(_)) => {
                    let log_line = self.supervisor.exit_reason(self, node).await;
                    unrecovered.push(UnrecoveredNode::Exited { node, log_line });
                }
                NodeStatus::Exited(_) => unrecovered.push(UnrecoveredNode::Exited {
                    node,
                    log_line: None,
                }),
                // Without a majority, a correct node does not serve requests either.
                NodeStatus::Running { .. } if up.len() <= down.len() => {}
                NodeStatus::Running { .. } => {
                    let deadline = Instant::now() + READY_WITHIN;
                    let Err(mut error) = self.serves(node, deadline).await else {
                        continue;
                    };
                    // The cause may be on other nodes, for example if they cannot take part in an election.
                    let deadline = Instant::now() + READY_WITHIN;
                    let others = up.iter().filter(|other| {
                        !nodes.contains(other) && !self.is_held_by_another(**other)
                    });
                    let results =
                        join_all(others.map(|other| self.health.wait_ready(*other, deadline)))
                            .await;
                    for other in results.into_iter().filter_map(Result::err) {
                        error = format!("{error}; {other}");
                    }
                    unrecovered.push(UnrecoveredNode::Running { node, error });
                }
                NodeStatus::Paused { .. } | NodeStatus::NeverStarted => {}
            }
        }
        unrecovered
    }

    /// Waits until there is a leader, and returns its name.
    pub async fn leader_by(&self, deadline: Instant) -> Result<String, String> {
        loop {
            let response = tokio::time::timeout_at(deadline.into(), self.leader.leader()).await;
            match response.ok().flatten() {
                Some(leader) => return Ok(self.cluster.id(leader).to_owned()),
                None if Instant::now() >= deadline => {
                    return Err("no leader was elected in time".to_owned());
                }
                None => tokio::time::sleep(QUERY_INTERVAL).await,
            }
        }
    }
}

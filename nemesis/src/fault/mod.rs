//! The interface of a fault to the runner, and the cluster that it acts on.

mod supervisor;

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{Cluster, Ending, NodeStatus};
use toml::Table;

use crate::active::{ActiveFault, ActiveFaults};
use crate::record::FaultSink;
use crate::target::Target;

pub use supervisor::{HEAL_WITHIN, NoOperator, Supervisor};

const ASK_EVERY: Duration = Duration::from_millis(50);

/// Replaces the log line of a process that logged no reason for its exit. Finding IDs depend on it.
pub const NO_LOG_LINE: &str = "it said nothing of why";

/// Returns the log line that identifies an exit in finding IDs. A process that a signal terminated has none.
pub fn exit_log_line(ending: Ending, line: Option<String>) -> Option<String> {
    matches!(ending, Ending::Code(_)).then(|| line.unwrap_or_else(|| NO_LOG_LINE.to_owned()))
}

/// One fault, aimed. Each method returns its evidence, or the reason for its failure.
#[async_trait]
pub trait Fault: Send {
    /// The touched nodes, for the record.
    fn nodes(&self) -> Vec<u16>;
    /// The links that it cuts, as pairs of sender and receiver.
    fn cuts(&self) -> Vec<(u16, u16)> {
        Vec::new()
    }
    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String>;
    /// Checks that the fault is in force, and was since it was applied.
    async fn check(&mut self, context: &Context<'_>) -> Result<String, String>;
    /// Undoes the fault, even if it was applied only in part, and checks that.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String>;
}

/// The arguments for making a fault, once its nodes are known.
pub(crate) struct ResolvedTarget<'a> {
    pub(crate) target: &'a Target,
    /// The nodes that a role, or names, stand for.
    pub(crate) nodes: Vec<u16>,
    pub(crate) cluster_size: u16,
    /// The fields of the plan's entry that only its kind has.
    pub(crate) details: &'a Table,
}

#[async_trait]
pub trait LeaderFinder: Send + Sync {
    /// The position of the current leader.
    async fn leader(&self) -> Option<u16>;

    /// The same for one of several Raft groups.
    async fn leader_of(&self, _group: u16) -> Option<u16> {
        self.leader().await
    }
}

#[async_trait]
pub trait Health: Send + Sync {
    /// Waits until the node serves; the error at `deadline` says how it doesn't.
    async fn wait_ready(&self, node: u16, deadline: Instant) -> Result<(), String>;
}

/// The cluster that faults act on, and its observers.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub cluster: &'a Arc<Cluster>,
    pub leader: &'a dyn LeaderFinder,
    pub health: &'a dyn Health,
    /// Starts nodes that are down.
    pub supervisor: &'a dyn Supervisor,
    pub sink: &'a dyn FaultSink,
    pub active: &'a ActiveFaults,
    /// The number of the acting fault.
    pub fault: u32,
}

impl Context<'_> {
    /// The other faults in force.
    pub fn others(&self) -> impl Iterator<Item = ActiveFault> + use<> {
        let mut all = self.active.now();
        all.retain(|fault| fault.fault != self.fault);
        all.into_iter()
    }

    /// Whether another fault is in force that may end or cut off nodes.
    pub fn is_disturbed(&self) -> bool {
        self.others().any(|fault| !fault.kind.step)
    }

    /// The current members, by the steps so far.
    pub fn members(&self) -> Vec<u16> {
        let is_member = |&node: &u16| self.supervisor.is_member(node);
        (0..self.cluster.node_count()).filter(is_member).collect()
    }

    pub fn nodes_up(&self) -> Vec<u16> {
        let is_up = |&node: &u16| self.cluster.status(node).is_up();
        (0..self.cluster.node_count()).filter(is_up).collect()
    }

    /// Whether a later fault has taken a node down. Then this waits until that fault is over, which
    /// has started the node again.
    pub async fn was_taken_down_since(&self, node: u16) -> bool {
        let active = self.active.now();
        let own = active.iter().find(|fault| fault.fault == self.fault);
        let took_it_down = |later: &&ActiveFault| {
            own.is_some_and(|own| later.since > own.since)
                && later.nodes.contains(&node)
                && later.kind.ends_nodes
        };
        let Some(later) = active.iter().find(took_it_down) else {
            return false;
        };
        while self.active.now().contains(later) {
            tokio::time::sleep(ASK_EVERY).await;
        }
        true
    }

    /// Waits until a node serves; an early error if it ends meanwhile.
    pub async fn serves(&self, node: u16, deadline: Instant) -> Result<(), String> {
        let ending = loop {
            let ending = tokio::select! {
                ready = self.health.wait_ready(node, deadline) => return ready,
                ending = self.cluster.wait_exit(node) => ending.map_err(|error| error.to_string())?,
            };
            if !self.was_taken_down_since(node).await {
                break ending;
            }
        };
        let why = self.supervisor.exit_reason(self, node).await;
        let why = why.unwrap_or_else(|| NO_LOG_LINE.to_owned());
        Err(format!("it {ending}: {why}"))
    }

    /// Returns the log line for the outcome of a node that has exited, as defined by [`exit_log_line`].
    pub async fn log_line(&self, node: u16) -> Option<String> {
        let NodeStatus::Exited(ending) = self.cluster.status(node) else {
            return None;
        };
        exit_log_line(ending, self.supervisor.exit_reason(self, node).await)
    }

    /// The name of the leader, once there is one.
    pub async fn leader_by(&self, deadline: Instant) -> Result<String, String> {
        loop {
            let asked = tokio::time::timeout_at(deadline.into(), self.leader.leader()).await;
            match asked.ok().flatten() {
                Some(leader) => return Ok(self.cluster.id(leader).to_owned()),
                None if Instant::now() >= deadline => {
                    return Err("there has been no leader since".to_owned());
                }
                None => tokio::time::sleep(ASK_EVERY).await,
            }
        }
    }
}

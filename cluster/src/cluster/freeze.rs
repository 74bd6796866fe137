//! A node held still, so that its files can be copied as a kill would leave them.
//!
//! Faults that need the node wait meanwhile, so it is held for milliseconds only.

use tokio::sync::MutexGuard;

use super::{Cluster, ClusterError, Node};
use crate::status::NodeStatus;

#[must_use = "a node that is not thawed stays stopped"]
pub struct FrozenNode<'a> {
    node: MutexGuard<'a, Node>,
    /// Whether freezing has stopped it, rather than a crash or a fault before.
    stopped: bool,
    status: NodeStatus,
}

impl FrozenNode<'_> {
    /// The node's status before it was frozen, and whether freezing has stopped it.
    pub fn found(&self) -> (NodeStatus, bool) {
        (self.status, self.stopped)
    }
}

impl Cluster {
    /// Holds a node still: stops its threads if they run, and keeps it from being started, killed,
    /// paused or resumed meanwhile.
    pub async fn freeze(&self, node: u16) -> Result<FrozenNode<'_>, ClusterError> {
        let node = self.node(node)?.lock().await;
        let id = node.spec.id.clone();
        let status = self.runtime.status(&id);
        let stopped = match status {
            NodeStatus::Running { .. } => match self.runtime.pause(&id).await {
                Ok(_) => true,
                // The files of a node that has ended meanwhile don't change either.
                Err(_) if !self.runtime.status(&id).is_up() => false,
                Err(error) => {
                    let _ = self.runtime.resume(&id).await;
                    return Err(error.into());
                }
            },
            NodeStatus::NeverStarted | NodeStatus::Paused { .. } | NodeStatus::Exited(_) => false,
        };
        Ok(FrozenNode {
            node,
            stopped,
            status,
        })
    }

    /// A node's status once it is not frozen: [`Cluster::status`] calls a frozen node paused.
    pub async fn thawed_status(&self, node: u16) -> NodeStatus {
        let _thawed = match self.node(node) {
            Ok(node) => Some(node.lock().await),
            Err(_) => None,
        };
        self.status(node)
    }

    /// Lets a node go on.
    pub async fn thaw(&self, frozen: FrozenNode<'_>) -> Result<(), ClusterError> {
        let id = &frozen.node.spec.id;
        if !frozen.stopped || !self.runtime.status(id).is_up() {
            return Ok(());
        }
        match self.runtime.resume(id).await {
            Ok(_) => Ok(()),
            Err(_) if !self.runtime.status(id).is_up() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

//! Freezes a node so that its files can be copied in the state that a kill would leave them in.
//!
//! Faults that target a frozen node are blocked until it is thawed, so a freeze should last only milliseconds.

use std::path::Path;
use std::sync::Arc;

use nix::sys::signal::Signal;
use tokio::sync::MutexGuard;

use super::{Cluster, ClusterError, Node};
use crate::status::NodeStatus;
use crate::write_trap::WriteTrap;

#[must_use = "the node stays stopped until it is thawed"]
pub struct FrozenNode<'a> {
    node: MutexGuard<'a, Node>,
    /// Whether the node was stopped by this freeze rather than by an earlier crash or fault.
    stopped: bool,
    status: NodeStatus,
}

impl FrozenNode<'_> {
    /// Returns the node's status before the freeze, and whether the freeze stopped it.
    pub fn found(&self) -> (NodeStatus, bool) {
        (self.status, self.stopped)
    }
}

impl Cluster {
    /// Stops a node's threads if they are running, and prevents it from being started, killed, paused or resumed
    /// until it is thawed.
    pub async fn freeze(&self, node: u16) -> Result<FrozenNode<'_>, ClusterError> {
        let node = self.node(node)?.lock().await;
        let id = node.spec.id.clone();
        let status = self.runtime.status(&id);
        let stopped = match status {
            NodeStatus::Running { .. } => match self.runtime.pause(&id).await {
                Ok(_) => true,
                // The node exited before it could be stopped, so its files cannot change anyway.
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

    /// Stops a node as soon as it starts to replace `file`. Returns `None` if the node is down.
    pub async fn trap_write(&self, node: u16, file: &Path) -> Option<Arc<WriteTrap>> {
        let mut locked = self.node(node).ok()?.lock().await;
        let trap = Arc::new(WriteTrap::set(self.status(node).pid()?, file));
        locked.trap = Arc::downgrade(&trap);
        Some(trap)
    }

    /// Waits until a node is not frozen and returns its status. [`Cluster::status`] reports a frozen node as paused.
    pub async fn thawed_status(&self, node: u16) -> NodeStatus {
        let _thawed = match self.node(node) {
            Ok(node) => Some(node.lock().await),
            Err(_) => None,
        };
        self.status(node)
    }

    /// Releases a frozen node, and resumes it if the freeze stopped it.
    pub async fn thaw(&self, frozen: FrozenNode<'_>) -> Result<(), ClusterError> {
        let id = &frozen.node.spec.id;
        if !frozen.stopped || !self.runtime.status(id).is_up() {
            return Ok(());
        }
        let resumed = match frozen.node.trap.upgrade() {
            // The node must not finish the write. Dropping the trap resumes it.
            Some(trap) if trap.holds() => Ok(()),
            // The trap can stop the node again at any time, so its threads may never be seen running.
            Some(_) => self.runtime.signal(id, Signal::SIGCONT).await,
            None => self.runtime.resume(id).await.map(drop),
        };
        match resumed {
            Ok(()) => Ok(()),
            Err(_) if !self.runtime.status(id).is_up() => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

//! Clock faults, which make a node's clocks differ from the host's.

use std::time::{Duration, Instant};

use process_clock::{ClockChange, ClockReadings};

use super::{Cluster, ClusterError, Node};
use crate::runtime::ClockCommand;
use crate::status::NodeStatus;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A clock change that persists across restarts of the node.
#[derive(Clone, Copy)]
pub(super) struct ActiveClockChange {
    change: ClockChange,
    started: Instant,
}

impl ActiveClockChange {
    fn kept(&self) -> ClockCommand {
        ClockCommand::Keep(self.change, self.started.elapsed())
    }
}

impl Cluster {
    /// Changes the clocks of a node that is up. The change is reapplied after every restart until it is restored.
    pub async fn change_clocks(&self, node: u16, change: ClockChange) -> Result<(), ClusterError> {
        let mut node = self.node(node)?.lock().await;
        let active = ActiveClockChange {
            change,
            started: Instant::now(),
        };
        let order = ClockCommand::Change(change, active.started.elapsed());
        self.runtime.control_clocks(&node.spec.id, order).await?;
        node.clocks = Some(active);
        Ok(())
    }

    /// Returns statistics on a node's clock reads since its clocks were changed, or `None` if its clocks are unchanged.
    /// Also applies the change to any of the node's processes that do not have it yet, such as newly started ones.
    pub async fn clock_readings(&self, node: u16) -> Result<Option<ClockReadings>, ClusterError> {
        let node = self.node(node)?.lock().await;
        let Some(active) = node.clocks else {
            return Ok(None);
        };
        let state = self.runtime.control_clocks(&node.spec.id, active.kept());
        Ok(Some(state.await?.readings))
    }

    /// Restores a node's clocks. If the monotonic clock is ahead, it is slowed down, and this method waits until it is
    /// correct again. A node that is down gets correct clocks at its next start.
    pub async fn restore_clocks(&self, node: u16) -> Result<(), ClusterError> {
        loop {
            let mut locked = self.node(node)?.lock().await;
            locked.clocks = None;
            let id = &locked.spec.id;
            let left = match self.runtime.status(id) {
                // Restoring the clocks could let a paused node run briefly, so wait until it is resumed.
                NodeStatus::Paused { .. } => POLL_INTERVAL,
                _ => match self.runtime.control_clocks(id, ClockCommand::Restore).await {
                    Err(_) if !self.runtime.status(id).is_up() => return Ok(()),
                    state => state?.restored_in,
                },
            };
            if left.is_zero() {
                return Ok(());
            }
            drop(locked);
            tokio::time::sleep(left).await;
        }
    }

    /// Reapplies the active clock change, if any, to a node that has just started. Processes that the node starts later
    /// get the change at the next call to [`Cluster::clock_readings`].
    pub(super) async fn keep_clocks(&self, node: &Node) {
        if let Some(active) = &node.clocks {
            // The error can be ignored because a failure shows up in the clock readings.
            let _ = self
                .runtime
                .control_clocks(&node.spec.id, active.kept())
                .await;
        }
    }
}

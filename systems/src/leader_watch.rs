//! Knows the leader of a moment ago, for clients and the progress line.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use keyquake_cluster::NodeSpec;
use keyquake_workloads::LeaderHint;
use tokio::task::JoinHandle;

use crate::system::System;

const EVERY: Duration = Duration::from_millis(200);

const NONE: u32 = u32::MAX;

/// A cluster with more changes has no leader worth a name.
const CHANGES_MAX: usize = 10_000;

/// The nodes that led, each with the time when it first did.
type Changes = Vec<(Instant, u16)>;

/// Asks the nodes again and again which one leads, until it is dropped.
pub struct LeaderWatch {
    last: Arc<AtomicU32>,
    changes: Arc<Mutex<Changes>>,
    task: JoinHandle<()>,
}

impl LeaderWatch {
    /// Starts watching; needs a tokio runtime around it. `leader` counts until the nodes have answered: clients that
    /// know of none go to any node.
    pub fn start(system: Arc<dyn System>, nodes: Vec<NodeSpec>, leader: Option<u16>) -> Self {
        let last = Arc::new(AtomicU32::new(leader.map_or(NONE, u32::from)));
        let changes = Arc::<Mutex<Changes>>::default();
        let task = tokio::spawn({
            let (last, changes) = (last.clone(), changes.clone());
            async move {
                loop {
                    let leader = system.leader(&nodes).await;
                    // Where only the leader takes changes, a former one may take some that will be lost: clients
                    // wait at the last known leader until there is another.
                    if leader.is_some() || !system.changes_at_leader_only() {
                        last.store(leader.map_or(NONE, u32::from), Ordering::Relaxed);
                    }
                    if let Some(leader) = leader {
                        let mut changes = changes.lock().unwrap_or_else(PoisonError::into_inner);
                        let is_new = changes.last().is_none_or(|(_, before)| *before != leader);
                        if is_new && changes.len() < CHANGES_MAX {
                            changes.push((Instant::now(), leader));
                        }
                    }
                    tokio::time::sleep(EVERY).await;
                }
            }
        });
        Self {
            last,
            changes,
            task,
        }
    }

    /// Every node that took over the leadership from another, oldest first.
    pub fn changes(&self) -> Vec<(Instant, u16)> {
        let changes = self.changes.lock();
        changes.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl LeaderHint for LeaderWatch {
    fn leader(&self) -> Option<u16> {
        u16::try_from(self.last.load(Ordering::Relaxed)).ok()
    }
}

impl Drop for LeaderWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SystemName, system};

    #[tokio::test]
    async fn the_leader_is_known_before_any_node_has_answered() {
        let watch = LeaderWatch::start(system(SystemName::Reference), Vec::new(), Some(2));
        assert_eq!(watch.leader(), Some(2));
    }
}

//! Tracks the most recently known leader, for clients and the progress line.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use keyquake_cluster::NodeSpec;
use keyquake_workloads::LeaderHint;
use tokio::task::JoinHandle;

use crate::system::System;

const EVERY: Duration = Duration::from_millis(200);

const NONE: u32 = u32::MAX;

/// The maximum number of leader changes to record. A cluster that exceeds it has no meaningful leader.
const CHANGES_MAX: usize = 10_000;

/// The leaders so far, each with the time at which it was first seen.
type Changes = Vec<(Instant, u16)>;

/// Polls the nodes for the current leader until it is dropped.
pub struct LeaderWatch {
    last: Arc<AtomicU32>,
    changes: Arc<Mutex<Changes>>,
    has_stale_followers: bool,
    task: JoinHandle<()>,
}

impl LeaderWatch {
    /// Starts polling. Must be called inside a Tokio runtime. `leader` is used until the nodes respond, because clients
    /// would otherwise connect to an arbitrary node.
    pub fn start(system: Arc<dyn System>, nodes: Vec<NodeSpec>, leader: Option<u16>) -> Self {
        let last = Arc::new(AtomicU32::new(leader.map_or(NONE, u32::from)));
        let changes = Arc::<Mutex<Changes>>::default();
        let has_stale_followers = system.facts().reads_late_at_followers;
        let needs_leader = has_stale_followers || system.facts().changes_at_leader_only;
        let task = tokio::spawn({
            let (last, changes) = (last.clone(), changes.clone());
            async move {
                loop {
                    let leader = system.leader(&nodes).await;
                    // Keep the last known leader if no leader is found. Clients would otherwise use a random node,
                    // which in some stores could return a stale value or accept a write that is later lost.
                    if leader.is_some() || !needs_leader {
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
            has_stale_followers,
            task,
        }
    }

    /// Returns the sequence of leaders, oldest first.
    pub fn changes(&self) -> Vec<(Instant, u16)> {
        let changes = self.changes.lock();
        changes.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl LeaderHint for LeaderWatch {
    fn leader(&self) -> Option<u16> {
        u16::try_from(self.last.load(Ordering::Relaxed)).ok()
    }

    fn has_stale_followers(&self) -> bool {
        self.has_stale_followers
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
    async fn initial_leader_is_known_before_first_poll() {
        let watch = LeaderWatch::start(system(SystemName::Reference), Vec::new(), Some(2));
        assert_eq!(watch.leader(), Some(2));
    }
}

//! Keeps the Raft group leaders on the nodes that the plan assigns them to.

use std::sync::Arc;
use std::time::Duration;

use keyquake_operator::{Leaders, Placement, RaftGroups};
use keyquake_record::TimeApart;
use tokio::time::{Instant, sleep};

use super::running_cluster::RunningCluster;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout for moving the leaders to their nodes before and after the workloads.
const PLACEMENT_TIMEOUT: Duration = Duration::from_secs(15);

impl RunningCluster {
    /// Returns the store's interface to its Raft groups, or `None` if the cluster has only one group.
    pub fn several_groups(&self) -> Option<&dyn RaftGroups> {
        let groups = self.operator.as_ref()?.groups();
        groups.filter(|_| self.plan.cluster.groups > 1)
    }

    async fn place_once(&self, wanted: Leaders) -> Option<Placement> {
        let (store, groups) = (self.several_groups()?, self.plan.cluster.groups);
        Some(self.keeper.place_leaders(store, groups, wanted).await)
    }

    /// Moves the Raft group leaders to the nodes that `wanted` selects, and waits until they are there. Returns `false`
    /// on timeout.
    pub async fn place_leaders(&self, wanted: Leaders) -> bool {
        let until = Instant::now() + PLACEMENT_TIMEOUT;
        while self
            .place_once(wanted)
            .await
            .is_some_and(|seen| !seen.is_right)
        {
            if Instant::now() >= until {
                return false;
            }
            sleep(POLL_INTERVAL / 10).await;
        }
        true
    }
}

/// Keeps moving the leaders to their nodes until the task is aborted, and records the periods in which the groups
/// have different leaders.
pub async fn keep_leaders(running: Arc<RunningCluster>) {
    let (mut from_ns, mut was_apart) = (running.now_ns(), false);
    while let Some(seen) = running.place_once(running.plan.cluster.leaders).await {
        let until_ns = running.now_ns();
        {
            let mut times = running.times_apart();
            match times.last_mut() {
                Some(last) if was_apart => last.until_ns = until_ns,
                _ if seen.is_apart => times.push(TimeApart { from_ns, until_ns }),
                _ => {}
            }
        }
        (from_ns, was_apart) = (until_ns, seen.is_apart);
        sleep(POLL_INTERVAL).await;
    }
}

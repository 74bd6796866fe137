//! Keeps the leaders of a run's Raft groups where the plan wants them.

use std::sync::Arc;
use std::time::Duration;

use keyquake_operator::{Leaders, Placement, RaftGroups};
use keyquake_record::TimeApart;
use tokio::time::{Instant, sleep};

use super::running_cluster::RunningCluster;

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How long the leaders may take to come to their nodes before and after the workloads.
const PLACE_WITHIN: Duration = Duration::from_secs(15);

impl RunningCluster {
    /// `None` for a cluster of one group.
    pub fn several_groups(&self) -> Option<&dyn RaftGroups> {
        let groups = self.operator.as_ref()?.groups();
        groups.filter(|_| self.plan.cluster.groups > 1)
    }

    async fn place_once(&self, wanted: Leaders) -> Option<Placement> {
        let (store, groups) = (self.several_groups()?, self.plan.cluster.groups);
        Some(self.keeper.place(store, groups, wanted).await)
    }

    /// Waits until the leaders are where they are wanted; `false` if the time is up before.
    pub async fn place_leaders(&self, wanted: Leaders) -> bool {
        let until = Instant::now() + PLACE_WITHIN;
        while self
            .place_once(wanted)
            .await
            .is_some_and(|seen| !seen.is_right)
        {
            if Instant::now() >= until {
                return false;
            }
            sleep(LOOK_EVERY / 10).await;
        }
        true
    }
}

/// Places the leaders again and again until it is aborted, and notes when they are apart.
pub async fn keep_leaders(running: Arc<RunningCluster>) {
    let now_ns = || running.recorder.elapsed().as_nanos() as u64;
    let (mut from_ns, mut was_apart) = (now_ns(), false);
    while let Some(seen) = running.place_once(running.plan.cluster.leaders).await {
        let until_ns = now_ns();
        {
            let mut times = running.times_apart();
            match times.last_mut() {
                Some(last) if was_apart => last.until_ns = until_ns,
                _ if seen.is_apart => times.push(TimeApart { from_ns, until_ns }),
                _ => {}
            }
        }
        (from_ns, was_apart) = (until_ns, seen.is_apart);
        sleep(LOOK_EVERY).await;
    }
}

//! Records the store's progress, and repeats that of an earlier run before the first fault and after the last.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keyquake_nemesis::{SlowProgress, StoreProgress};
use keyquake_operator::Operator;
use keyquake_plan::Plan;
use keyquake_results::RunProgress;
use keyquake_workloads::{LeaderHint, Recorder};
use tokio::time::{Instant, sleep, timeout};

use super::environment::Environment;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

pub struct ProgressLog {
    recorder: Recorder,
    /// The snapshot interval, if the plan sets one and the store reports its snapshots.
    snapshot_every: Option<u64>,
    /// The highest snapshot index that a leader has reported.
    snapshot: AtomicU64,
    faults: Mutex<Vec<StoreProgress>>,
}

impl ProgressLog {
    pub fn new(environment: &Environment) -> ProgressLog {
        let plan = &environment.plan;
        let is_needed = environment.operator.is_some() && !plan.faults.is_empty();
        ProgressLog {
            recorder: environment.recorder.clone(),
            snapshot_every: plan.cluster.snapshot_every.filter(|_| is_needed),
            snapshot: AtomicU64::new(0),
            faults: Mutex::new(vec![StoreProgress::default(); plan.faults.len()]),
        }
    }

    fn faults(&self) -> MutexGuard<'_, Vec<StoreProgress>> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn now(&self, leader: Option<u16>) -> StoreProgress {
        let snapshot = self.snapshot.load(Ordering::Relaxed);
        StoreProgress {
            writes: Some(self.recorder.acknowledged_writes()),
            snapshots: self
                .snapshot_every
                .and_then(|every| snapshot.checked_div(every)),
            leader,
            node: None,
        }
    }

    pub fn record(&self, fault: u32, progress: StoreProgress) {
        self.faults()[fault as usize] = progress;
    }

    pub fn finish(&self, duration: Duration) -> RunProgress {
        RunProgress {
            faults: self.faults().clone(),
            writes: self.recorder.acknowledged_writes(),
            ms: duration.as_millis() as u64,
        }
    }

    /// Polls the leader's snapshot index. A query at the start of a fault would delay the fault.
    pub async fn watch_snapshots(&self, operator: Option<&dyn Operator>, leader: &dyn LeaderHint) {
        let Some(operator) = operator.filter(|_| self.snapshot_every.is_some()) else {
            return;
        };
        loop {
            if let Some(node) = leader.leader()
                && let Ok(progress) = operator.progress(node).await
            {
                self.snapshot
                    .fetch_max(progress.snapshot, Ordering::Relaxed);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for `tail`, and then for the plan's `writes` as long as the store acknowledges any.
    pub async fn wait_for_end(&self, plan: &Plan, tail: Duration) {
        let end = Instant::now() + tail;
        let mut growth = SlowProgress::start(plan.time);
        while Some(self.recorder.acknowledged_writes()) < plan.writes
            && (Instant::now() < end || growth.continues())
        {
            growth.observe(self.recorder.acknowledged_writes());
            sleep(POLL_INTERVAL).await;
        }
        tokio::time::sleep_until(end).await;
    }
}

/// Transfers leadership to the node that led before the plan's first entry, so that named nodes have the same roles as
/// in the recorded run. A failed transfer is no error, because `replay` reports the different leader.
pub async fn restore_leader(environment: &mut Environment) -> anyhow::Result<()> {
    let (plan, system) = (&environment.plan, &environment.system);
    let recorded = plan.faults.first().and_then(|entry| entry.progress.leader);
    let Some((to, from)) = recorded.zip(environment.first_leader) else {
        return Ok(());
    };
    if to == from || to >= plan.cluster.nodes || !system.facts().transfers_leadership() {
        return Ok(());
    }
    let members = environment.members();
    let transfer = async {
        while let Some(leader) = system
            .leader(members)
            .await
            .or(Some(from))
            .filter(|leader| *leader != to)
        {
            if let Some(operator) = &environment.operator {
                operator.transfer(to).await;
            } else if let Some(maintenance) = system.maintenance(members) {
                let [node, leader] = [to, leader].map(|node| &members[usize::from(node)]);
                let _ = maintenance.transfer(node, leader).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let _ = timeout(TRANSFER_TIMEOUT, transfer).await;
    let deadline = Instant::now() + system.facts().start_timeout;
    environment.first_leader = Some(system.serving(members, deadline).await?);
    Ok(())
}

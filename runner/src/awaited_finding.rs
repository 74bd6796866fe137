//! Checks a run in progress for one finding, so that the run can end as soon as it has appeared.

use std::sync::Arc;
use std::time::{Duration, Instant};

use keyquake_record::Leadership;
use keyquake_results::RunDir;

use super::running_cluster::RunningCluster;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a check, as a multiple of its duration. This limits the CPU time that the checks take from the store.
const PAUSE_FACTOR: u32 = 10;

/// Returns once the histories show the finding. The check of the finished run still decides the verdict.
pub async fn wait_for_finding(running: &Arc<RunningCluster>, dir: &RunDir, id: &str) {
    let mut pause = CHECK_INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        let (started, now_ns) = (Instant::now(), running.now_ns());
        let leaders =
            Vec::from_iter(
                running
                    .leader
                    .changes()
                    .into_iter()
                    .map(|(at, node)| Leadership {
                        since_ns: now_ns
                            .saturating_sub(started.duration_since(at).as_nanos() as u64),
                        node,
                    }),
            );
        let (running, dir, id) = (running.clone(), dir.clone(), id.to_owned());
        let check = move || keyquake_check::shows_finding(&dir, &running.plan, leaders, &id);
        // A file may be unreadable while it is being written, so an error only means that the run continues.
        if let Ok(Ok(true)) = tokio::task::spawn_blocking(check).await {
            return;
        }
        pause = CHECK_INTERVAL.max(started.elapsed() * PAUSE_FACTOR);
    }
}

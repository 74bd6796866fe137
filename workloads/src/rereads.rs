//! Retries the final reads that failed through some nodes, but succeeded through others. A node that has lost an
//! encryption key can still serve all data under its other keys.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::final_reads::FinalSummary;
use crate::logical_client::LogicalClient;
use crate::runner::{RunError, RunSummary, Setup};

const PAUSE: Duration = Duration::from_millis(100);
/// The time limit, which exceeds the time for which errors must persist to be a finding.
const LIMIT: Duration = Duration::from_secs(8);

/// Retries each register and list through the `nodes` that have not returned it yet. Each failure is followed by a
/// read of an unused key, which shows whether the node is serving.
pub async fn reread(
    setup: &Setup,
    summary: &RunSummary,
    reads: &FinalSummary,
    nodes: &[u16],
) -> Result<(), RunError> {
    let deadline = Instant::now() + LIMIT;
    let mut tasks = JoinSet::new();
    for (position, workload) in setup.positions().zip(&summary.workloads) {
        let options = &setup.options[usize::from(position)];
        for &node in nodes.iter().filter(|_| options.name.model.is_none()) {
            let failed = reads
                .partly_read
                .iter()
                .filter(|(of, _, through)| (*of, *through) == (position, node));
            let mut keys = Vec::from_iter(failed.map(|(_, key, _)| *key));
            if keys.is_empty() {
                continue;
            }
            let mut client = LogicalClient::new(setup.context(position), u32::from(node));
            let (options, unused) = (options.clone(), workload.keys.end);
            tasks.spawn(async move {
                let read = |key| (options.name.read)(&options, key, 0);
                // Stay with a key until it succeeds, so that its errors span the whole time however many keys fail.
                while let Some(key) = keys.last().copied().filter(|_| Instant::now() < deadline) {
                    if client.perform(read(key), node).await? {
                        keys.pop();
                    } else {
                        client.perform(read(unused), node).await?;
                        sleep(PAUSE).await;
                    }
                }
                Ok::<(), RunError>(())
            });
        }
    }
    while let Some(joined) = tasks.join_next().await {
        joined.map_err(|error| RunError::Bug(error.to_string()))??;
    }
    Ok(())
}

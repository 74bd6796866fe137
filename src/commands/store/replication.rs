//! Checks that the nodes are one cluster, rather than unrelated databases.

use std::time::Duration;

use anyhow::ensure;
use elle_rs::history::{Action, Key};
use keyquake_workloads::{Completion, Protocol};
use tokio::time::{sleep, timeout};

use super::cluster::TestCluster;

const KEY: Key = 6;
/// The time that a busy host gets in addition to the store's recovery bound.
const SLACK: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Reads a write through every node. Returns false if the store has no registers to do that with.
pub(super) async fn check(usual: &TestCluster, leader: u16) -> anyhow::Result<bool> {
    let facts = usual.system.facts();
    let capabilities = facts.capabilities(Protocol::Resp);
    if !capabilities.registers && !capabilities.late_reads {
        return Ok(false);
    }
    usual.write(leader, KEY).await?;
    let (connect, limit) = (usual.connect(), facts.recovery_bound + SLACK);
    for node in &usual.specs {
        let mut client = connect.connect(Protocol::Resp, node.index);
        let read = Action::Read {
            key: KEY,
            value: None,
        };
        let is_returned = async {
            while !matches!(
                client.invoke(&read).await,
                Completion::Ok(Action::Read { value: Some(_), .. })
            ) {
                sleep(RETRY_INTERVAL).await;
            }
        };
        ensure!(
            timeout(limit, is_returned).await.is_ok(),
            "the nodes are not one cluster: {} did not return a write through {} within {limit:?}; pass each node its \
             peers, or add `nodes = [1]` if the store has no replication",
            node.id,
            usual.cluster.id(leader)
        );
    }
    Ok(true)
}

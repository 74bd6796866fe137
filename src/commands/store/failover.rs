//! Kills the leader of a new cluster, and checks that another node takes over.

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use elle_rs::history::Key;
use keyquake_workloads::Protocol;

use super::cluster::TestCluster;

const KEY: Key = 4;
/// The time that a busy host gets in addition to the store's recovery bound.
const SLACK: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the test and restarts the killed node. Returns the new leader, or `None` for a store with a fixed primary.
pub(super) async fn check(usual: &TestCluster, leader: u16) -> anyhow::Result<Option<u16>> {
    let name = usual.cluster.id(leader);
    usual.cluster.kill(leader).await?;
    let limit = usual.system.facts().recovery_bound + SLACK;
    let deadline = Instant::now() + limit;
    let has_registers = usual.system.facts().capabilities(Protocol::Resp).registers;
    let successor = loop {
        let result = match usual
            .system
            .leader(&usual.specs)
            .await
            .filter(|node| *node != leader)
        {
            Some(next) if has_registers => usual.write(next, KEY).await.map(|()| next),
            next => next.ok_or_else(|| anyhow!("no other node is the leader")),
        };
        match result {
            Ok(next) => break Some(next),
            Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_INTERVAL).await,
            // A store file does not state whether replicas can replace their primary.
            Err(_) if usual.system.facts().changes_at_leader_only => break None,
            Err(error) => {
                return Err(error.context(format!(
                    "no node took over within {limit:?} after {name} was killed; check that [ready] waits until a \
                     node can vote, or increase `recovers-within`"
                )));
            }
        }
    };
    usual.cluster.start(leader).await?;
    usual
        .serves()
        .await
        .with_context(|| format!("after {name} was killed and restarted"))?;
    Ok(successor)
}

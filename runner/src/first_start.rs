//! Starts the members of a new cluster, after any crashes that the plan has for that start.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, anyhow};
use async_trait::async_trait;
use keyquake_cluster::{Cluster, NodeSpec};
use keyquake_nemesis::Health;
use keyquake_operator::{FirstStart, KeyStep};
use keyquake_plan::Plan;
use keyquake_systems::System;

/// Takes a node for ready once its whole cluster has stored a value.
struct ClusterHealth<'a>(&'a dyn System, &'a [NodeSpec]);

#[async_trait]
impl Health for ClusterHealth<'_> {
    async fn wait_ready(&self, _: u16, deadline: Instant) -> Result<(), String> {
        let leader = self.0.serving(self.1, deadline.into()).await;
        leader.map(drop).map_err(|error| error.to_string())
    }
}

/// Returns the result of the crashes. `specs` includes the spares.
pub async fn start(
    plan: &Plan,
    system: &dyn System,
    specs: &[NodeSpec],
    cluster: &Arc<Cluster>,
) -> anyhow::Result<Option<Arc<FirstStart>>> {
    let mut entries = plan.faults.iter();
    let entry = entries.find(|entry| KeyStep::of(entry) == Some(KeyStep::CrashInFirstStart));
    let node = entry.and_then(|entry| entry.target.named().pop());
    let store = system.maintenance(specs);
    let Some((node, keys)) = node.zip(store.as_deref().and_then(|store| store.keys())) else {
        cluster.start_first(plan.cluster.nodes).await?;
        return Ok(None);
    };
    let members = &specs[..usize::from(plan.cluster.nodes)];
    let health = ClusterHealth(system, members);
    let result = FirstStart::test(
        cluster,
        keys,
        (members, node),
        (&health, system.facts().start_timeout),
    )
    .await;
    let result = result
        .map_err(|error| anyhow!(error))
        .context("failed to crash a node during its first start")?;
    Ok(Some(Arc::new(result)))
}

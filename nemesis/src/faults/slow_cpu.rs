//! `slow-cpu`: limits a node to a small share of one CPU core.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_record::counted;

use super::down::ensure_all_serving;
use super::join;
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;

pub static SLOW_CPU: FaultKind = FaultKind {
    name: "slow-cpu",
    does: "limits a node to 2% of one CPU core (2 ms in every 100 ms); on healing, lifts the limit",
    needs: "permission to create cgroups (root, a writable /sys/fs/cgroup, version 1 or 2, with the cpu and memory \
         controllers), or --runtime docker",
    proves: "the kernel confirms the limit, and reports that the node was throttled; after healing, \
        there is no limit",
    needs_groups: true,
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(SlowCpu {
        nodes: resolved.nodes,
        limited: Vec::new(),
    })
}

/// The CPU limit of a node, in cores.
const SHARE: f64 = 0.02;
/// How long a node may take to be throttled.
const THROTTLED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

struct SlowCpu {
    nodes: Vec<u16>,
    /// The limited nodes, each with the number of times it had been throttled before this fault.
    limited: Vec<(u16, u64)>,
}

impl SlowCpu {
    async fn limit(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let status = context.cluster.status(node);
        if !status.is_up() {
            return Err(format!(
                "cannot limit the CPU of {name}: it is not up ({status})"
            ));
        }
        let before = context
            .cluster
            .allowance(node)
            .await
            .map_err(|error| error.to_string())?;
        let read = context
            .cluster
            .limit_cpu(node, Some(SHARE))
            .await
            .map_err(|error| error.to_string())?;
        self.limited.push((node, before.throttled));
        if read == Some(SHARE) {
            Ok(format!("{name} is limited to {SHARE} cores"))
        } else {
            Err(format!(
                "{name} should be limited to {SHARE} cores, but has {}",
                cores(read)
            ))
        }
    }
}

fn cores(cores: Option<f64>) -> String {
    cores.map_or("no limit".to_owned(), |cores| format!("{cores} cores"))
}

/// Waits until the kernel has throttled a node.
async fn throttled(context: &Context<'_>, node: u16, before: u64) -> Result<String, String> {
    let name = context.cluster.id(node);
    let deadline = Instant::now() + THROTTLED_WITHIN;
    loop {
        let status = context.cluster.status(node);
        if !status.is_up() {
            return Err(format!(
                "{name} should be running with a CPU limit, but is down ({status})"
            ));
        }
        let now = context
            .cluster
            .allowance(node)
            .await
            .map_err(|error| error.to_string())?;
        if now.cores != Some(SHARE) {
            return Err(format!(
                "{name} should be limited to {SHARE} cores, but has {}",
                cores(now.cores)
            ));
        }
        // A container's counter is reset when it restarts.
        let periods = now.throttled.saturating_sub(before);
        if periods > 0 {
            return Ok(format!(
                "{name} was throttled in {}",
                counted(periods, "period")
            ));
        }
        if Instant::now() > deadline {
            return Err(format!(
                "{name} is limited to {SHARE} cores, but was not throttled within {} s",
                THROTTLED_WITHIN.as_secs()
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[async_trait]
impl Fault for SlowCpu {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in self.nodes.clone() {
            seen.push(self.limit(context, node).await);
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for &(node, before) in &self.limited {
            seen.push(throttled(context, node, before).await);
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for &(node, _) in &self.limited {
            let name = context.cluster.id(node);
            seen.push(match context.cluster.limit_cpu(node, None).await {
                Ok(None) => Ok(format!("{name} has no CPU limit")),
                Ok(left) => Err(format!("{name} is still limited to {}", cores(left))),
                Err(error) => Err(error.to_string()),
            });
        }
        seen.push(ensure_all_serving(context, &self.nodes).await);
        join(seen)
    }
}

//! The logic shared by the disk failure faults: injecting the failure, verifying it and healing it.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::DiskFailure;
use toml::{Table, Value};

use super::kill::kill_all;
use super::{ensure_serving, ensure_serving_within, join};
use crate::fault::{Context, Fault};

/// How long to wait for a node to encounter the failure. Nodes use their disks constantly.
const SHOWN_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a node may take to recover without a restart once its disk works again.
const SERVES_WITHIN: Duration = Duration::from_secs(10);

/// The requirements of the disk failure faults, as shown by `keyquake faults`.
pub(super) const NEEDS: &str = "--runtime docker, or /dev/fuse and permission to mount file systems (root, or \
    unprivileged user namespaces)";

/// Returns the file pattern of a plan entry. The default matches all files.
pub(super) fn file(details: &Table) -> String {
    let file = details.get("file").and_then(Value::as_str);
    file.unwrap_or("*").to_owned()
}

/// A fault that makes the disks of several nodes fail in the same way.
pub(super) struct FailingDisks {
    pub(super) nodes: Vec<u16>,
    pub(super) failure: DiskFailure,
}

#[async_trait]
impl Fault for FailingDisks {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let start_one = |&node: &u16| {
            let name = context.cluster.id(node);
            let result = context.cluster.fail_disk(node, Some(self.failure.clone()));
            result.map_err(|error| error.to_string())?;
            Ok(format!("the disk of {name} is failing"))
        };
        join(self.nodes.iter().map(start_one).collect())
    }

    /// Waits until each disk has failed at least once.
    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let deadline = Instant::now() + SHOWN_WITHIN;
        let mut seen = Vec::new();
        for &node in &self.nodes {
            seen.push(self.shown(context, node, deadline).await);
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let end = |&node: &u16| {
            let name = context.cluster.id(node);
            let result = context.cluster.fail_disk(node, None);
            result.map_err(|error| error.to_string())?;
            Ok(format!("the disk of {name} works again"))
        };
        let mut seen: Vec<_> = self.nodes.iter().map(end).collect();
        seen.push(revive_all(context, &self.nodes).await);
        join(seen)
    }
}

/// Recovers nodes after a disk failure. A store may close its ports but keep running, in which case it is
/// killed and restarted, as an operator would do.
pub(super) async fn revive_all(context: &Context<'_>, nodes: &[u16]) -> Result<String, String> {
    let revive = |&node: &u16| async move {
        let is_up = || context.cluster.status(node).is_up();
        if is_up() {
            let serves = ensure_serving_within(context, node, SERVES_WITHIN).await;
            if serves.is_ok() {
                return serves;
            }
        }
        if !is_up() {
            return ensure_serving(context, node).await;
        }
        let killed = kill_all(context, &[node]).await?;
        let started = ensure_serving(context, node).await?;
        Ok(format!(
            "{} had stopped serving requests: {killed}; {started}",
            context.cluster.id(node)
        ))
    };
    join(join_all(nodes.iter().map(revive)).await)
}

impl FailingDisks {
    async fn shown(
        &self,
        context: &Context<'_>,
        node: u16,
        deadline: Instant,
    ) -> Result<String, String> {
        let name = context.cluster.id(node);
        let DiskFailure { kind, file, .. } = &self.failure;
        loop {
            // Read the node's status first and the number of injected failures second. If a failure has made the node
            // exit, the number then always includes that failure.
            let status = context.cluster.status(node);
            let shown = context
                .cluster
                .disk_failures_shown(node)
                .map_err(|error| error.to_string())?;
            let shown = shown.ok_or_else(|| {
                format!("the disk of {name} should be failing, but is working normally")
            })?;
            if shown > 0 {
                return Ok(format!(
                    "{kind} in `{file}` on {name}: {shown} (status: {status})"
                ));
            }
            if Instant::now() > deadline || !status.is_up() {
                return Err(format!(
                    "{name} did not encounter the disk fault: there were no {kind} in `{file}` (node status: \
                     {status}); set `file` to a file that the node uses"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

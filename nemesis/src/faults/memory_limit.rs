//! `memory-limit`: limits a node to slightly more memory than it already uses.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Ending, NodeStatus};
use keyquake_record::{FaultFacts, counted};

use super::{ensure_serving, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;

pub static MEMORY_LIMIT: FaultKind = FaultKind {
    name: "memory-limit",
    does: "limits a node's memory to its current usage plus 1 MiB, and lowers the limit if the node does not reach it; \
        the kernel then reclaims memory, and kills the node if that is not enough; on healing, lifts the limit and \
        restarts the node if necessary",
    needs: "must be named in a plan or in --faults; permission to create cgroups (root, a writable /sys/fs/cgroup, \
        version 1 or 2, with the cpu and memory controllers), or --runtime docker",
    proves: "the kernel confirms the limit, and reports that the node reached it or was OOM-killed; after healing, \
         there is no limit and the node serves requests",
    needs_groups: true,
    only_by_name: true,
    explains: |ending| matches!(ending, Ending::OutOfMemory | Ending::Unknown),
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(MemoryLimit {
        nodes: resolved.nodes,
        limited: Vec::new(),
        undo_failed: false,
    })
}

/// The number of bytes that a node may use beyond its current usage.
const SPARE: u64 = 1 << 20;
/// How long a node may leave its [`SPARE`] bytes unused before the limit is lowered.
const SPARE_FOR: Duration = Duration::from_secs(1);
/// How far below the node's current usage the lowered limit is set. The kernel charges memory to a cgroup in per-CPU
/// batches of this size, so the reported usage can exceed the real usage.
const SQUEEZE: u64 = 256 << 10;
/// The smallest limit. Docker rejects limits below 6 MiB.
const LEAST: u64 = 8 << 20;
/// The number of attempts to set the limit. Setting it can fail if the node grows after it was measured.
const TRIES: usize = 5;
/// How long a node may take to reach its limit.
const REACHED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

struct MemoryLimit {
    nodes: Vec<u16>,
    limited: Vec<Limited>,
    undo_failed: bool,
}

/// A memory-limited node, with its limit in bytes and the number of times it had hit a limit before this fault.
struct Limited {
    node: u16,
    bytes: u64,
    before: u64,
    limit_reached: bool,
}

impl MemoryLimit {
    async fn limit(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let mut refusal = String::new();
        for _ in 0..TRIES {
            let status = context.cluster.status(node);
            if !status.is_up() {
                return Err(format!(
                    "cannot limit the memory of {name}: it is not up ({status})"
                ));
            }
            let now = context
                .cluster
                .allowance(node)
                .await
                .map_err(|error| error.to_string())?;
            let bytes = limit_for(now.used + SPARE);
            let read = match context.cluster.limit_memory(node, Some(bytes)).await {
                Ok(read) => read,
                Err(error) => {
                    refusal = error.to_string();
                    continue;
                }
            };
            self.limited.push(Limited {
                node,
                bytes,
                before: now.reached,
                limit_reached: false,
            });
            if read != Some(bytes) && context.cluster.status(node).is_up() {
                return Err(format!(
                    "{name} should have a memory limit of {bytes} bytes, but has {}",
                    shown(read)
                ));
            }
            return Ok(format!(
                "{name} uses {} bytes of memory and is limited to {bytes}",
                now.used
            ));
        }
        Err(refusal)
    }
}

fn limit_for(bytes: u64) -> u64 {
    // Round up to whole pages, because the kernel stores the limit as a number of pages.
    bytes.max(LEAST).next_multiple_of(4096)
}

fn shown(bytes: Option<u64>) -> String {
    bytes.map_or("no limit".to_owned(), |bytes| format!("{bytes} bytes"))
}

impl Limited {
    /// Waits until the node reaches its limit or is OOM-killed.
    async fn wait_for_limit(&mut self, context: &Context<'_>) -> Result<String, String> {
        let name = context.cluster.id(self.node);
        let started = Instant::now();
        loop {
            let now = context.cluster.allowance(self.node).await;
            match context.cluster.status(self.node) {
                NodeStatus::Exited(Ending::OutOfMemory) => {
                    return Ok(format!(
                        "{name} was OOM-killed at its limit of {} bytes",
                        self.bytes
                    ));
                }
                status if !status.is_up() => {
                    return Err(format!(
                        "{name} should be running with a memory limit, but is down ({status})"
                    ));
                }
                _ => {}
            }
            let now = now.map_err(|error| error.to_string())?;
            if now.memory != Some(self.bytes) {
                return Err(format!(
                    "{name} should have a memory limit of {} bytes, but has {}",
                    self.bytes,
                    shown(now.memory)
                ));
            }
            let times = now.reached.saturating_sub(self.before);
            if times > 0 || self.limit_reached {
                self.limit_reached = true;
                let times = counted(times, "time");
                return Ok(format!(
                    "{name} reached its memory limit {times} and survived"
                ));
            }
            if started.elapsed() > REACHED_WITHIN {
                return Err(format!(
                    "{name} is limited to {} bytes of memory, but uses {} and did not reach the limit within {} s",
                    self.bytes,
                    now.used,
                    REACHED_WITHIN.as_secs()
                ));
            }
            // Lower the limit, because a node that frees memory or grows slowly would never reach it. This fails if the
            // node's usage has grown in the meantime.
            let lower = limit_for(now.used.saturating_sub(SQUEEZE));
            if started.elapsed() > SPARE_FOR
                && lower < self.bytes
                && context
                    .cluster
                    .limit_memory(self.node, Some(lower))
                    .await
                    .is_ok()
            {
                self.bytes = lower;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait]
impl Fault for MemoryLimit {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            undo_failed: self.undo_failed,
            ..FaultFacts::default()
        }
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
        for limited in &mut self.limited {
            seen.push(limited.wait_for_limit(context).await);
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for &Limited { node, bytes, .. } in &self.limited {
            let name = context.cluster.id(node);
            // Docker reports the host's total memory when there is no limit.
            seen.push(match context.cluster.limit_memory(node, None).await {
                Ok(left) if left.is_none_or(|left| left > bytes) => {
                    Ok(format!("{name} has no memory limit"))
                }
                Ok(left) => Err(format!("{name} is still limited to {}", shown(left))),
                Err(error) => Err(error.to_string()),
            });
        }
        self.undo_failed = seen.iter().any(Result::is_err);
        seen.extend(join_all(self.nodes.iter().map(|&node| recover(context, node))).await);
        join(seen)
    }
}

/// Restarts a node if it was OOM-killed, and waits until it serves requests.
async fn recover(context: &Context<'_>, node: u16) -> Result<String, String> {
    let was_up = context.cluster.status(node).is_up();
    let serving = ensure_serving(context, node).await;
    // A process that the kernel killed just before the limit was lifted still appears to be up until it has exited.
    if was_up && context.cluster.status(node) == NodeStatus::Exited(Ending::OutOfMemory) {
        return ensure_serving(context, node).await;
    }
    serving
}

//! `pause`: stops a node with SIGSTOP and resumes it with SIGCONT.

use async_trait::async_trait;
use keyquake_cluster::ThreadCensus;

use super::{ensure_serving, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Isolation};

pub static PAUSE: FaultKind = FaultKind {
    name: "pause",
    does: "stops a node's process with SIGSTOP; on healing, resumes it with SIGCONT",
    proves: "every thread is stopped, and the context switch counts show that none ran during the fault; after \
        healing, no thread is stopped",
    isolates: Some(Isolation::Sudden),
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(Pause {
        nodes: resolved.nodes,
        stopped: Vec::new(),
    })
}

struct Pause {
    nodes: Vec<u16>,
    /// The state of each node's threads when it was stopped. Empty until the fault is applied.
    stopped: Vec<(u16, ThreadCensus)>,
}

#[async_trait]
impl Fault for Pause {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for &node in &self.nodes {
            seen.push(match context.cluster.pause(node).await {
                Ok(census) => {
                    self.stopped.push((node, census));
                    Ok(format!("{}: {census}", context.cluster.id(node)))
                }
                Err(error) => Err(error.to_string()),
            });
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let check_node = |&(node, before): &(u16, ThreadCensus)| {
            let name = context.cluster.id(node);
            let now = context
                .cluster
                .census(node)
                .map_err(|error| error.to_string())?;
            if !now.is_all_stopped() {
                Err(format!("{name} should be stopped, but {now}"))
            } else if now != before {
                Err(format!(
                    "{name} ran while paused: its thread state changed from ({before}) to ({now})"
                ))
            } else {
                Ok(format!("{name} has not run: {now}"))
            }
        };
        join(self.stopped.iter().map(check_node).collect())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        resume_all(context, &self.nodes).await
    }
}

/// Resumes the nodes, and restarts those that have exited in the meantime.
pub(super) async fn resume_all(context: &Context<'_>, nodes: &[u16]) -> Result<String, String> {
    let mut seen = Vec::new();
    for &node in nodes {
        seen.push(if context.cluster.status(node).is_up() {
            let resumed = context.cluster.resume(node).await;
            resumed
                .map(|census| format!("{} resumed: {census}", context.cluster.id(node)))
                .map_err(|error| error.to_string())
        } else {
            ensure_serving(context, node).await
        });
    }
    join(seen)
}

//! `restart`: shuts nodes down gracefully, and restarts them later on the same data.

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Ending, NodeStatus};

use super::down::{ensure_all_serving, is_down};
use super::{GRACE, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Isolation};
use crate::target::Target;

pub static RESTART: FaultKind = FaultKind {
    name: "restart",
    does: "shuts nodes down with SIGTERM (then SIGKILL after 5 s); on healing, once all of them are down, restarts \
        them on the same data",
    proves: "each node was up, exited after the signal, and stayed down; after healing, each serves requests again",
    isolates: Some(Isolation::Orderly),
    terminates_nodes: true,
    draw_target: |rng, order| match rng.below(4) {
        0 => Target::All,
        _ => rng.one_node(order),
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(Restart {
        nodes: resolved.nodes,
        exits: Vec::new(),
    })
}

struct Restart {
    nodes: Vec<u16>,
    /// The exit statuses of the nodes that were up.
    exits: Vec<(u16, Ending)>,
}

#[async_trait]
impl Fault for Restart {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let stop = |&node: &u16| async move {
            let name = context.cluster.id(node);
            let before = context.cluster.status(node);
            if !before.is_up() {
                return Err(format!("cannot stop {name}: it is not up ({before})"));
            }
            match context.cluster.stop(node, GRACE).await {
                Ok(NodeStatus::Exited(exit_status)) => Ok((
                    node,
                    exit_status,
                    format!("{name} (previously {before}) was sent SIGTERM and {exit_status}"),
                )),
                Ok(status) => Err(format!("{name} was sent SIGTERM, but is {status}")),
                Err(error) => Err(error.to_string()),
            }
        };
        let mut seen = Vec::new();
        for stopped in join_all(self.nodes.iter().map(stop)).await {
            seen.push(stopped.map(|(node, exit_status, description)| {
                self.exits.push((node, exit_status));
                description
            }));
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let check_node = |&(node, exit_status): &(u16, Ending)| is_down(context, node, exit_status);
        join(self.exits.iter().map(check_node).collect())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        ensure_all_serving(context, &self.nodes).await
    }
}

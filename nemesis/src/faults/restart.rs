//! `restart`: a node asked to end, down for a while, and started again on the same data.

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::{Ending, NodeStatus};

use super::down::{bring_up_all, is_asked_to_end, is_down};
use super::{GRACE, join};
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::{FaultKind, Isolation};
use crate::target::Target;

pub static RESTART: FaultKind = FaultKind {
    name: "restart",
    does: "asks nodes to end (SIGTERM; after 5 s SIGKILL); all of them are down before any is started again, on the same data, when healed",
    proves: "each node was up and ended when asked to, and stayed down; healed: each serves again",
    isolates: Some(Isolation::Orderly),
    ends_nodes: true,
    // Stores differ in their exit code after SIGTERM: NATS 2.10 exits with 1, and a JVM with 143.
    explains: |ending| is_asked_to_end(ending) || matches!(ending, Ending::Code(_)),
    draw_target: |dice, order| match dice.below(4) {
        0 => Target::All,
        _ => dice.one_node(order),
    },
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(Restart {
        nodes: resolved.nodes,
        ended: Vec::new(),
    })
}

struct Restart {
    nodes: Vec<u16>,
    /// The endings of the nodes that were up.
    ended: Vec<(u16, Ending)>,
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
                return Err(format!("{name} can't be stopped: it is not up ({before})"));
            }
            match context.cluster.stop(node, GRACE).await {
                Ok(NodeStatus::Exited(ending)) => Ok((
                    node,
                    ending,
                    format!("{name} was {before}, was asked to end, and {ending}"),
                )),
                Ok(status) => Err(format!("{name} was asked to end, but is {status}")),
                Err(error) => Err(error.to_string()),
            }
        };
        let mut seen = Vec::new();
        for stopped in join_all(self.nodes.iter().map(stop)).await {
            seen.push(stopped.map(|(node, ending, said)| {
                self.ended.push((node, ending));
                said
            }));
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let look = |&(node, ending): &(u16, Ending)| is_down(context, node, ending);
        join(self.ended.iter().map(look).collect())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        bring_up_all(context, &self.nodes).await
    }
}

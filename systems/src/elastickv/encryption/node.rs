//! A node's clients for the administration.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use keyquake_cluster::NodeSpec;
use tokio::time::{Instant, timeout_at};

use super::AdminClient;
use super::files::key_files;
use crate::addresses::{self, GRPC};

/// Nodes answer a question in a millisecond or two; one that is paused or cut off must not hold up
/// the caller.
pub(super) const ASK_WITHIN: Duration = Duration::from_secs(1);
/// How long a node of a busy machine may take to answer a question.
pub(super) const LONGEST: Duration = Duration::from_secs(8);
/// How long one call may take: a cutover drains writes first.
const CALL_WITHIN: Duration = Duration::from_secs(10);

/// The node's name in its Raft group; differs from its own name if its ids are to collide.
pub fn raft_id(node: &NodeSpec) -> &str {
    let mut args = node.launch.args.iter();
    let id = args.find_map(|word| word.strip_prefix("--raftId="));
    id.unwrap_or(&node.id)
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) id: String,
    /// The node's address in its Raft group.
    pub(super) address: SocketAddr,
    pub(super) queries: AdminClient,
    pub(super) calls: AdminClient,
}

impl Node {
    pub(super) fn of(spec: &NodeSpec) -> Self {
        Self::at(spec, GRPC)
    }

    /// The node as a member of the Raft group at this port.
    pub(super) fn at(spec: &NodeSpec, port: &str) -> Self {
        let address = addresses::of(spec, port);
        let sidecar = key_files(spec).sidecar(&spec.id);
        Self {
            id: raft_id(spec).to_owned(),
            address,
            queries: AdminClient::new(address.to_string(), ASK_WITHIN).with_sidecar(sidecar),
            calls: AdminClient::new(address.to_string(), CALL_WITHIN),
        }
    }
}

impl Node {
    /// The same node, with so much time for the answer to a question.
    pub(super) fn within(&self, time: Duration) -> Node {
        Node {
            queries: self.queries.within(time),
            ..self.clone()
        }
    }
}

/// The leader, as the nodes report it; the highest term wins.
pub(super) async fn leading(nodes: &[Node]) -> Option<&Node> {
    let ask = |node: usize| {
        let client = nodes[node].queries.within(LONGEST);
        async move {
            let view = client.raft_view().await.ok()?;
            view.leads().then_some(view.term)
        }
    };
    let leader = latest(nodes.len(), ask).await?;
    nodes.get(leader)
}

/// The node with the highest term. On a busy machine all may be slow to answer: while none is known to lead, the nodes are
/// asked again, and late answers count too.
async fn latest<A: Future<Output = Option<u64>>>(
    nodes: usize,
    ask: impl Fn(usize) -> A,
) -> Option<usize> {
    let begun = Instant::now();
    let mut answers = FuturesUnordered::new();
    loop {
        answers.extend((0..nodes).map(|node| ask(node).map(move |term| (term, node))));
        let round = Instant::now() + ASK_WITHIN;
        let mut leader = (None, 0);
        while let Ok(Some(answer)) = timeout_at(round, answers.next()).await {
            leader = leader.max(answer);
        }
        let (term, node) = leader;
        if term.is_some() || answers.is_empty() || begun.elapsed() >= LONGEST {
            return term.map(|_| node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_leader_is_found_and_a_silent_node_is_not_waited_for() {
        let ask = |answers: [(u64, Option<u64>); 3]| {
            move |node: usize| async move {
                let (ms, term) = answers[node];
                tokio::time::sleep(Duration::from_millis(ms)).await;
                term
            }
        };
        let slow = ask([(1_300, None), (1_500, Some(7)), (1_400, None)]);
        assert_eq!(latest(3, slow).await, Some(1));
        let begun = Instant::now();
        let silent = ask([(60_000, None), (1, Some(3)), (1, Some(4))]);
        assert_eq!(latest(3, silent).await, Some(2));
        let none = ask([(1, None), (1, None), (1, None)]);
        assert_eq!(latest(3, none).await, None);
        assert!(begun.elapsed() < 2 * ASK_WITHIN, "{:?}", begun.elapsed());
    }
}

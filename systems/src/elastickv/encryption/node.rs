//! The admin clients of a node.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use keyquake_cluster::NodeSpec;
use tokio::time::{Instant, timeout_at};

use super::AdminClient;
use super::files::key_files;
use crate::addresses::{self, GRPC};

/// The timeout for a query. Nodes respond in a millisecond or two, and a paused or partitioned node must not delay
/// the caller.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum timeout for a query, for nodes on a busy host.
pub(super) const MAX_QUERY_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for a mutating call. It is long because the store waits for in-flight writes before it enables Raft log
/// encryption.
const ADMIN_CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the node's name in its Raft group. This differs from the node name if the node was set up to have a
/// colliding ID.
pub fn raft_id(node: &NodeSpec) -> &str {
    let mut args = node.launch.args.iter();
    let id = args.find_map(|arg| arg.strip_prefix("--raftId="));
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

    /// Creates the clients for the node's Raft group on this port.
    pub(super) fn at(spec: &NodeSpec, port: &str) -> Self {
        let address = addresses::of(spec, port);
        let sidecar = key_files(spec).sidecar(&spec.id);
        Self {
            id: raft_id(spec).to_owned(),
            address,
            queries: AdminClient::new(address.to_string(), QUERY_TIMEOUT).with_sidecar(sidecar),
            calls: AdminClient::new(address.to_string(), ADMIN_CALL_TIMEOUT),
        }
    }
}

impl Node {
    /// Returns a copy of the node with a different query timeout.
    pub(super) fn within(&self, time: Duration) -> Node {
        Node {
            queries: self.queries.within(time),
            ..self.clone()
        }
    }
}

/// Returns the node that reports being the leader in the highest term.
pub(super) async fn leading(nodes: &[Node]) -> Option<&Node> {
    let query = |node: usize| {
        let client = nodes[node].queries.within(MAX_QUERY_TIMEOUT);
        async move {
            let view = client.raft_view().await.ok()?;
            view.leads().then_some(view.term)
        }
    };
    let leader = latest(nodes.len(), query).await?;
    nodes.get(leader)
}

/// Returns the node for which `query` reports the highest term as the leader. On a busy host all nodes may be slow, so
/// the query is repeated until a leader is known. Late responses from earlier rounds are also accepted.
async fn latest<A: Future<Output = Option<u64>>>(
    nodes: usize,
    query: impl Fn(usize) -> A,
) -> Option<usize> {
    let started = Instant::now();
    let mut responses = FuturesUnordered::new();
    loop {
        responses.extend((0..nodes).map(|node| query(node).map(move |term| (term, node))));
        let round = Instant::now() + QUERY_TIMEOUT;
        let mut leader = (None, 0);
        while let Ok(Some(reported)) = timeout_at(round, responses.next()).await {
            leader = leader.max(reported);
        }
        let (term, node) = leader;
        if term.is_some() || responses.is_empty() || started.elapsed() >= MAX_QUERY_TIMEOUT {
            return term.map(|_| node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn finds_slow_leader_without_waiting_for_silent_node() {
        let query = |responses: [(u64, Option<u64>); 3]| {
            move |node: usize| async move {
                let (ms, term) = responses[node];
                tokio::time::sleep(Duration::from_millis(ms)).await;
                term
            }
        };
        let slow = query([(1_300, None), (1_500, Some(7)), (1_400, None)]);
        assert_eq!(latest(3, slow).await, Some(1));
        let started = Instant::now();
        let silent = query([(60_000, None), (1, Some(3)), (1, Some(4))]);
        assert_eq!(latest(3, silent).await, Some(2));
        let none = query([(1, None), (1, None), (1, None)]);
        assert_eq!(latest(3, none).await, None);
        assert!(
            started.elapsed() < 2 * QUERY_TIMEOUT,
            "{:?}",
            started.elapsed()
        );
    }
}

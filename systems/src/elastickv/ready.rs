//! Checks over the network whether a node is up and which node is the leader.

use std::time::Duration;

use futures_util::future::join_all;
use keyquake_cluster::NodeSpec;
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::MalformedResponse;
use redis_protocol::resp2::types::BytesFrame;
use tokio::time::Instant;

use super::health;
use super::status_client::StatusClient;
use crate::addresses::{self, DYNAMO, GRPC, RESP};
use crate::errors;
use crate::resp::{Command, Connection};
use crate::system::{QUERY_TIMEOUT, SystemError};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The first election takes a second or two.
const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until both the admin port and the Redis port, which opens last, respond.
pub(super) async fn ready(node: &NodeSpec, deadline: Instant) -> Result<(), SystemError> {
    let (waiting_for, last) = loop {
        let pinged = ping(node).await;
        // The cheaper query comes first. If both fail, the error names the port that opens first.
        let queried = if pinged.is_ok() || Instant::now() >= deadline {
            // Only a new connection shows that the port is still open.
            Some(StatusClient::default().status(node, GRPC).await)
        } else {
            None
        };
        let seen = match (queried, pinged) {
            (Some(Err(error)), _) => ("its gRPC port does not respond to RaftAdmin.Status", error),
            (_, Err(error)) => ("its Redis port does not respond to PING", error),
            (_, Ok(())) => return Ok(()),
        };
        if Instant::now() >= deadline {
            break seen;
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
    };
    Err(SystemError::NotReady {
        node: node.id.clone(),
        waiting_for,
        last,
        log: node.log_dir.join(format!("{}.log", node.id)),
    })
}

/// Waits until all nodes are ready and there is exactly one leader, confirmed by a majority.
pub(super) async fn serving(
    client: &StatusClient,
    nodes: &[NodeSpec],
    deadline: Instant,
) -> Result<u16, SystemError> {
    for result in join_all(nodes.iter().map(|node| ready(node, deadline))).await {
        result?;
    }
    loop {
        let reason = match leaders(client, nodes, GRPC, QUERY_TIMEOUT).await.as_slice() {
            [] => "no node reports being the leader".to_owned(),
            [(leader, _)] => {
                let node = &nodes[usize::from(*leader)];
                let address = addresses::of(node, DYNAMO);
                match health::is_verified_leader(address, QUERY_TIMEOUT).await {
                    Ok(true) => return Ok(*leader),
                    Ok(false) => format!(
                        "{} reports being the leader, but no majority confirms it",
                        node.id
                    ),
                    Err(text) => format!(
                        "{} reports being the leader, but its health check failed: {text}",
                        node.id
                    ),
                }
            }
            several => format!("{} nodes report being the leader", several.len()),
        };
        if Instant::now() >= deadline {
            return Err(SystemError::NoLeader(reason));
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + ELECTION_POLL_INTERVAL)).await;
    }
}

/// Returns the node that reports leading the group on this port. If there are several, the highest term wins.
pub(super) async fn leader(
    client: &StatusClient,
    nodes: &[NodeSpec],
    port: &str,
    timeout: Duration,
) -> Option<u16> {
    let leaders = leaders(client, nodes, port, timeout).await;
    leaders
        .into_iter()
        .max_by_key(|(_, term)| *term)
        .map(|(leader, _)| leader)
}

async fn leaders(
    client: &StatusClient,
    nodes: &[NodeSpec],
    port: &str,
    timeout: Duration,
) -> Vec<(u16, u64)> {
    let query = |node| client.status_within(node, port, timeout);
    let responses = join_all(nodes.iter().map(query)).await;
    (0..)
        .zip(responses)
        .filter_map(|(index, result)| {
            let status = result.ok()?;
            status.leads().then_some((index, status.term))
        })
        .collect()
}

async fn ping(node: &NodeSpec) -> Result<(), ClientError> {
    errors::within(QUERY_TIMEOUT, async {
        let mut connection = Connection::open(addresses::of(node, RESP)).await?;
        match connection.command(Command::new("PING")).await? {
            BytesFrame::SimpleString(text) if text == "PONG" => Ok(()),
            other => Err(MalformedResponse.with(format!("unexpected response to PING: {other:?}"))),
        }
    })
    .await
}

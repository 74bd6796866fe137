//! Checks over the network whether a node is up and which node is the leader.

use std::time::Duration;

use elastickv_wire::raft_admin_client::RaftAdminClient;
use elastickv_wire::{RaftAdminStatusRequest, RaftAdminStatusResponse};
use futures_util::future::join_all;
use keyquake_cluster::NodeSpec;
use keyquake_workloads::ClientError;
use keyquake_workloads::ClientErrorKind::MalformedResponse;
use redis_protocol::resp2::types::BytesFrame;
use tokio::time::Instant;

use super::health;
use crate::addresses::{self, DYNAMO, GRPC, RESP};
use crate::channel;
use crate::errors;
use crate::resp::{Command, Connection};
use crate::system::SystemError;

/// The timeout for a query. Nodes respond in a millisecond or two, and a paused or partitioned node must not delay
/// the caller.
const QUERY_TIMEOUT: Duration = Duration::from_millis(400);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until both the admin port and the Redis port, which opens last, respond.
pub(super) async fn ready(node: &NodeSpec, deadline: Instant) -> Result<(), SystemError> {
    let (waiting_for, last) = loop {
        let seen = match status(node, GRPC).await {
            Err(error) => ("its gRPC port does not respond to RaftAdmin.Status", error),
            Ok(_) => match ping(node).await {
                Ok(()) => return Ok(()),
                Err(error) => ("its Redis port does not respond to PING", error),
            },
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
pub(super) async fn serving(nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError> {
    for result in join_all(nodes.iter().map(|node| ready(node, deadline))).await {
        result?;
    }
    loop {
        let reason = match leaders(nodes).await.as_slice() {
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
        tokio::time::sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
    }
}

/// Returns the node that reports being the leader. If there are several, the highest term wins.
pub(super) async fn leader(nodes: &[NodeSpec]) -> Option<u16> {
    let leaders = leaders(nodes).await;
    leaders
        .into_iter()
        .max_by_key(|(_, term)| *term)
        .map(|(leader, _)| leader)
}

async fn leaders(nodes: &[NodeSpec]) -> Vec<(u16, u64)> {
    let responses = join_all(nodes.iter().map(|node| status(node, GRPC))).await;
    (0..)
        .zip(responses)
        .filter_map(|(index, result)| {
            let status = result.ok()?;
            status.leads().then_some((index, status.term))
        })
        .collect()
}

/// Returns a node's view of the Raft group on this port. Uses a new connection, because a connection that was cut by a
/// fault would stay unresponsive for a while after the fault ends.
pub(super) async fn status(
    node: &NodeSpec,
    port: &str,
) -> Result<RaftAdminStatusResponse, ClientError> {
    errors::within(QUERY_TIMEOUT, async {
        let channel = channel::open(addresses::of(node, port)).await?;
        let response = RaftAdminClient::new(channel)
            .status(RaftAdminStatusRequest {})
            .await;
        response
            .map(tonic::Response::into_inner)
            .map_err(|status| errors::status_kind(&status, None).with(errors::chain(&status)))
    })
    .await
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

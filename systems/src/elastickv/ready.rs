//! Whether a node is up, and which one leads, asked over the network.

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

/// Nodes answer a question in a millisecond or two; one that is paused or cut off must not hold up
/// the caller.
const ASK_TIMEOUT: Duration = Duration::from_millis(400);

const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Waits until the administration port answers and the Redis port, which opens last, too.
pub(super) async fn ready(node: &NodeSpec, deadline: Instant) -> Result<(), SystemError> {
    let (waiting_for, last) = loop {
        let seen = match status(node, GRPC).await {
            Err(error) => ("its gRPC port does not answer RaftAdmin.Status", error),
            Ok(_) => match ping(node).await {
                Ok(()) => return Ok(()),
                Err(error) => ("its Redis port does not answer PING", error),
            },
        };
        if Instant::now() >= deadline {
            break seen;
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + LOOK_EVERY)).await;
    };
    Err(SystemError::NotReady {
        node: node.id.clone(),
        waiting_for,
        last,
        log: node.log_dir.join(format!("{}.log", node.id)),
    })
}

/// Waits until all nodes are ready, exactly one leads, and it is confirmed by a majority.
pub(super) async fn serving(nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError> {
    for result in join_all(nodes.iter().map(|node| ready(node, deadline))).await {
        result?;
    }
    loop {
        let reason = match leaders(nodes).await.as_slice() {
            [] => "no node says that it leads".to_owned(),
            [(leader, _)] => {
                let node = &nodes[usize::from(*leader)];
                let address = addresses::of(node, DYNAMO);
                match health::is_verified_leader(address, ASK_TIMEOUT).await {
                    Ok(true) => return Ok(*leader),
                    Ok(false) => format!("{} leads, but no majority confirms it", node.id),
                    Err(text) => format!("{} leads, but its health is unknown: {text}", node.id),
                }
            }
            several => format!("{} nodes say that they lead", several.len()),
        };
        if Instant::now() >= deadline {
            return Err(SystemError::NoLeader(reason));
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + LOOK_EVERY)).await;
    }
}

/// The node that says it leads, of the highest term where there are several.
pub(super) async fn leader(nodes: &[NodeSpec]) -> Option<u16> {
    let leaders = leaders(nodes).await;
    leaders
        .into_iter()
        .max_by_key(|(_, term)| *term)
        .map(|(leader, _)| leader)
}

async fn leaders(nodes: &[NodeSpec]) -> Vec<(u16, u64)> {
    let answers = join_all(nodes.iter().map(|node| status(node, GRPC))).await;
    (0..)
        .zip(answers)
        .filter_map(|(index, answer)| {
            let status = answer.ok()?;
            status.leads().then_some((index, status.term))
        })
        .collect()
}

/// One node's own view of the Raft group at this port, over a new connection: one that a fault has
/// cut would stay silent for a while after the fault.
pub(super) async fn status(
    node: &NodeSpec,
    port: &str,
) -> Result<RaftAdminStatusResponse, ClientError> {
    errors::within(ASK_TIMEOUT, async {
        let channel = channel::open(addresses::of(node, port)).await?;
        let answer = RaftAdminClient::new(channel)
            .status(RaftAdminStatusRequest {})
            .await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| errors::status_kind(&status, None).with(errors::chain(&status)))
    })
    .await
}

async fn ping(node: &NodeSpec) -> Result<(), ClientError> {
    errors::within(ASK_TIMEOUT, async {
        let mut connection = Connection::open(addresses::of(node, RESP)).await?;
        match connection.command(Command::new("PING")).await? {
            BytesFrame::SimpleString(text) if text == "PONG" => Ok(()),
            other => Err(MalformedResponse.with(format!("PING was answered {other:?}"))),
        }
    })
    .await
}

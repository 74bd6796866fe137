//! Polls the Raft status of nodes.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use elastickv_wire::raft_admin_client::RaftAdminClient;
use elastickv_wire::{RaftAdminStatusRequest, RaftAdminStatusResponse};
use keyquake_cluster::NodeSpec;
use keyquake_workloads::ClientError;
use tonic::transport::Channel;

use crate::system::QUERY_TIMEOUT;
use crate::{addresses, channel, errors};

/// Keeps a connection only after a successful query, because one that a fault has cut would stay unresponsive for a
/// while after the fault ends.
#[derive(Default)]
pub(super) struct StatusClient {
    idle: Mutex<HashMap<SocketAddr, Channel>>,
}

impl StatusClient {
    /// Returns a node's view of the Raft group on this port.
    pub async fn status(
        &self,
        node: &NodeSpec,
        port: &str,
    ) -> Result<RaftAdminStatusResponse, ClientError> {
        self.status_within(node, port, QUERY_TIMEOUT).await
    }

    pub async fn status_within(
        &self,
        node: &NodeSpec,
        port: &str,
        timeout: Duration,
    ) -> Result<RaftAdminStatusResponse, ClientError> {
        let address = addresses::of(node, port);
        let idle = || self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let reused = idle().remove(&address);
        let (channel, status) = errors::within(timeout, async {
            // The connection may belong to an earlier process of the node.
            if let Some(channel) = reused
                && let Ok(result) = query(channel).await
            {
                return Ok(result);
            }
            query(channel::open(address).await?).await
        })
        .await?;
        idle().insert(address, channel);
        Ok(status)
    }
}

async fn query(channel: Channel) -> Result<(Channel, RaftAdminStatusResponse), ClientError> {
    match RaftAdminClient::new(channel.clone())
        .status(RaftAdminStatusRequest {})
        .await
    {
        Ok(response) => Ok((channel, response.into_inner())),
        Err(status) => Err(errors::status_kind(&status, None).with(errors::chain(&status))),
    }
}

//! The Raft groups of a cluster: their ports, their leaders and the range catalog.

pub(super) mod ranges;
mod split;

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use keyquake_cluster::NodeSpec;
use keyquake_operator::{Answer, GroupView, RaftGroups};

use super::encryption::Membership;
use super::ready;
use super::status_client::StatusClient;
use crate::addresses::GRPC;
use crate::slots::GROUPS_MAX;

/// The names of a node's gRPC ports, by group.
pub(super) const PORTS: [&str; GROUPS_MAX as usize] = [GRPC, "grpc-2", "grpc-3", "grpc-4"];

/// Returns the number of groups that a node belongs to.
pub(super) fn count(node: &NodeSpec) -> usize {
    let ports = &node.addresses.ports;
    PORTS
        .iter()
        .filter(|port| ports.contains_key(**port))
        .count()
}

pub(super) struct StoreGroups {
    pub(super) nodes: Vec<NodeSpec>,
    pub(super) status: StatusClient,
}

fn port(group: u16) -> &'static str {
    PORTS[usize::from(group) - 1]
}

#[async_trait]
impl RaftGroups for StoreGroups {
    async fn views(&self, group: u16) -> Vec<Option<GroupView>> {
        let view = async |node| {
            let status = self.status.status(node, port(group)).await.ok()?;
            Some(GroupView {
                leads: status.leads(),
                term: status.term,
                applied: status.applied_index,
            })
        };
        join_all(self.nodes.iter().map(view)).await
    }

    async fn leader_within(&self, group: u16, timeout: Duration) -> Option<u16> {
        ready::leader(&self.status, &self.nodes, port(group), timeout).await
    }

    async fn transfer(&self, group: u16, to: u16) -> Answer {
        Membership::at(&self.nodes, port(group)).transfer(to).await
    }

    async fn request_transfer(&self, group: u16, from: u16, to: u16) -> bool {
        let members = Membership::at(&self.nodes, port(group));
        members.request_transfer(from, to).await
    }

    async fn split(&self, key: &str) -> Result<String, String> {
        split::split(&self.nodes, key).await
    }
}

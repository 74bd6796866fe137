//! Helpers that add and remove members.

use elastickv_wire::{
    RaftAdminAddLearnerRequest, RaftAdminAddVoterRequest, RaftAdminConfigurationRequest,
    RaftAdminRemoveServerRequest,
};
use tonic::Status;

use super::{Lab, Setup};

/// The role of a joining node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum As {
    Learner,
    Voter,
}

impl Lab {
    /// Returns the name and role (voter or learner) of every member.
    pub async fn members(&self, node: usize) -> Vec<(String, String)> {
        let mut raft = self.cluster.admin(node).await;
        let request = RaftAdminConfigurationRequest {};
        let response = raft.configuration(request).await.expect("a configuration");
        let servers = response.into_inner().servers.into_iter();
        servers.map(|s| (s.id, s.suffrage)).collect()
    }

    /// Starts a node that waits to be added to the cluster.
    pub fn start_joining_node(&mut self, node: usize, setup: Setup) {
        let list = self.cluster.member_list(node + 1);
        let flags = ["--raftJoinMembers", &list, "--raftJoinAsLearner"];
        self.joins.insert(node, flags.map(str::to_owned).to_vec());
        self.setups.insert(node, setup);
        self.start(node);
    }

    /// Requests that the leader add a node, and returns the index of the configuration change.
    pub async fn add(&self, leader: usize, node: usize, role: As) -> Result<u64, Status> {
        let mut raft = self.cluster.admin(leader).await;
        let (id, address) = (self.cluster.name(node), self.cluster.grpc(node));
        let response = match role {
            As::Learner => {
                raft.add_learner(RaftAdminAddLearnerRequest {
                    id,
                    address,
                    previous_index: 0,
                })
                .await?
            }
            As::Voter => {
                raft.add_voter(RaftAdminAddVoterRequest {
                    id,
                    address,
                    previous_index: 0,
                })
                .await?
            }
        };
        Ok(response.into_inner().index)
    }

    /// Removes a member.
    pub async fn remove(&self, node: usize) {
        let leader = self.leader().await;
        let request = RaftAdminRemoveServerRequest {
            id: self.cluster.name(node),
            previous_index: 0,
        };
        let mut raft = self.cluster.admin(leader).await;
        raft.remove_server(request).await.expect("a removal");
    }

    /// Starts a new node, adds it, and waits until it has applied the entry that added it.
    pub async fn join(&mut self, node: usize, setup: Setup, role: As) -> u64 {
        self.start_joining_node(node, setup);
        // The leader can query the node's capabilities only once its port is open.
        self.cluster.connect_with_retry(node).await;
        let leader = self.leader().await;
        let index = self.add(leader, node, role).await.expect("a new member");
        let applied = move |s: &elastickv_wire::RaftAdminStatusResponse| s.applied_index >= index;
        self.cluster.until(node, "membership", applied).await;
        self.settle().await;
        index
    }
}

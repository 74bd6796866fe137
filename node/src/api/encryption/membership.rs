//! Membership changes in an encrypted cluster. Before a change commits, the leader checks that the joining node
//! supports encryption, and adds the node to the writer registry for every key.

use std::sync::Arc;

use tonic::Status;

use super::capability;
use crate::bugs::{self, Bug};
use crate::consensus::{Node, RequestRejection};
use crate::encryption::{Encryption, KeyEntry, Slot, WriterRow, node_id};
use crate::fsm::Fsm;
use crate::peers::{self, Peer};
use crate::release::Release;

/// Decides whether a node may become a member or a voter.
pub struct Admission {
    node: Node,
    fsm: Arc<Fsm>,
    encryption: Arc<Encryption>,
}

impl Admission {
    pub fn new(node: Node, fsm: Arc<Fsm>, encryption: Arc<Encryption>) -> Self {
        Self {
            node,
            fsm,
            encryption,
        }
    }

    /// Admits a joining node, or a learner that is about to be promoted to voter.
    ///
    /// # Errors
    /// Fails if the node does not support encryption or could not be added to the writer registry. The membership is
    /// then unchanged.
    pub async fn admit(&self, peer: &Peer) -> Result<(), Status> {
        let state = self.fsm.keys();
        let leads = self.node.status().is_leader();
        if !leads || !state.is_bootstrapped() || !self.encryption.may_mutate() {
            return Ok(());
        }
        let full_node_id = peers::raft_id(&peer.id);
        let cut_over = state.storage_envelope_active || state.raft_envelope_cutover_index != 0;
        if cut_over && !bugs::acts(Bug::AddsIncapable) {
            let since = match state.raft_envelope_cutover_index {
                0 => Release::Stage6D,
                _ => Release::Stage6E,
            };
            capability::request(full_node_id, peer, since)
                .await
                .map_err(|text| {
                    Status::failed_precondition(format!(
                        "encryption: ErrPeerNotEncryptionCapable: membership change refused ({text})"
                    ))
                })?;
        }
        if bugs::acts(Bug::LearnerWithoutRows) {
            return Ok(());
        }
        for key in &state.keys {
            let slot = Slot {
                dek_id: key.id,
                node_id: node_id(full_node_id),
            };
            let known = self
                .fsm
                .writer(slot)
                .map_err(|error| Status::internal(error.to_string()))?;
            match known {
                Some(writer) if writer.full_node_id == full_node_id => continue,
                _ => self.register(key.id, full_node_id).await?,
            }
        }
        Ok(())
    }

    async fn register(&self, dek_id: u32, full_node_id: u64) -> Result<(), Status> {
        let row = WriterRow {
            dek_id,
            full_node_id,
            local_epoch: 0,
        };
        let registered = self.node.keys(KeyEntry::Register(row)).await;
        registered.map(drop).map_err(|refusal| match refusal {
            RequestRejection::NotLeader => {
                Status::failed_precondition("etcd raft engine is not leader")
            }
            other => Status::failed_precondition(other.to_string()),
        })
    }
}

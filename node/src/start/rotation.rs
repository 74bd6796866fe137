//! Implements `--encryption-rotate-on-startup` (6F), which is best effort. A leader rotates both keys once before it
//! opens its client listeners. A follower rotates only if it becomes the leader before its next restart, so the
//! rotation may never happen.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::bugs::{self, Bug};
use crate::consensus::{Node, RequestRejection};
use crate::encryption::{Encryption, KeyEntry, Purpose, Slot, WriterRow, node_id};
use crate::fsm::Fsm;

/// How long startup waits for a leader to be known.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// The overall timeout of the rotation.
const ROTATE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The node components that the startup rotation uses.
#[derive(Clone)]
pub(super) struct StartupRotation {
    pub(super) node: Node,
    pub(super) fsm: Arc<Fsm>,
    pub(super) encryption: Arc<Encryption>,
}

impl StartupRotation {
    /// Rotates immediately if this node is the leader, and otherwise as soon as it becomes the leader.
    pub(super) async fn start(self) {
        let mut watch = self.node.watch();
        // Wait only for a limited time, so that this node also starts in a cluster without a leader.
        let _ = timeout(LEADER_TIMEOUT, watch.wait_for(|status| status.leader != 0)).await;
        if self.node.status().is_leader() || bugs::acts(Bug::RotatesOnFollower) {
            self.fire().await;
            return;
        }
        tokio::spawn(async move {
            if watch.wait_for(|status| status.is_leader()).await.is_ok() {
                self.fire().await;
            }
        });
    }

    async fn fire(&self) {
        self.encryption.set_rotation_pending(true);
        let deadline = Instant::now() + ROTATE_TIMEOUT;
        let times = if bugs::acts(Bug::RotatesTwice) { 2 } else { 1 };
        for purpose in [Purpose::Storage, Purpose::Raft].repeat(times) {
            if let Err(why) = self.rotate(purpose, deadline).await {
                tracing::info!("encryption rotate-on-startup: {purpose:?} not rotated: {why}");
                break;
            }
        }
        self.encryption.set_rotation_pending(false);
    }

    async fn rotate(&self, purpose: Purpose, deadline: Instant) -> Result<(), String> {
        let dek = rand::random::<[u8; 32]>().into();
        let kek = self.encryption.kek().ok_or("no KEK")?;
        let wrapped = kek.wrap(&dek).await.map_err(|error| error.to_string())?;
        // Use the same ID for all attempts, so that a retry after an unknown outcome does not cause a second rotation.
        let known = self.fsm.keys();
        let id = std::iter::repeat_with(rand::random::<u32>)
            .find(|id| *id != 0 && known.key(*id).is_none() && !known.retired.contains(id))
            .unwrap_or(1);
        loop {
            let state = self.fsm.keys();
            if !state.is_bootstrapped() {
                return Err("the cluster is not bootstrapped".to_owned());
            }
            let full_node_id = self.encryption.full_node_id();
            let slot = Slot {
                dek_id: state.active.of(purpose),
                node_id: node_id(full_node_id),
            };
            let writer = self.fsm.writer(slot).map_err(|error| error.to_string())?;
            let row = WriterRow {
                dek_id: id,
                full_node_id,
                local_epoch: writer.map_or(0, |writer| writer.last_seen),
            };
            let entry = KeyEntry::Rotate {
                purpose,
                wrapped: wrapped.clone().into(),
                row,
            };
            match self.propose(entry).await {
                Ok(index) => {
                    tracing::info!(index, dek_id = id, "encryption rotate-on-startup: rotated");
                    return Ok(());
                }
                Err(refusal @ (RequestRejection::NotLeader | RequestRejection::LeadershipLost)) => {
                    return Err(refusal.to_string());
                }
                Err(refusal) if Instant::now() >= deadline => return Err(refusal.to_string()),
                Err(_) => sleep(RETRY_AFTER).await,
            }
        }
    }

    async fn propose(&self, entry: KeyEntry) -> Result<u64, RequestRejection> {
        if bugs::on(Bug::RotatesOnFollower) && !self.node.status().is_leader() {
            return self.forward_to_leader(entry).await;
        }
        self.node.keys(entry).await.map(|applied| applied.index)
    }

    /// For `rotates-on-follower`: sends the rotation to the leader.
    async fn forward_to_leader(&self, entry: KeyEntry) -> Result<u64, RequestRejection> {
        let KeyEntry::Rotate {
            purpose,
            wrapped,
            row,
        } = entry
        else {
            return Err(RequestRejection::NotLeader);
        };
        let request = elastickv_wire::RotateDekRequest {
            purpose: match purpose {
                Purpose::Storage => 1,
                Purpose::Raft => 2,
            },
            wrapped_new_dek: wrapped,
            new_dek_id: row.dek_id,
            proposer_node_id: row.full_node_id,
            proposer_local_epoch: row.local_epoch.into(),
        };
        let status = self.node.status();
        let leader = status.leader_peer().ok_or(RequestRejection::NotLeader)?;
        let refused = |text: String| RequestRejection::Refused(text);
        let channel = crate::transport::connect(&leader.address)
            .await
            .map_err(|error| refused(error.to_string()))?;
        let mut client =
            elastickv_wire::encryption_admin_client::EncryptionAdminClient::new(channel);
        let result = client
            .rotate_dek(request)
            .await
            .map_err(|status| refused(status.message().to_owned()))?;
        Ok(result.into_inner().applied_index)
    }
}

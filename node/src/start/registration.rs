//! Keeps this process registered as a writer for every active key. Registration happens at startup, after a rotation
//! and after joining. The process does not encrypt with a key until it is registered for that key.

use std::sync::Arc;
use std::time::Duration;

use elastickv_wire::encryption_admin_client::EncryptionAdminClient;
use elastickv_wire::{RegisterEncryptionWriterRequest, WriterRegistryEntry};
use tonic::Status;

use super::StartError;
use crate::bugs::{self, Bug};
use crate::consensus::{Input, Node};
use crate::encryption::Encryption;
use crate::transport::connect;

/// How often to check for new keys while this process is registered for all active ones.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The delay between registration attempts.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The timeout for the call to the leader.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Registers this process for every new key as long as the node runs. Returns only if a registration is rejected
/// because of an epoch rollback or a node ID collision.
pub(super) async fn keep(node: Node, encryption: Arc<Encryption>) -> StartError {
    loop {
        let status = node.status();
        let missing = encryption.missing_registrations();
        if missing.is_empty() || skips_registration(&node, &encryption, &missing) {
            tokio::time::sleep(KEY_POLL_INTERVAL).await;
            continue;
        }
        if status.is_leader() {
            node.notify(Input::RegisterSelf);
        } else if let Some(leader) = status.leader_peer() {
            for (dek_id, epoch) in missing {
                match register(&leader.address, &encryption, dek_id, epoch).await {
                    Ok(()) => {
                        tracing::info!(
                            dek_id,
                            local_epoch = epoch,
                            "encryption: writer registration committed; first-write barrier \
                             released"
                        );
                        encryption.mark_registered(dek_id);
                        node.notify(Input::Wake);
                    }
                    Err(status) if is_final(&status) => {
                        return StartError::Guard(format!(
                            "encryption startup guard: {} (--encryptionSidecarPath)",
                            status.message()
                        ));
                    }
                    Err(status) => {
                        tracing::debug!("writer registration: {}", status.message());
                        break;
                    }
                }
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Marks this process as registered without adding its rows to the writer registry. This applies to
/// `seals-unregistered`, and to `learner-without-rows` on a node that is not a voter.
fn skips_registration(node: &Node, encryption: &Encryption, missing: &[(u32, u16)]) -> bool {
    let status = node.status();
    let voters = &status.membership.state.voters;
    let learns = bugs::on(Bug::LearnerWithoutRows) && !voters.contains(&status.id);
    if !bugs::on(Bug::SealsUnregistered) && !learns {
        return false;
    }
    // A node that does not know the members yet can't determine whether it is a voter.
    if !learns || !voters.is_empty() {
        for (dek_id, _) in missing {
            encryption.mark_registered(*dek_id);
        }
        node.notify(Input::Wake);
    }
    true
}

/// Returns true if a rejection is permanent, so that retrying is pointless.
fn is_final(status: &Status) -> bool {
    let text = status.message();
    text.contains("ErrLocalEpochRollback") || text.contains("ErrNodeIDCollision")
}

async fn register(
    address: &str,
    encryption: &Encryption,
    dek_id: u32,
    epoch: u16,
) -> Result<(), Status> {
    let writer = WriterRegistryEntry {
        full_node_id: encryption.full_node_id(),
        local_epoch: epoch.into(),
    };
    let request = RegisterEncryptionWriterRequest {
        dek_id,
        writers: vec![writer],
    };
    let call = async {
        let channel = connect(address)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let mut client = EncryptionAdminClient::new(channel);
        client.register_encryption_writer(request).await.map(drop)
    };
    tokio::time::timeout(REGISTER_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("no response from the leader")))
}

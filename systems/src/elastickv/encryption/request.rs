//! Admin requests in wire format. They are kept so that exactly the same bytes can be resent.

use std::fmt;
use std::time::Duration;

use elastickv_wire::rotate_dek_request::Purpose as WirePurpose;
use elastickv_wire::{
    BootstrapEncryptionRequest, Empty, EnableRaftEnvelopeRequest, EnableStorageEnvelopeRequest,
    RegisterEncryptionWriterRequest, ResyncSidecarRequest, RetireDekRequest, RotateDekRequest,
};
use keyquake_operator::Call;

use super::AdminClient;
use super::admin::{CallOptions, Encryption};
use super::refusal::AdminResult;

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Installs the first two keys and registers every member as a writer.
    Bootstrap(BootstrapEncryptionRequest),
    /// Enables storage encryption (phase 1).
    EnableStorageEnvelope(EnableStorageEnvelopeRequest),
    /// Enables Raft log encryption (phase 2).
    EnableRaftEnvelope(EnableRaftEnvelopeRequest),
    Rotate(RotateDekRequest),
    Register(RegisterEncryptionWriterRequest),
    Resync(ResyncSidecarRequest),
    /// Wraps every key with the current KEK.
    RewrapDeks,
    /// Removes the data that is encrypted with inactive keys from every member's disk.
    Rewrite,
    RetireDek {
        key_id: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitInfo {
    /// The log index of the change.
    pub index: u64,
    /// Whether the change was already in effect.
    pub already: bool,
}

impl CommitInfo {
    fn at(index: u64) -> Self {
        Self {
            index,
            already: false,
        }
    }
}

impl Request {
    pub fn call(&self) -> Call {
        match self {
            Request::Bootstrap(_) => Call::Bootstrap,
            Request::EnableStorageEnvelope(_) => Call::EnableStorageEnvelope,
            Request::EnableRaftEnvelope(_) => Call::EnableRaftEnvelope,
            Request::Rotate(rotation) if rotation.purpose() == WirePurpose::Raft => {
                Call::RotateRaft
            }
            Request::Rotate(_) => Call::RotateStorage,
            Request::Register(_) => Call::RegisterWriter,
            Request::Resync(_) => Call::Resync,
            Request::RewrapDeks => Call::RewrapDeks,
            Request::Rewrite => Call::Rewrite,
            Request::RetireDek { .. } => Call::RetireDek,
        }
    }

    /// Returns the new keys that the request contains, in wrapped form.
    pub(super) fn new_keys(&mut self) -> Vec<&mut bytes::Bytes> {
        match self {
            Request::Bootstrap(body) => {
                vec![&mut body.wrapped_storage_dek, &mut body.wrapped_raft_dek]
            }
            Request::Rotate(body) => vec![&mut body.wrapped_new_dek],
            _ => Vec::new(),
        }
    }
}

impl fmt::Display for Request {
    /// Summarizes the request, for example `storage key 7, raft key 8, 3 writers`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::Bootstrap(bootstrap) => write!(
                f,
                "storage key {}, raft key {}, {} writer{}",
                bootstrap.storage_dek_id,
                bootstrap.raft_dek_id,
                bootstrap.writer_batch.len(),
                if bootstrap.writer_batch.len() == 1 {
                    ""
                } else {
                    "s"
                }
            ),
            Request::Rotate(bootstrap) => write!(f, "key {}", bootstrap.new_dek_id),
            Request::Register(bootstrap) => {
                let epochs: Vec<_> = bootstrap
                    .writers
                    .iter()
                    .map(|row| row.local_epoch.to_string())
                    .collect();
                write!(
                    f,
                    "epoch {} for key {}",
                    epochs.join(", "),
                    bootstrap.dek_id
                )
            }
            Request::EnableStorageEnvelope(_) | Request::EnableRaftEnvelope(_) => {
                f.write_str("the envelope")
            }
            Request::Resync(_) => f.write_str("the leader's keys"),
            Request::RewrapDeks => f.write_str("all keys"),
            Request::Rewrite => f.write_str("all members"),
            Request::RetireDek { key_id } => write!(f, "key {key_id}"),
        }
    }
}

impl AdminClient {
    /// Sends a request without retrying. Like any gRPC client, it also passes the deadline to the node. The deadline
    /// is measured from when the request is sent.
    pub async fn send(
        &self,
        request: &Request,
        deadline: Option<Duration>,
    ) -> AdminResult<CommitInfo> {
        let options = CallOptions {
            changes: !matches!(request, Request::Resync(_)),
            watched: true,
            timeout: deadline,
        };
        let rpc = async |channel| {
            let mut client = Encryption::new(channel);
            Ok(match request.clone() {
                Request::Bootstrap(body) => {
                    let response = client.bootstrap_encryption(limited(body, deadline)).await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::EnableStorageEnvelope(body) => {
                    let body = limited(body, deadline);
                    let response = client.enable_storage_envelope(body).await?;
                    response.map(|response| CommitInfo {
                        index: response.applied_index,
                        already: response.was_already_active,
                    })
                }
                Request::EnableRaftEnvelope(body) => {
                    let response = client.enable_raft_envelope(limited(body, deadline)).await?;
                    response.map(|response| CommitInfo {
                        index: response.applied_index,
                        already: response.was_already_active,
                    })
                }
                Request::Rotate(body) => {
                    let response = client.rotate_dek(limited(body, deadline)).await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::Register(body) => {
                    let body = limited(body, deadline);
                    let response = client.register_encryption_writer(body).await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::RewrapDeks => {
                    let response = client.rewrap_deks(limited(Empty {}, deadline)).await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::Rewrite => {
                    let response = client.rewrite(limited(Empty {}, deadline)).await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::RetireDek { key_id } => {
                    let response = client
                        .retire_dek(limited(RetireDekRequest { key_id }, deadline))
                        .await?;
                    response.map(|response| CommitInfo::at(response.applied_index))
                }
                Request::Resync(body) => {
                    let response = client.resync_sidecar(limited(body, deadline)).await?;
                    response.map(|response| CommitInfo::at(response.leader_latest_applied_index))
                }
            })
        };
        self.exchange(options, rpc).await
    }
}

fn limited<T>(body: T, deadline: Option<Duration>) -> tonic::Request<T> {
    let mut request = tonic::Request::new(body);
    if let Some(deadline) = deadline {
        request.set_timeout(deadline);
    }
    request
}

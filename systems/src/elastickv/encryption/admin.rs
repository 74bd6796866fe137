//! A client for a node's admin API.
//!
//! Every call opens a new connection, so that a call to an unreachable node is a definite failure. Every call has a
//! deadline that includes connecting, and is sent at most once.

use std::path::PathBuf;
use std::time::Duration;

use elastickv_wire::encryption_admin_client::EncryptionAdminClient;
use elastickv_wire::raft_admin_client::RaftAdminClient;
use elastickv_wire::{
    CapabilityReport, Empty, RaftAdminConfigurationRequest, RaftAdminMember,
    RaftAdminStatusRequest, RaftAdminStatusResponse, ResyncSidecarRequest, ResyncSidecarResponse,
    SidecarStateReport,
};
use keyquake_operator::InFlight;
use tokio::time::{Instant, timeout_at};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use super::refusal::{AdminError, AdminResult, of_status};
use super::sidecar::Sidecar;
use crate::errors;

#[derive(Clone, Debug)]
pub struct AdminClient {
    address: String,
    timeout: Duration,
    flight: Option<InFlight>,
    sidecar: Option<PathBuf>,
}

#[derive(Clone, Copy)]
pub(super) struct CallOptions {
    /// Whether the call is mutating. If it is, a call without a response is indeterminate.
    pub(super) changes: bool,
    /// Whether the call is reported as in flight, so that a `during` trigger can inject a fault at that time.
    pub(super) watched: bool,
    /// The response timeout, measured from when the request is sent. Defaults to the client's timeout, which includes
    /// connecting.
    pub(super) timeout: Option<Duration>,
}

const READ_ONLY: CallOptions = CallOptions {
    changes: false,
    watched: false,
    timeout: None,
};

pub(super) type Encryption = EncryptionAdminClient<Channel>;

impl AdminClient {
    /// Creates a client for the node at `host:port`. `timeout` applies to each call as a whole.
    pub fn new(address: impl Into<String>, timeout: Duration) -> Self {
        Self {
            address: address.into(),
            timeout,
            flight: None,
            sidecar: None,
        }
    }

    /// Returns a copy of the client with a different timeout.
    pub(super) fn within(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// Lets the client read the node's sidecar at this path.
    pub fn with_sidecar(self, path: PathBuf) -> Self {
        Self {
            sidecar: Some(path),
            ..self
        }
    }

    /// Reads the node's epoch for a key from its sidecar. Returns `None` if the sidecar is unreadable.
    pub fn epoch_on_disk(&self, key: u32) -> Option<u16> {
        Some(self.sidecar_on_disk()?.keys.get(&key)?.local_epoch)
    }

    pub(super) fn sidecar_on_disk(&self) -> Option<Sidecar> {
        Sidecar::read(self.sidecar.as_ref()?).ok()
    }

    /// Returns a copy of the client that reports mutating calls as in flight, so that `during` triggers can fire.
    pub fn watched(&self, flight: InFlight) -> Self {
        Self {
            flight: Some(flight),
            ..self.clone()
        }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    pub async fn capability(&self) -> AdminResult<CapabilityReport> {
        let rpc = async |channel| Encryption::new(channel).get_capability(Empty {}).await;
        self.exchange(READ_ONLY, rpc).await
    }

    /// Returns the node's keys and flags.
    pub async fn sidecar_state(&self) -> AdminResult<SidecarStateReport> {
        let rpc = async |channel| Encryption::new(channel).get_sidecar_state(Empty {}).await;
        self.exchange(READ_ONLY, rpc).await
    }

    /// Returns the leader's keys and a node's registered epochs.
    pub async fn resync_sidecar(&self, full_node_id: u64) -> AdminResult<ResyncSidecarResponse> {
        let request = ResyncSidecarRequest {
            caller_full_node_id: full_node_id,
        };
        let rpc = async |channel| Encryption::new(channel).resync_sidecar(request).await;
        self.exchange(READ_ONLY, rpc).await
    }

    /// Returns the node's view of its Raft group.
    pub async fn raft_view(&self) -> AdminResult<RaftAdminStatusResponse> {
        let rpc = async |channel| {
            let mut client = RaftAdminClient::new(channel);
            client.status(RaftAdminStatusRequest {}).await
        };
        self.exchange(READ_ONLY, rpc).await
    }

    /// Returns the cluster's voters and learners as the node knows them.
    pub async fn members(&self) -> AdminResult<Vec<RaftAdminMember>> {
        let rpc = async |channel| {
            let mut client = RaftAdminClient::new(channel);
            client.configuration(RaftAdminConfigurationRequest {}).await
        };
        Ok(self.exchange(READ_ONLY, rpc).await?.servers)
    }

    /// Opens a connection, sends one request and waits for the response.
    pub(super) async fn exchange<T>(
        &self,
        options: CallOptions,
        rpc: impl AsyncFnOnce(Channel) -> Result<Response<T>, Status>,
    ) -> AdminResult<T> {
        let deadline = Instant::now() + self.timeout;
        let late = |time| format!("{}: no response within {}", self.address, seconds(time));
        let channel = match timeout_at(deadline, self.connect()).await {
            Ok(channel) => channel?,
            Err(_) => {
                return Err(AdminError::Failed {
                    text: late(self.timeout),
                });
            }
        };
        let flight = self.flight.as_ref().filter(|_| options.watched);
        if let Some(flight) = flight {
            flight.sent();
        }
        let deadline = options
            .timeout
            .map_or(deadline, |timeout| Instant::now() + timeout);
        // If this thread is preempted, the response may already be available at the first poll. Yield once, so that a
        // `during` trigger still sees the request in flight.
        let let_triggers_run = async {
            if flight.is_some() {
                tokio::task::yield_now().await;
            }
        };
        let (outcome, ()) = tokio::join!(timeout_at(deadline, rpc(channel)), let_triggers_run);
        if let Some(flight) = flight {
            flight.mark_completed();
        }
        let text = late(options.timeout.unwrap_or(self.timeout));
        match outcome {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(of_status(&status, options.changes)),
            Err(_) if options.changes => Err(AdminError::Indeterminate { text }),
            Err(_) => Err(AdminError::Failed { text }),
        }
    }

    async fn connect(&self) -> AdminResult<Channel> {
        let failed = |error: tonic::transport::Error| AdminError::Failed {
            text: format!("{}: {}", self.address, errors::chain(&error)),
        };
        Endpoint::from_shared(format!("http://{}", self.address))
            .map_err(failed)?
            .connect()
            .await
            .map_err(failed)
    }
}

fn seconds(time: Duration) -> String {
    format!("{} s", time.as_secs_f64())
}

//! Frequent read-only queries to a node, used for triggers and evidence collection.
//!
//! One connection is kept per node, because reconnecting for a query every few milliseconds would be too costly. The
//! connection is re-established automatically when a node restarts.

use std::time::Duration;

use elastickv_wire::encryption_admin_client::EncryptionAdminClient;
use elastickv_wire::raft_admin_client::RaftAdminClient;
use elastickv_wire::{
    CapabilityReport, Empty, RaftAdminStatusRequest, RaftAdminStatusResponse, SidecarStateReport,
};
use keyquake_cluster::NodeSpec;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use crate::addresses::{self, GRPC};
use crate::errors;

const QUERY_CONNECT_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub struct QueryClient {
    channel: Channel,
}

/// The result of a query. `None` means that the node responded but has no value.
pub type QueryResult<T> = Result<Option<T>, String>;

impl QueryClient {
    /// Creates a client that connects on its first query. Must be called inside a Tokio runtime.
    pub fn of(node: &NodeSpec) -> Result<Self, String> {
        let endpoint = Endpoint::from_shared(format!("http://{}", addresses::of(node, GRPC)));
        let endpoint = endpoint.map_err(|error| errors::chain(&error))?;
        Ok(Self {
            channel: endpoint
                .connect_timeout(QUERY_CONNECT_TIMEOUT)
                .connect_lazy(),
        })
    }

    /// Returns the node's keys and flags, or `None` if it has no sidecar. The caller must apply a timeout.
    pub async fn sidecar_state(&self) -> QueryResult<SidecarStateReport> {
        let mut client = EncryptionAdminClient::new(self.channel.clone());
        query_result(client.get_sidecar_state(Empty {}).await)
    }

    /// Returns the capability that the node reports, or `None` if its release does not support the call.
    pub async fn capability(&self) -> QueryResult<CapabilityReport> {
        let mut client = EncryptionAdminClient::new(self.channel.clone());
        query_result(client.get_capability(Empty {}).await)
    }

    pub async fn raft_view(&self) -> QueryResult<RaftAdminStatusResponse> {
        let mut client = RaftAdminClient::new(self.channel.clone());
        query_result(client.status(RaftAdminStatusRequest {}).await)
    }
}

fn query_result<T>(result: Result<Response<T>, Status>) -> QueryResult<T> {
    match result {
        Ok(result) => Ok(Some(result.into_inner())),
        Err(status) => match status.code() {
            Code::FailedPrecondition | Code::Unimplemented | Code::NotFound => Ok(None),
            _ => Err(errors::chain(&status)),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_no_value_from_no_response() {
        let none = query_result::<()>(Err(Status::failed_precondition("no sidecar")));
        assert_eq!(none, Ok(None));
        assert!(query_result::<()>(Err(Status::unavailable("refused"))).is_err());
        assert_eq!(query_result(Ok(Response::new(7))), Ok(Some(7)));
    }
}

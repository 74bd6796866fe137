//! Opens gRPC connections to nodes.

use std::net::SocketAddr;

use keyquake_workloads::ClientError;
use tonic::transport::{Channel, Endpoint};

use crate::errors::{self, CONNECT_TIMEOUT};

/// Opens a connection. An error guarantees that nothing was sent.
pub(super) async fn open(address: SocketAddr) -> Result<Channel, ClientError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| errors::connect_failed(&error))?
        .connect_timeout(CONNECT_TIMEOUT);
    endpoint
        .connect()
        .await
        .map_err(|error| errors::connect_failed(&error))
}

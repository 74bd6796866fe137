//! Opens gRPC connections to nodes.

use std::net::SocketAddr;

use keyquake_workloads::ClientError;
use tonic::transport::{Channel, Endpoint};

use crate::errors::{self, CONNECT_TIMEOUT};

/// Opens a connection. An error guarantees that nothing was sent.
pub(super) async fn open(address: SocketAddr) -> Result<Channel, ClientError> {
    open_with_window(address, None).await
}

/// Like [`open`], but optionally sets how many unread bytes the node may send on each stream.
pub(super) async fn open_with_window(
    address: SocketAddr,
    window_bytes: Option<u32>,
) -> Result<Channel, ClientError> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| errors::connect_failed(&error))?
        .initial_stream_window_size(window_bytes)
        .connect_timeout(CONNECT_TIMEOUT);
    endpoint
        .connect()
        .await
        .map_err(|error| errors::connect_failed(&error))
}

//! NATS JetStream: registers in a key-value bucket, lists and streams in a stream of their own. The clients speak NATS'
//! text protocol.

mod client;
mod connection;
mod frames;
mod jetstream;
mod operations;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;

use keyquake_formats::canary::Canary;
use keyquake_workloads::{Capabilities, Client, Connect, Protocol};

use client::NatsClient;
use jetstream::Streams;

use crate::system::own_protocol;

/// The operations that the clients offer.
pub const CAPABILITIES: Capabilities = Capabilities {
    registers: true,
    compare_and_set: true,
    lists: true,
    streams: true,
    ..Capabilities::NONE
};

/// Clients of the nodes at these addresses, in the order of their positions.
pub fn connector(
    addresses: Vec<SocketAddr>,
    canary: Canary,
    capabilities: Capabilities,
) -> Arc<dyn Connect> {
    let streams = Arc::new(Streams::of_cluster(addresses.len()));
    Arc::new(Connector {
        capabilities,
        addresses,
        canary,
        streams,
    })
}

struct Connector {
    /// What the store can do, and promises.
    capabilities: Capabilities,
    addresses: Vec<SocketAddr>,
    canary: Canary,
    streams: Arc<Streams>,
}

impl Connect for Connector {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        let address = self.addresses[usize::from(node)];
        let (canary, streams) = (self.canary.clone(), self.streams.clone());
        Box::new(NatsClient::new(address, canary, streams))
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(protocol, self.capabilities)
    }
}

//! The NATS JetStream client, which uses the NATS text protocol. Registers are stored in a key-value bucket, and
//! lists and streams in a separate JetStream stream.

mod client;
mod connection;
mod frames;
mod jetstream;
mod operations;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use keyquake_formats::canary::Canary;
use keyquake_workloads::{Capabilities, Client, Connect, Protocol, RevisionLog};

use client::NatsClient;
pub(crate) use jetstream::BUCKET;
use jetstream::Streams;

use crate::system::own_protocol;

/// The operations that the clients support.
pub const CAPABILITIES: Capabilities = Capabilities {
    registers: true,
    compare_and_set: true,
    lists: true,
    streams: true,
    ..Capabilities::NONE
};

/// Returns a connector for the nodes at `addresses`, indexed by node.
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
        log: OnceLock::new(),
    })
}

struct Connector {
    /// The operations and guarantees that the store offers.
    capabilities: Capabilities,
    addresses: Vec<SocketAddr>,
    canary: Canary,
    streams: Arc<Streams>,
    log: OnceLock<RevisionLog>,
}

impl Connect for Connector {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        let address = self.addresses[usize::from(node)];
        let (canary, streams) = (self.canary.clone(), self.streams.clone());
        let log = self.log.get().cloned().unwrap_or_default().of_node(node);
        Box::new(NatsClient::new(address, canary, streams, log))
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(protocol, self.capabilities)
    }

    fn record_revisions(&self, log: RevisionLog) {
        self.log.get_or_init(|| log);
    }
}

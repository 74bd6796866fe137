//! Clients of the protocols of AWS: DynamoDB, S3 and SQS.
//!
//! Each request is sent once (see `tests/dynamo.rs`). A store may try a write again by itself, and any of its
//! errors may be about the last try, so an error says nothing of the outcome of a write. The first client that needs a
//! table, bucket or queue makes it.

mod dynamo;
mod endpoint;
mod resources;
mod s3;
mod signature;
mod sqs;

use std::net::SocketAddr;
use std::sync::Arc;

use keyquake_formats::canary::Canary;
use keyquake_workloads::ClientErrorKind::Unsupported;
use keyquake_workloads::{Capabilities, Client, Completion, Connect, Protocol};

pub(crate) use self::dynamo::TABLES;
pub(crate) use self::endpoint::Cancellation;
use self::endpoint::Endpoint;
use self::resources::Resources;
pub(crate) use self::s3::{BUCKETS, bucket_name};
use crate::system::own_protocol;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    DynamoDb,
    S3,
    Sqs,
}

impl Service {
    /// A store with this service alone offers it by the service's name, and as the protocol of all such stores.
    pub(crate) fn as_own(self, protocol: Protocol) -> Protocol {
        match (self, protocol) {
            (Service::DynamoDb, Protocol::Dynamo)
            | (Service::S3, Protocol::S3)
            | (Service::Sqs, Protocol::Sqs) => Protocol::Resp,
            _ => protocol,
        }
    }

    pub(crate) const fn capabilities(self) -> Capabilities {
        match self {
            Service::DynamoDb => Capabilities {
                registers: true,
                swap: true,
                compare_and_set: true,
                lists: true,
                transactions: true,
                multi_key: true,
                late_reads: true,
                listings: true,
                ..Capabilities::NONE
            },
            Service::S3 => Capabilities {
                registers: true,
                compare_and_set: true,
                listings: true,
                ..Capabilities::NONE
            },
            Service::Sqs => Capabilities {
                queues: true,
                ..Capabilities::NONE
            },
        }
    }
}

/// Makes the clients of one cluster, which share what they know of its resources.
pub(crate) struct AwsClients {
    cancellation: Cancellation,
    canary: Canary,
    resources: Arc<Resources>,
    etags: Arc<s3::Etags>,
}

impl AwsClients {
    pub(crate) fn new(canary: Canary, cancellation: Cancellation) -> Self {
        Self {
            cancellation,
            canary,
            resources: Arc::default(),
            etags: Arc::default(),
        }
    }

    pub(crate) fn client(&self, service: Service, address: SocketAddr) -> Box<dyn Client> {
        let endpoint = Endpoint::new(service, address, self.cancellation);
        let (canary, resources) = (self.canary.clone(), self.resources.clone());
        match service {
            Service::DynamoDb => Box::new(dynamo::DynamoClient {
                endpoint,
                canary,
                resources,
            }),
            Service::S3 => Box::new(s3::S3Client {
                endpoint,
                canary,
                resources,
                etags: self.etags.clone(),
            }),
            Service::Sqs => Box::new(sqs::SqsClient {
                endpoint,
                canary,
                resources,
            }),
        }
    }
}

/// Clients of a store with one of these protocols, at these addresses, in the order of their positions.
pub(crate) fn connector(
    service: Service,
    addresses: Vec<SocketAddr>,
    canary: Canary,
    capabilities: Capabilities,
) -> Arc<dyn Connect> {
    Arc::new(Connector {
        service,
        addresses,
        capabilities,
        clients: AwsClients::new(canary, Cancellation::Definite),
    })
}

struct Connector {
    service: Service,
    addresses: Vec<SocketAddr>,
    /// What the store can do, and promises.
    capabilities: Capabilities,
    clients: AwsClients,
}

impl Connect for Connector {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        let address = self.addresses[usize::from(node)];
        self.clients.client(self.service, address)
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(self.service.as_own(protocol), self.capabilities)
    }
}

fn unsupported<A: std::fmt::Debug>(action: &A) -> Completion<A> {
    Completion::Fail(Unsupported.with(format!(
        "the protocol has no call for {action:?}; nothing was sent"
    )))
}

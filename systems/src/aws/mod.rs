//! Clients for the AWS protocols DynamoDB, S3 and SQS.
//!
//! Each request is sent exactly once (see `tests/mock/dynamo.rs`). A store may retry a write internally and report only
//! the error of the last attempt, so any error leaves the outcome of a write indeterminate. The first client that
//! needs a table, bucket or queue creates it.

mod dynamo;
mod endpoint;
mod resources;
mod s3;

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
    /// Maps this service's protocol to [`Protocol::Resp`], which stands for a store's default protocol. For a store
    /// that offers only this service, a workload may select it by either name.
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

/// Creates the clients of one cluster. The clients share a cache of the resources that have been created.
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

/// Returns a connector for a store that speaks one of these protocols. `addresses` is indexed by node.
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
    /// The operations and guarantees that the store offers.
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
        "the protocol does not support {action:?}; nothing was sent"
    )))
}

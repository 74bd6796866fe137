//! Creates clients for running nodes.

use keyquake_cluster::NodeSpec;
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Capabilities, Client, Connect, Protocol, Script, ScriptSession};

use super::grpc::GrpcClient;
use super::{commands, groups};
use crate::SystemName;
use crate::addresses::{self, DYNAMO, GRPC, RESP, S3, SQS};
use crate::aws::{AwsClients, Service};
use crate::resp::{self, RespClient};

pub(super) struct Connector {
    store: SystemName,
    nodes: Vec<NodeSpec>,
    canary: Canary,
    aws: AwsClients,
}

impl Connector {
    pub(super) fn new(store: SystemName, nodes: &[NodeSpec], canary: Canary) -> Self {
        Self {
            store,
            nodes: nodes.to_vec(),
            aws: AwsClients::new(canary.clone(), crate::aws::Cancellation::Indeterminate),
            canary,
        }
    }
}

impl Connect for Connector {
    fn connect(&self, protocol: Protocol, node: u16) -> Box<dyn Client> {
        let node = &self.nodes[usize::from(node)];
        let at = |port| addresses::of(node, port);
        let (canary, in_slots) = (self.canary.clone(), groups::count(node) > 1);
        match protocol {
            Protocol::Grpc => Box::new(GrpcClient::new(at(GRPC), canary, in_slots)),
            Protocol::Resp => Box::new(RespClient::new(at(RESP), canary).in_slots(in_slots)),
            Protocol::Dynamo => self.aws.client(Service::DynamoDb, at(DYNAMO)),
            Protocol::S3 => self.aws.client(Service::S3, at(S3)),
            Protocol::Sqs => self.aws.client(Service::Sqs, at(SQS)),
        }
    }

    fn scripts(&self, protocol: Protocol) -> Vec<Script> {
        commands::scripts(protocol)
    }

    fn script_canary(&self, key: u64) -> String {
        self.canary.text(key, 0)
    }

    fn session(&self, protocol: Protocol, node: u16) -> Option<Box<dyn ScriptSession>> {
        Some(commands::session(protocol, &self.nodes[usize::from(node)]))
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        capabilities(self.store, protocol)
    }
}

/// Returns what a protocol supports. gRPC has only single-key calls, and the reference store has neither streams nor
/// the AWS protocols.
pub(super) fn capabilities(store: SystemName, protocol: Protocol) -> Capabilities {
    let is_reference = store == SystemName::Reference;
    let operations = match protocol {
        Protocol::Grpc => Capabilities {
            registers: true,
            ..Capabilities::NONE
        },
        Protocol::Resp => Capabilities {
            streams: !is_reference,
            ..resp::CAPABILITIES
        },
        _ if is_reference => Capabilities::NONE,
        Protocol::Dynamo => Service::DynamoDb.capabilities(),
        Protocol::S3 => Service::S3.capabilities(),
        Protocol::Sqs => Service::Sqs.capabilities(),
    };
    Capabilities {
        scripts: !is_reference,
        ..operations
    }
}

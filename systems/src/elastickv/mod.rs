//! elastickv, and the reference store, which speaks the same protocols.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_formats::canary::Canary;
use keyquake_operator::Operator;
use keyquake_workloads::Connect;
use tokio::time::Instant;

use crate::addresses::GRPC;
use crate::binaries::Programs;
use crate::system::{System, SystemError, SystemOptions};
use crate::{StoreFacts, SystemName};

mod change;
mod commands;
mod connect;
pub mod disk;
pub mod encryption;
pub mod exit_reason;
mod facts;
mod features;
mod groups;
mod grpc;
mod health;
mod joining;
mod launch;
mod operator;
mod process_log;
mod ready;
mod setup;
mod status_client;

pub use encryption::files::key_files;
pub use encryption::raft_id;

use operator::StoreOperator;
use status_client::StatusClient;

/// elastickv or the reference store. They differ in their command lines and their speed.
struct Elastickv {
    name: SystemName,
    /// Empty for the reference store, which is built into the keyquake binary.
    binaries: Programs,
    facts: StoreFacts,
    status: StatusClient,
}

pub(crate) fn system(name: SystemName, binaries: Programs) -> Arc<dyn System> {
    let facts = facts::of(name);
    Arc::new(Elastickv {
        name,
        binaries,
        facts,
        status: StatusClient::default(),
    })
}

#[async_trait]
impl System for Elastickv {
    fn facts(&self) -> &StoreFacts {
        &self.facts
    }

    fn prepare(
        &self,
        nodes: u16,
        dir: &Path,
        network: &NetworkKind,
        options: &SystemOptions,
    ) -> Result<Vec<NodeSpec>, SystemError> {
        launch::prepare(self.name, &self.binaries, nodes, dir, network, options)
    }

    async fn ready(&self, node: &NodeSpec, deadline: Instant) -> Result<(), SystemError> {
        ready::ready(node, deadline).await
    }

    async fn serving(&self, nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError> {
        ready::serving(&self.status, nodes, deadline).await
    }

    async fn leader_within(&self, nodes: &[NodeSpec], timeout: Duration) -> Option<u16> {
        ready::leader(&self.status, nodes, GRPC, timeout).await
    }

    fn connect(&self, nodes: &[NodeSpec], canary: Canary) -> Arc<dyn Connect> {
        Arc::new(connect::Connector::new(self.name, nodes, canary))
    }

    fn feature_detector(&self) -> Option<crate::system::FeatureDetector> {
        Some(features::detect)
    }

    fn operator(&self, nodes: &[NodeSpec]) -> Option<Arc<dyn Operator>> {
        let binaries = self.binaries.clone();
        Some(Arc::new(StoreOperator::new(self.name, binaries, nodes)))
    }
}

//! A cluster of containers, with the same interface as the process fixture.

use std::sync::Arc;

use keyquake_cluster::{Cluster, DiskKind, NetworkKind};

pub use crate::docker_stage::{block_on, until};

/// A cluster of containers that all run the same kind of fake node.
pub struct Fixture {
    pub cluster: Arc<Cluster>,
    inner: crate::docker_stage::Fixture,
}

impl Fixture {
    pub async fn new(_: &NetworkKind, nodes: u16, part: &str) -> Self {
        Self::of(crate::docker_stage::Fixture::new(nodes, part).await)
    }

    pub async fn on_disks(nodes: u16, part: &str, bytes: u64) -> Self {
        let kind = DiskKind {
            bytes: Some(bytes),
            has_power: false,
        };
        Self::of(crate::docker_stage::Fixture::on_disks(nodes, part, kind).await)
    }

    pub async fn switched(nodes: u16, part: &str) -> Self {
        Self::of(crate::docker_stage::Fixture::switched(nodes, part).await)
    }

    fn of(inner: crate::docker_stage::Fixture) -> Self {
        Self {
            cluster: inner.cluster.clone(),
            inner,
        }
    }

    pub fn log(&self, node: u16) -> String {
        self.inner.log(node)
    }

    pub fn path(&self, name: &str) -> std::path::PathBuf {
        self.inner.path(name)
    }

    pub async fn end(self) {
        let Self { cluster, inner } = self;
        drop(cluster);
        inner.end().await;
    }
}

/// Returns the launch argument for a kind of fake node. Containers select the kind by name.
pub fn launch_part(name: &str) -> &str {
    name
}

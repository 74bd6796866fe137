//! Verifies the release that a node actually runs, as reported by the kernel or the container engine.

use std::path::PathBuf;

use async_trait::async_trait;
use keyquake_cluster::{NodeSpec, Running};
use keyquake_operator::Releases;
use keyquake_results::digest_file;

use super::running_cluster::RunningCluster;

#[async_trait]
impl Releases for RunningCluster {
    async fn check(&self, node: &NodeSpec) -> Result<String, String> {
        let release = &node.release;
        let Some(expected) = self.releases.get(release) else {
            return Err(format!("no digest was recorded for release {release}"));
        };
        let unseen = |error: &dyn std::fmt::Display| {
            format!("failed to determine what {} is running: {error}", node.id)
        };
        let running = self.cluster.running(node.index).await;
        let (what, digest) = match running.map_err(|error| unseen(&error))? {
            Running::Program(path) => ("binary", digest(path).await.map_err(|e| unseen(&e))?),
            Running::Image(id) => ("image", id),
        };
        if digest == *expected {
            Ok(format!("it runs the {what} {digest}"))
        } else {
            Err(format!(
                "it runs the {what} {digest}, but the digest of release {release} is {expected}"
            ))
        }
    }
}

/// Hashes a binary on a blocking thread, because binaries are large.
async fn digest(path: PathBuf) -> Result<String, String> {
    let read = tokio::task::spawn_blocking(move || digest_file(&path));
    let read = read.await.map_err(|error| error.to_string())?;
    read.map_err(|error| error.to_string())
}

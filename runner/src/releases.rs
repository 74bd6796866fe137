//! Verifies the release that a node actually runs, as reported by the kernel or the container engine.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use keyquake_cluster::{Cluster, NodeSpec, Running};
use keyquake_operator::Releases;
use keyquake_results::{RunInfo, digest_file};

use crate::pinned::PinnedBinaries;

/// The binary or image of each release, as recorded in `run.json`.
pub struct RecordedReleases {
    cluster: Arc<Cluster>,
    digests: BTreeMap<String, String>,
    paths: BTreeMap<String, PathBuf>,
    pinned: Arc<PinnedBinaries>,
}

impl RecordedReleases {
    pub fn new(info: &RunInfo, cluster: Arc<Cluster>, pinned: Arc<PinnedBinaries>) -> Self {
        let (mut digests, mut paths) = (BTreeMap::new(), BTreeMap::new());
        for binary in &info.binaries {
            for release in &binary.releases {
                digests.insert(release.clone(), binary.digest.clone());
                paths.insert(release.clone(), PathBuf::from(&binary.path));
            }
        }
        // A container is identified by its image, even if that was built from a binary.
        for image in &info.images {
            digests.insert(image.release.clone(), image.id.clone());
        }
        Self {
            cluster,
            digests,
            paths,
            pinned,
        }
    }

    /// Returns the file of a node's release if an interpreter runs it, as for a script or a JAR file. The kernel then
    /// reports an executable that does not identify the release.
    fn interpreted(&self, node: &NodeSpec) -> Option<PathBuf> {
        let path = self.paths.get(&node.release)?;
        (*path != node.launch.program || is_script(path))
            .then(|| self.pinned.locate(path).unwrap_or_else(|_| path.clone()))
    }
}

/// Returns whether a file starts with `#!`.
pub fn is_script(path: &Path) -> bool {
    let mut start = [0; 2];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == *b"#!"
}

#[async_trait]
impl Releases for RecordedReleases {
    async fn check(&self, node: &NodeSpec) -> Result<String, String> {
        let release = &node.release;
        let Some(expected) = self.digests.get(release) else {
            return Err(format!("no digest was recorded for release {release}"));
        };
        let unseen = |error: &dyn std::fmt::Display| {
            format!("failed to determine what {} is running: {error}", node.id)
        };
        let running = self.cluster.running(node.index).await;
        let (what, digest) = match running.map_err(|error| unseen(&error))? {
            Running::Program(path) => {
                let (what, path) = self
                    .interpreted(node)
                    .map_or(("binary", path), |file| ("file", file));
                (what, digest(path).await.map_err(|e| unseen(&e))?)
            }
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

//! Creates a dedicated disk for each node, if the plan requires it.

use std::path::Path;
use std::sync::Arc;

use anyhow::anyhow;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{DiskKind, Disks, NodeDirs, NodeSpec};
use keyquake_plan::{DiskSize, Plan};

/// The extension of the directory that contains a node's sidecar.
const KEYS: &str = "keys";

/// Mounts the disks under the run directory. Returns `None` if the plan does not need them.
pub async fn make(
    plan: &Plan,
    dir: &Path,
    specs: &[NodeSpec],
    journal: &Arc<Journal>,
) -> anyhow::Result<Option<Arc<Disks>>> {
    let kind = DiskKind {
        bytes: plan.cluster.disk.map(DiskSize::bytes),
        has_power: plan.needs_power(),
    };
    if kind.bytes.is_none() && !kind.has_power {
        return Ok(None);
    }
    let nodes = specs.iter().map(|spec| NodeDirs {
        node: spec.id.clone(),
        data: spec.data_dir.clone(),
        keys: spec.data_dir.with_extension(KEYS),
    });
    let (nodes, dir, journal) = (nodes.collect(), dir.to_owned(), journal.clone());
    let result = tokio::task::spawn_blocking(move || Disks::make(&journal, &dir, nodes, kind));
    let result = result
        .await
        .map_err(|_| anyhow!("keyquake is shutting down"))?;
    Ok(Some(Arc::new(result?)))
}

/// Copies the contents of the disks to the run directory, and removes the disks.
pub async fn clear(disks: &Arc<Disks>, journal: &Arc<Journal>) -> anyhow::Result<()> {
    let (disks, journal) = (disks.clone(), journal.clone());
    let cleared = tokio::task::spawn_blocking(move || disks.clear(&journal));
    cleared
        .await
        .map_err(|_| anyhow!("keyquake is shutting down"))??;
    Ok(())
}

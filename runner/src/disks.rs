//! Disks of their own for the nodes of a run, if its plan needs them.

use std::path::Path;
use std::sync::Arc;

use anyhow::anyhow;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{DiskKind, Disks, NodeDirs, NodeSpec};
use keyquake_plan::{DiskSize, Plan};

/// The extension of the folder with a node's sidecar.
const KEYS: &str = "keys";

/// Mounts the disks below the run's folder; `None` if the plan needs none.
pub async fn make(
    plan: &Plan,
    folder: &Path,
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
    let (nodes, folder, journal) = (nodes.collect(), folder.to_owned(), journal.clone());
    let made = tokio::task::spawn_blocking(move || Disks::make(&journal, &folder, nodes, kind));
    let made = made.await.map_err(|_| anyhow!("the suite is ending"))?;
    Ok(Some(Arc::new(made?)))
}

/// Copies the disks' contents into the run's folder, and removes the disks.
pub async fn clear(disks: &Arc<Disks>, journal: &Arc<Journal>) -> anyhow::Result<()> {
    let (disks, journal) = (disks.clone(), journal.clone());
    let cleared = tokio::task::spawn_blocking(move || disks.clear(&journal));
    cleared
        .await
        .map_err(|_| anyhow!("the suite is ending"))??;
    Ok(())
}

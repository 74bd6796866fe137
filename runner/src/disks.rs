//! Creates a dedicated disk for each node that runs as a process, if the plan requires it.

use std::path::Path;
use std::sync::Arc;

use anyhow::anyhow;
use keyquake_cluster::journal::Journal;
use keyquake_cluster::{Disks, OwnMounts};
use keyquake_plan::Plan;

/// Mounts the disks under the run directory. Returns `None` if the plan does not need them.
pub async fn make(
    plan: &Plan,
    dir: &Path,
    journal: &Arc<Journal>,
) -> anyhow::Result<Option<Arc<Disks>>> {
    let (kind, nodes) = (plan.disks(), plan.all_nodes());
    if !kind.is_mounted() {
        return Ok(None);
    }
    let (dir, journal) = (dir.to_owned(), journal.clone());
    let result = tokio::task::spawn_blocking(move || {
        Disks::make(&journal, Arc::new(OwnMounts), &dir, nodes, kind)
    });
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

//! `full-disk`: leaves no free space on a node's data disk.

use async_trait::async_trait;
use keyquake_cluster::{Disk, DiskFill};
use keyquake_record::FaultFacts;

use super::down::is_disk_failure_exit;
use super::failing_disk::revive_all;
use super::join;
use crate::fault::{Context, Fault, ResolvedTarget};
use crate::kind::FaultKind;

pub static FULL_DISK: FaultKind = FaultKind {
    name: "full-disk",
    does: "fills the disk that holds a node's data and sidecar with one large file; on healing, removes that file and \
         restarts the node if it has exited or no longer serves requests",
    needs: "must be named in a plan or in --faults; `disk = \"256MiB\"` in the plan's [cluster], which gives each \
        node an in-memory file system of that size; --runtime docker, root, or unprivileged user namespaces",
    proves: "the node's files are on that disk, and writing one more page fails with ENOSPC when the fault starts and \
         at every later check; after healing, a page can be written and the node serves requests",
    needs_disks: true,
    only_by_name: true,
    explains: is_disk_failure_exit,
    ..FaultKind::HELD
};

pub(super) fn make(resolved: ResolvedTarget<'_>) -> Box<dyn Fault> {
    Box::new(FullDisk {
        nodes: resolved.nodes,
        filled: Vec::new(),
        undo_failed: false,
    })
}

struct FullDisk {
    nodes: Vec<u16>,
    /// The filled disks, each with its node and the size in bytes of the file that fills it.
    filled: Vec<(u16, Disk, u64)>,
    undo_failed: bool,
}

impl FullDisk {
    async fn fill(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let status = context.cluster.status(node);
        let disk = context.cluster.disk(node).cloned().ok_or_else(|| {
            format!("{name} has no disk of its own; set `disk` in the plan's [cluster]")
        })?;
        if !status.is_up() {
            return Err(format!(
                "cannot fill the disk of {name}: the node is not up ({status})"
            ));
        }
        if !disk.is_used() {
            return Err(format!("{name} has no files on its disk"));
        }
        self.filled.push((node, disk.clone(), 0));
        let full = blocking(move || disk.fill()).await?;
        if let Some((_, _, laid)) = self.filled.last_mut() {
            *laid = full.ballast;
        }
        Ok(format!(
            "the disk of {name} was filled with {} bytes, until a write of one page failed with ENOSPC",
            full.ballast
        ))
    }
}

/// Runs a disk operation on a blocking thread.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, keyquake_cluster::DiskError> + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())
}

#[async_trait]
impl Fault for FullDisk {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            undo_failed: self.undo_failed,
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in self.nodes.clone() {
            seen.push(self.fill(context, node).await);
        }
        join(seen)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for (node, disk, laid) in &mut self.filled {
            let name = context.cluster.id(*node);
            let status = context.cluster.status(*node);
            let (disk, before) = (disk.clone(), *laid);
            let full = blocking(move || disk.still_full(before)).await;
            seen.push(full.map(|DiskFill { ballast, added }| {
                *laid = ballast;
                let given_back = match added {
                    0 => String::new(),
                    added => format!(" (refilled {added} freed bytes)"),
                };
                format!("the disk of {name} is full{given_back} (node status: {status})")
            }));
        }
        join(seen)
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for (node, disk, _) in &self.filled {
            let (name, disk) = (context.cluster.id(*node), disk.clone());
            let relieved = blocking(move || disk.relieve()).await;
            seen.push(relieved.map(|()| format!("the disk of {name} accepts writes again")));
        }
        self.undo_failed = seen.iter().any(Result::is_err);
        seen.push(revive_all(context, &self.nodes).await);
        join(seen)
    }
}

//! The disk state of a stopped node. The sidecar directory is compared byte for byte, and the log, registry and
//! values are compared as rows.

use keyquake_audit::Contents;
use keyquake_cluster::NodeSpec;
use keyquake_operator::DiskState;

use crate::SystemName;
use crate::elastickv::disk::{NodeFiles, RaftFiles};

pub(super) fn of(system: SystemName, node: &NodeSpec) -> Result<Box<dyn DiskState>, String> {
    // `block_in_place` lets clients and faults on other nodes continue while this thread reads the disk.
    tokio::task::block_in_place(|| {
        let sidecar = NodeFiles::of(node).fingerprint()?;
        Ok(Box::new(StoreDiskState {
            rest: StoreFiles::of(system, node)?,
            node: node.clone(),
            sidecar,
        }) as Box<dyn DiskState>)
    })
}

struct StoreDiskState {
    node: NodeSpec,
    sidecar: String,
    rest: StoreFiles,
}

/// The state of all of a node's files except the sidecar.
enum StoreFiles {
    Contents(Contents),
    /// The raw bytes of the log and snapshots. The store's SSTables are not read.
    Files(RaftFiles),
}

impl StoreFiles {
    fn of(system: SystemName, node: &NodeSpec) -> Result<Self, String> {
        match system {
            SystemName::Reference => contents(node).map(StoreFiles::Contents),
            _ => RaftFiles::of(&node.data_dir).map(StoreFiles::Files),
        }
    }

    fn changed(&self, node: &NodeSpec) -> Result<Option<String>, String> {
        match self {
            StoreFiles::Contents(before) => Ok(contents(node)?.changed_since(before)),
            StoreFiles::Files(before) => before.changed(),
        }
    }
}

fn contents(node: &NodeSpec) -> Result<Contents, String> {
    Contents::of(&node.data_dir).map_err(|error| error.to_string())
}

impl DiskState for StoreDiskState {
    fn changed(&self) -> Result<Option<String>, String> {
        tokio::task::block_in_place(|| {
            let after = NodeFiles::of(&self.node).fingerprint()?;
            let sidecar = (after != self.sidecar).then(|| format!("now {after}"));
            let rest = self.rest.changed(&self.node)?;
            let all: Vec<_> = sidecar.into_iter().chain(rest).collect();
            Ok((!all.is_empty()).then(|| all.join("; ")))
        })
    }

    fn describe(&self) -> String {
        let rest = match &self.rest {
            StoreFiles::Contents(contents) => contents.to_string(),
            StoreFiles::Files(files) => format!("{files}; the store's tables are not compared"),
        };
        format!("{}; {rest}", self.sidecar)
    }
}

//! `disk-steps.json`: a log of the nodes' file operations. It is written only if the plan has a fault that is triggered
//! by a file operation.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The version of the file that this code writes, and the newest that it can read.
pub const DISK_STEPS_FORMAT: u32 = 1;

/// The file operations of all nodes. Recording starts when the plan first waits for a file operation to trigger a
/// fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSteps {
    /// The version of the file format. See [`DISK_STEPS_FORMAT`].
    pub format: u32,
    /// The operations, grouped by node and in order.
    pub steps: Vec<RecordedStep>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedStep {
    pub node: String,
    /// The time of the operation, on the history's clock.
    pub time_ns: u64,
    /// The kind of operation: `created`, `renamed`, `removed`, `synced` or `folder-synced`.
    pub event: String,
    /// The path of the file, relative to the root of the node's disk.
    pub file: PathBuf,
}

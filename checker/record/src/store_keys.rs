//! The evidence about the keys of a store whose encryption a store file describes.

use serde::{Deserialize, Serialize};

/// The part of `evidence.json` that takes the place of the sidecars for a store with its own encryption format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreKeys {
    /// The name and text of each key that keyquake gave to the store or received from it.
    pub secrets: Vec<(String, String)>,
    /// Why `secrets` is incomplete, if it is.
    pub secrets_error: Option<String>,
    /// The results of the `active-key` query, oldest first, or `None` if the store file has no such query.
    pub versions: Option<Vec<ReportedVersion>>,
    /// The most recent error of that query.
    pub version_error: Option<String>,
    /// The results of the `envelopes` command, oldest first, or `None` if the store file has no such command.
    pub listings: Option<Vec<StoredListing>>,
}

/// A period in which one process of a node reported the same key version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedVersion {
    pub node: String,
    pub pid: u32,
    pub version: u32,
    /// When the first and the last response arrived.
    pub from_ns: u64,
    pub until_ns: u64,
    /// The part of the period in which no fault or step was active.
    pub fault_free_ns: u64,
    /// Whether the node still reported this version at the end of the run.
    pub is_final: bool,
}

/// The result of the `envelopes` command for one copy of a node's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredListing {
    pub node: String,
    /// The position of the copy's collection, or `None` for the final disk.
    pub collection: Option<usize>,
    /// The directory that the command read.
    pub dir: String,
    /// The file with the lines that no earlier listing of this node had.
    pub file: String,
    /// The number of lines that the command printed.
    pub lines: u64,
    /// Why the command failed, in which case `file` does not exist.
    pub error: Option<String>,
}

//! The input of an audit: a cluster's disks, its KEK, and the values that a run wrote.

use std::io;
use std::path::PathBuf;

use keyquake_formats::keys::KeyError;
use thiserror::Error;

use crate::canaries::Canaries;
use crate::evidence::{NodeCopy, RunEvidence};

/// The paths of one node's files.
#[derive(Clone, Debug)]
pub struct NodePaths {
    /// The node's Raft ID.
    pub name: String,
    /// The data directory, which holds the tables, the log and the snapshots.
    pub data_dir: PathBuf,
    /// The sidecar, which need not exist. It is `None` if the node was started without a sidecar path.
    pub sidecar: Option<PathBuf>,
    /// The process logs, which are scanned for keys.
    pub logs: Vec<PathBuf>,
}

impl NodePaths {
    /// Returns the paths within a copy that was made during the run.
    pub(crate) fn of_copy(evidence: &RunEvidence, copy: &NodeCopy) -> NodePaths {
        let dir = evidence.dir.join(&copy.folder);
        NodePaths {
            name: copy.raft_id.clone(),
            data_dir: dir.join("data").join(&copy.raft_id),
            sidecar: Some(dir.join("keys/sidecar.json")),
            logs: Vec::new(),
        }
    }
}

/// The log indexes that the store reported for cutovers performed before the workloads started.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReportedCutovers {
    /// The log index at which storage encryption was enabled.
    pub storage: Option<u64>,
    /// The log index at which Raft log encryption was enabled.
    pub raft: Option<u64>,
}

/// A cluster to audit.
///
/// Its nodes must be stopped or frozen, because files that change while they are copied may be inconsistent.
pub struct Subject {
    /// The file with the key-encryption key. Without it, no envelope can be decrypted.
    pub kek: Option<PathBuf>,
    /// The record of the keys that a KMS has wrapped, if the cluster used one.
    pub kms_record: Option<PathBuf>,
    pub nodes: Vec<NodePaths>,
    /// The Raft IDs of members that wrote data but are no longer among `nodes`.
    pub former_members: Vec<String>,
    /// The cutover indexes that the store reported, where known.
    pub reported_cutovers: ReportedCutovers,
    /// The values that were written, or `None` if they are unknown.
    pub canaries: Option<Canaries>,
    /// Whether the store encrypts all of its files in a format that the audit does not know. In that case nothing is
    /// decrypted, and the keys and ciphertexts are known only from the evidence.
    pub encrypts_itself: bool,
    /// The evidence of the run, or `None` if the disks do not belong to a run.
    pub evidence: Option<RunEvidence>,
}

/// An error that prevents an audit from running.
#[derive(Debug, Error)]
pub enum AuditError {
    #[error("no nodes to audit; specify at least one data directory")]
    NoNodes,
    #[error("failed to read the data directory of {node} ({path}): {source}")]
    DataDir {
        node: String,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Kek(#[from] KeyError),
}

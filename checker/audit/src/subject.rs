//! The subject of an audit: the disks of a cluster, its KEK, and the values that a run wrote.

use std::io;
use std::path::PathBuf;

use keyquake_formats::keys::KeyError;
use thiserror::Error;

use crate::canaries::Canaries;
use crate::evidence::{NodeCopy, RunEvidence};

/// Where one node's files are.
#[derive(Clone, Debug)]
pub struct NodePaths {
    /// Its Raft id.
    pub name: String,
    /// Its data directory: the folder that holds its tables, log and snapshots.
    pub data_dir: PathBuf,
    /// Its sidecar, which need not be there; `None` if it was started without.
    pub sidecar: Option<PathBuf>,
    /// What it printed, to be scanned for keys.
    pub logs: Vec<PathBuf>,
}

impl NodePaths {
    /// Where the files of a copy are that was made during the run.
    pub(crate) fn of_copy(evidence: &RunEvidence, copy: &NodeCopy) -> NodePaths {
        let folder = evidence.folder.join(&copy.folder);
        NodePaths {
            name: copy.raft_id.clone(),
            data_dir: folder.join("data").join(&copy.raft_id),
            sidecar: Some(folder.join("keys/sidecar.json")),
            logs: Vec::new(),
        }
    }
}

/// The log indexes that the store answered for cutovers before the workloads.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answered {
    /// Phase 1's.
    pub storage: Option<u64>,
    /// Phase 2's.
    pub raft: Option<u64>,
}

/// A cluster to audit. Its nodes must be stopped or frozen: an engine's files that change
/// while they are copied may not fit together.
pub struct Subject {
    /// The key-encryption key's file. Without it no envelope is opened.
    pub kek: Option<PathBuf>,
    pub nodes: Vec<NodePaths>,
    /// Raft ids of members that wrote and are not among `nodes` any more.
    pub former_members: Vec<String>,
    /// The log indexes that the store answered for its cutovers, where they are known.
    pub answered: Answered,
    /// The values that were written; `None` if they are not known.
    pub canaries: Option<Canaries>,
    /// Whether the store encrypts all its files by itself, in a format that is not known here. Then there is nothing to
    /// open: no value may stand in the clear anywhere, and that is all that the disks show.
    pub encrypts_itself: bool,
    /// The evidence of the run; `None` for disks without a run.
    pub evidence: Option<RunEvidence>,
}

/// Why an audit could not be made at all.
#[derive(Debug, Error)]
pub enum AuditError {
    #[error("no node was named; give at least one data directory")]
    NoNodes,
    #[error("the data directory of {node}, {path}, can't be read: {source}")]
    DataDir {
        node: String,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Kek(#[from] KeyError),
}

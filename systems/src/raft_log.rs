//! Describes how a store's Raft log, compactions and snapshots appear in its files and output.

use serde::{Deserialize, Serialize};

/// The `[raft-log]` section of a store file. A file pattern matches the end of a path, and a message matches any part
/// of a line of output. In both, `*` matches any characters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct RaftLog {
    /// The files that hold the log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The files that exist only once a node has compacted its log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_file: Option<String>,
    /// The exception to `snapshot_file`, if a new cluster starts from a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_snapshot_file: Option<String>,
    /// The file that a node creates while it receives a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incoming_snapshot_file: Option<String>,
    /// The messages with which a node reports that it has compacted its log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compacted: Vec<String>,
    /// The messages with which a node reports that it has installed a peer's snapshot.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub installed: Vec<String>,
    /// The messages with which a leader reports that a lagging node has received its snapshot.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<String>,
    /// The texts in an `installed` message that precede the node's old commit index and the snapshot's index.
    #[serde(skip)]
    pub index_labels: Option<[&'static str; 2]>,
}

impl RaftLog {
    pub fn shows_compactions(&self) -> bool {
        self.snapshot_file.is_some() || !self.compacted.is_empty()
    }

    pub fn shows_installs(&self) -> bool {
        !self.installed.is_empty() || !self.sent.is_empty()
    }

    /// Returns whether a pattern would match every file or line.
    pub(crate) fn has_blank_pattern(&self) -> bool {
        let files = [
            &self.file,
            &self.snapshot_file,
            &self.initial_snapshot_file,
            &self.incoming_snapshot_file,
        ]
        .into_iter()
        .flatten();
        let mut patterns = files
            .chain(&self.compacted)
            .chain(&self.installed)
            .chain(&self.sent);
        patterns.any(|pattern| pattern.trim_matches(['*', ' ']).is_empty())
    }

    /// Describes elastickv and the reference store, whose Raft libraries log the same message.
    pub(crate) fn of_elastickv(file: &str) -> RaftLog {
        RaftLog {
            file: Some(file.to_owned()),
            snapshot_file: Some("fsm-snap/*.fsm".to_owned()),
            initial_snapshot_file: Some("0000000000000001.fsm".to_owned()),
            incoming_snapshot_file: Some("fsm-snap/*".to_owned()),
            compacted: Vec::new(),
            installed: vec!["starts to restore snapshot".to_owned()],
            sent: Vec::new(),
            index_labels: Some(["[committed=", "[index: "]),
        }
    }
}

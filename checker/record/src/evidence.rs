//! The format of `evidence/evidence.json`, which lists what was collected during a run, and when.
//!
//! Times are nanoseconds on the history's clock. Paths are relative to the run directory.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::cpu_load::CpuLoad;
use crate::probes::ProbeLog;
use crate::skips::Skips;
use crate::store_keys::StoreKeys;

/// The path of the index, relative to the run directory.
pub const EVIDENCE_FILE: &str = "evidence/evidence.json";

/// The directory of the files that the nodes removed, as `NODE/NUMBER/PATH`.
pub const REMOVED_FILES: &str = "evidence/removed";

/// The version of `evidence.json` that this code writes, and the newest it reads.
pub const EVIDENCE_FORMAT: u32 = 1;

/// The index of a run's evidence. Fields are serialized in declaration order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvidenceIndex {
    /// Version of this file; see [`EVIDENCE_FORMAT`].
    pub format: u32,
    /// Copies of the nodes' files, oldest first.
    pub collections: Vec<Collection>,
    /// Every observed version of every sidecar, oldest first.
    pub sidecars: Vec<SidecarCopy>,
    /// Every process of every node, in order of first observation.
    pub loads: Vec<NodeProcess>,
    /// The total size of the copies in bytes.
    pub bytes: u64,
    /// Evidence that could not be collected, and why.
    pub lost: Vec<String>,
    /// Whether the run finished. It is `false` while the run is in progress, or if it was interrupted.
    pub complete: bool,
    /// How far the replicas caught up after the last write, if recorded.
    #[serde(default)]
    pub settled: Option<CatchUp>,
    /// The catch-up results for the second and later Raft groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_groups: Vec<CatchUp>,
    /// The periods in which the Raft groups had different leaders, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders_apart: Vec<TimeApart>,
    /// The leader changes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders: Vec<LeaderChange>,
    /// The CPU load of the host, if recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<CpuLoad>,
    /// The results of the availability probe, if the run had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probes: Option<ProbeLog>,
    /// The keys and ciphertexts of a store with its own encryption format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_keys: Option<StoreKeys>,
    /// The processes that ran during the workloads, oldest first. Unlike `loads`, they are recorded for every run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub starts: Vec<NodeStart>,
    /// How many files are missing from [`REMOVED_FILES`]. `None` if the run did not keep such files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed_files: Option<Skips>,
}

/// A start of a node, and its result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStart {
    pub node: u16,
    pub pid: u32,
    /// The release, with its `@BUILD` suffix. `None` if the process exited before it was looked up.
    pub release: Option<String>,
    /// When the process was first observed.
    pub from_ns: u64,
    /// When the exit was observed, or `None` if the process ran until the end of the run.
    pub until_ns: Option<u64>,
    /// Whether the process passed the store's readiness check.
    pub was_ready: bool,
    /// Whether the process exited with a status that neither a shutdown nor a kill explains.
    pub has_failed: bool,
}

/// A change of leader, as reported by the nodes themselves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    /// When the new leader was first observed.
    pub time_ns: u64,
    pub node: String,
}

/// A period in which the Raft groups had different leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeApart {
    pub from_ns: u64,
    pub until_ns: u64,
}

impl EvidenceIndex {
    /// Reads the index from a run directory, or returns `None` if there is none.
    pub(crate) fn read(run: &Path) -> io::Result<Option<EvidenceIndex>> {
        let index: EvidenceIndex = match fs::read(run.join(EVIDENCE_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => serde_json::from_slice(&bytes?)?,
        };
        if index.format > EVIDENCE_FORMAT {
            let format = index.format;
            return Err(io::Error::other(format!(
                "format {format} requires a newer version of keyquake"
            )));
        }
        Ok(Some(index))
    }

    /// Returns the copies of the nodes' files, oldest first.
    pub fn copies(&self) -> impl Iterator<Item = &NodeCopy> {
        self.collections.iter().flat_map(|one| &one.nodes)
    }

    /// Returns how far the replicas of a Raft group caught up after the last write.
    pub fn catch_up(&self, group: u64) -> Option<&CatchUp> {
        let mut groups = self.settled.iter().chain(&self.further_groups);
        groups.nth(usize::try_from(group.checked_sub(1)?).ok()?)
    }

    pub fn node_names(&mut self) -> impl Iterator<Item = &mut String> {
        let of_collections = self.collections.iter_mut().flat_map(|one| {
            let copies = one.nodes.iter_mut().map(|copy| &mut copy.node);
            copies.chain(one.answers.iter_mut().map(|response| &mut response.node))
        });
        let of_replicas = self
            .settled
            .iter_mut()
            .chain(&mut self.further_groups)
            .flat_map(|one| &mut one.nodes);
        of_collections
            .chain(self.sidecars.iter_mut().map(|state| &mut state.node))
            .chain(self.loads.iter_mut().map(|load| &mut load.node))
            .chain(of_replicas.map(|replica| &mut replica.node))
    }
}

/// The progress of the replicas after the last write, measured after giving them time to catch up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatchUp {
    /// The highest index that any replica had applied at the last write. All replicas must reach it.
    pub index: u64,
    /// How long keyquake waited for the replicas.
    pub waited_ns: u64,
    /// When the wait ended, if recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ns: Option<u64>,
    pub nodes: Vec<ReplicaProgress>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    pub node: String,
    /// The replica's last applied index, or `None` if it never responded.
    pub applied: Option<u64>,
    /// Whether the applied index was still advancing when the wait ended.
    pub moved: bool,
    /// The reason why the replica is not required to catch up, or `None` if it is required to.
    pub excused: Option<String>,
    /// Whether the member responded to reads sent directly to it, or `None` if no read was sent to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<MemberService>,
}

/// Whether a member responded to reads sent directly to it after all faults had healed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberService {
    pub ended: Option<String>,
    /// Maps each protocol to the reason why no read succeeded before the deadline, or to `None` if a read succeeded.
    pub protocols: BTreeMap<String, Option<String>>,
    /// The relevant line from the member's log, if the member failed to serve requests.
    #[serde(rename = "said")]
    pub log_line: Option<String>,
}

/// Disk copies and node responses that were collected together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collection {
    /// The collection's directory, such as `evidence/007-after-fault-3`.
    pub folder: String,
    /// What triggered the collection, such as `after fault 3 (kill)`, `n2 went down` or `finding`.
    pub why: String,
    pub time_ns: u64,
    /// The number of client operations that had completed at the time of the collection.
    pub operations: u64,
    /// The nodes whose files were copied.
    pub nodes: Vec<NodeCopy>,
    pub answers: Vec<NodeResponse>,
    /// The rotated key version on which all running nodes had settled, if every node's files were then copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_version: Option<u32>,
}

/// The files of one node in a collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopy {
    pub node: String,
    /// The directory of the copy, which contains `data/<raft id>`, `keys` and `deleted`.
    pub folder: String,
    /// The node's Raft ID, which is also the name of its data directory.
    pub raft_id: String,
    pub time_ns: u64,
    /// Why the files could not change during the copy. The node was `stopped` for the copy, `paused` by a fault, or
    /// `down`.
    #[serde(rename = "stood")]
    pub state: String,
    /// How long the node was stopped for the copy.
    pub stopped_ns: u64,
    /// The PID of the node's most recent process, which wrote these files, or `None` if it never ran.
    pub pid: Option<u32>,
}

impl NodeCopy {
    /// Returns whether the node's process had exited.
    pub fn is_down(&self) -> bool {
        self.state == "down"
    }
}

/// A node's response to an admin request, stored in a file as the raw protobuf message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeResponse {
    pub node: String,
    /// The name of the RPC, such as `GetSidecarState` or `GetCapability`.
    #[serde(rename = "question")]
    pub rpc: String,
    pub time_ns: u64,
    pub file: String,
}

/// One version of a node's sidecar file, as observed during the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SidecarCopy {
    pub node: String,
    /// When this version was first observed.
    pub time_ns: u64,
    /// When the previous version was last observed, or 0 for the first version.
    pub not_yet_ns: u64,
    /// The path of the copy, or `None` if there was no sidecar.
    pub file: Option<String>,
    /// The PID of the node's process when this version was observed, if it was running.
    pub pid: Option<u32>,
    /// The IDs of the active storage and raft keys, or 0 for none. Used for charts.
    pub active: (u32, u32),
    /// Whether values are encrypted.
    pub storage_on: bool,
    pub raft_cutover: u64,
    /// The node's epoch under the active storage key.
    pub epoch: u16,
    /// The permission bits of the sidecar. Copies and archives of a run don't preserve them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
}

/// One process of a node, from start to exit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProcess {
    pub node: String,
    pub pid: u32,
    pub release: String,
    /// A description of the encryption flags, such as `encryption on, kek own`. Empty if there are none.
    pub flags: String,
    /// Whether the process has the encryption flag, a KEK and a sidecar path.
    pub capable: bool,
    /// Whether the process was configured to rotate keys on startup.
    pub rotates_on_startup: bool,
    /// When the process was first observed, which is no earlier than its start.
    pub begun_ns: u64,
    /// When the exit was observed, or `None` if the process ran until the end of the run.
    pub ended_ns: Option<u64>,
    /// The exit status, for display.
    pub ending: Option<String>,
    /// The exit code, if the process exited by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The line from the store's log that explains a nonzero exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_line: Option<String>,
}

impl NodeProcess {
    /// Returns whether the release rejects all key changes regardless of its flags, as 6a and earlier releases do.
    pub fn is_of_inert_release(&self) -> bool {
        ["5d", "6a"].contains(&self.release.as_str())
    }

    /// Returns whether the release has startup guards, which were introduced in 6c.
    pub fn has_guards(&self) -> bool {
        !["5d", "6a", "6b"].contains(&self.release.as_str())
    }

    /// Returns whether the process can propose a key change. This requires a release after 6a, the encryption flag, a
    /// KEK and a sidecar path.
    pub fn can_change_keys(&self) -> bool {
        self.capable && !self.is_of_inert_release()
    }
}

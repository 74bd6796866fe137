//! `evidence/evidence.json`: what was collected during a run, and when.
//!
//! Times are nanoseconds on the history's clock. Paths are from the run's folder.

use std::collections::BTreeMap;

use keyquake_record::TimeApart;
use serde::{Deserialize, Serialize};

use super::machine::MachineLoad;

/// The version of `evidence.json` that this code writes, and the newest it reads.
pub const EVIDENCE_FORMAT: u32 = 1;

/// The evidence of a run. Field order is the file's order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvidenceIndex {
    /// Version of this file; see [`EVIDENCE_FORMAT`].
    pub format: u32,
    /// Copies of the nodes' files, oldest first.
    pub collections: Vec<Collection>,
    /// Every state of every sidecar that was seen, oldest first.
    pub sidecars: Vec<SidecarCopy>,
    /// Every process of every node, in the order in which they were first seen.
    pub loads: Vec<ProcessLoad>,
    /// Bytes that the copies take.
    pub bytes: u64,
    /// Evidence that could not be collected, and why.
    pub lost: Vec<String>,
    /// Whether the run came to its end; `false` while it goes on, or if it was cut off.
    pub complete: bool,
    /// How far the replicas came after the last write; `None` if that was not recorded.
    #[serde(default)]
    pub settled: Option<CatchUp>,
    /// The same for the Raft groups from the second on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_groups: Vec<CatchUp>,
    /// When different nodes led the Raft groups, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders_apart: Vec<TimeApart>,
    /// Which node led, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leaders: Vec<LeaderChange>,
    /// How busy the machine was; `None` if that was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<MachineLoad>,
    /// The results of the availability probe, if the run had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probes: Option<keyquake_record::ProbeLog>,
}

/// A node that led when another had led before, by the nodes' own answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderChange {
    /// When that was first seen.
    pub time_ns: u64,
    pub node: String,
}

impl EvidenceIndex {
    /// How far the replicas of a Raft group came after the last write.
    pub(crate) fn catch_up(&self, group: u64) -> Option<&CatchUp> {
        let mut groups = self.settled.iter().chain(&self.further_groups);
        groups.nth(usize::try_from(group.checked_sub(1)?).ok()?)
    }

    pub fn node_names(&mut self) -> impl Iterator<Item = &mut String> {
        let of_collections = self.collections.iter_mut().flat_map(|one| {
            let copies = one.nodes.iter_mut().map(|copy| &mut copy.node);
            copies.chain(one.answers.iter_mut().map(|answer| &mut answer.node))
        });
        let of_replicas = self.settled.iter_mut().chain(&mut self.further_groups);
        let of_replicas = of_replicas.flat_map(|one| &mut one.nodes);
        of_collections
            .chain(self.sidecars.iter_mut().map(|state| &mut state.node))
            .chain(self.loads.iter_mut().map(|load| &mut load.node))
            .chain(of_replicas.map(|replica| &mut replica.node))
    }
}

/// The replicas after the last write, once they had had time to catch up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatchUp {
    /// The highest index that one of them had applied at the last write: all have to reach it.
    pub index: u64,
    /// How long the suite waited for them.
    pub waited_ns: u64,
    /// When the wait was over; `None` if that was not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ns: Option<u64>,
    pub nodes: Vec<ReplicaProgress>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    pub node: String,
    /// The last index that it had applied; `None` if it never answered.
    pub applied: Option<u64>,
    /// Whether it advanced during the wait.
    pub moved: bool,
    /// The reason why it need not have caught up, if there is one.
    pub excused: Option<String>,
    /// How the member served its own clients; `None` if the suite sent it no read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<MemberService>,
}

/// The service of a member for its own clients, once all faults had healed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberService {
    pub ended: Option<String>,
    /// By protocol: why a read was not answered until the time was up; `None` for one that was.
    pub protocols: BTreeMap<String, Option<String>>,
    /// What its log says of it, if it did not serve.
    pub said: Option<String>,
}

/// Copies and answers that were collected together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Collection {
    /// Its folder (`evidence/007-after-fault-3`).
    pub folder: String,
    /// Why it was made: `after fault 3 (kill)`, `n2 went down`, `finding`.
    pub why: String,
    pub time_ns: u64,
    /// Operations that the history had completed by then.
    pub operations: u64,
    /// The nodes with copied files.
    pub nodes: Vec<NodeCopy>,
    pub answers: Vec<NodeAnswer>,
}

/// The files of one node in a collection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopy {
    pub node: String,
    /// The folder of the copy: `data/<raft id>`, `keys`, `deleted` below it.
    pub folder: String,
    /// The name of the node's data directory, which is its id in the Raft group.
    pub raft_id: String,
    pub time_ns: u64,
    /// Why the files did not change meanwhile: the node was `stopped` for the copy, `paused` by a
    /// fault, or `down`.
    pub stood: String,
    /// How long it was stopped for the copy.
    pub stopped_ns: u64,
    /// The process that wrote these files: the last that ran; `None` if none ever did.
    pub pid: Option<u32>,
}

impl NodeCopy {
    /// Whether the node's process had ended.
    pub fn is_down(&self) -> bool {
        self.stood == "down"
    }
}

/// A node's answer to a question: the protobuf message as it came, in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAnswer {
    pub node: String,
    /// The question: `GetSidecarState`, `GetCapability`.
    pub question: String,
    pub time_ns: u64,
    pub file: String,
}

/// A state of a node's sidecar.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SidecarCopy {
    pub node: String,
    /// When this state was first seen.
    pub time_ns: u64,
    /// When the state before it was last seen; 0 for the first.
    pub not_yet_ns: u64,
    /// The copy; `None` when there was no sidecar.
    pub file: Option<String>,
    /// The process that ran then, if one did.
    pub pid: Option<u32>,
    /// The active keys, for pictures: storage, raft; 0 for none.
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

/// One process of a node, from its start to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessLoad {
    pub node: String,
    pub pid: u32,
    pub release: String,
    /// Its encryption flags, in words (`encryption on, kek own`); empty for none.
    pub flags: String,
    /// Whether it has flag, KEK and sidecar path.
    pub capable: bool,
    /// Whether it was asked to rotate at its start.
    pub rotates_on_startup: bool,
    /// When it was first seen: not before it began.
    pub begun_ns: u64,
    /// When it was seen to have ended; `None` for one that ran to the end of the run.
    pub ended_ns: Option<u64>,
    pub ending: Option<String>,
}

impl ProcessLoad {
    /// Whether its release refuses every change of keys, whatever its flags: 6a, and those before it.
    pub fn is_of_inert_release(&self) -> bool {
        ["5d", "6a"].contains(&self.release.as_str())
    }

    /// Whether its release refuses unsafe starts: those before 6c do not.
    pub fn has_guards(&self) -> bool {
        !["5d", "6a", "6b"].contains(&self.release.as_str())
    }

    /// Whether it can propose a change of keys: for that it also needs flag, KEK and sidecar.
    pub fn can_change_keys(&self) -> bool {
        self.capable && !self.is_of_inert_release()
    }
}

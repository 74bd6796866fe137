//! The evidence of a run. It combines what was collected while the cluster ran with the key changes and tampering
//! recorded in the plan and history.
//!
//! All times are nanoseconds on the history's clock.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub use keyquake_record::{
    CatchUp, Collection, CpuLoad, EVIDENCE_FORMAT, EvidenceIndex, LeaderChange, MemberService,
    NodeCopy, NodeProcess, NodeResponse, ReplicaProgress, SidecarCopy,
};

use crate::disk::DEFAULT_GROUP;

#[derive(Clone, Debug, Default)]
pub struct RunEvidence {
    /// The run directory. Paths in the index are relative to it.
    pub dir: PathBuf,
    /// The collected evidence. Nodes are identified by their Raft IDs.
    pub index: EvidenceIndex,
    /// A message for each file of the run directory that was lost or modified after the run.
    pub damaged_files: Vec<String>,
    /// The admin requests that change keys, and their outcomes.
    pub calls: Vec<KeyCall>,
    /// Maps each node to the time at which the plan first tampered with its files. The store cannot be blamed for
    /// anything in that node's later evidence.
    pub tampered: BTreeMap<String, u64>,
    /// The nodes in `tampered` whose files the plan corrupted. Their final disks are scanned, but not parsed.
    pub damaged: BTreeSet<String>,
    /// Maps each node to its power losses. Each interval starts before the kill and ends once the unsynced writes
    /// were discarded.
    pub power_losses: BTreeMap<String, Vec<(u64, u64)>>,
    /// For each KEK rotation, a time by which the KMS had created the new version.
    pub kek_rotations: Vec<u64>,
    /// The `rotate-key` steps that changed the key version.
    pub rotations: Vec<ConfirmedRotation>,
    /// When the first fault that corrupts data started.
    pub corrupted_ns: Option<u64>,
    /// When each write to a register or list was acknowledged. Needed only if the evidence has envelope listings.
    pub acknowledged_ns: Vec<u64>,
    pub other_files: Vec<OtherFiles>,
}

/// A file or directory that a node wrote, apart from its final disk and the copies of that.
#[derive(Clone, Debug)]
pub struct OtherFiles {
    /// The node's Raft ID, or `None` if any node may have written the files.
    pub node: Option<String>,
    pub path: PathBuf,
    /// Whether keyquake passes keys to the node in these files.
    pub may_hold_keys: bool,
}

/// A rotation after which the leader reported a new key version.
#[derive(Clone, Debug)]
pub struct ConfirmedRotation {
    /// The step's first target.
    pub node: String,
    pub started_ns: u64,
    pub confirmed_ns: u64,
    pub version: u32,
}

/// The kind of an admin request, classified by the log entry that it creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallKind {
    Bootstrap,
    RotateStorage,
    RotateRaft,
    EnableStorage,
    EnableRaft,
    Rewrap,
    /// The rewrite job. It creates no entry, and it may run on some members even if the request is rejected.
    Rewrite,
    Retire {
        key_id: u32,
    },
}

#[derive(Clone, Debug)]
pub struct KeyCall {
    pub kind: CallKind,
    /// When the operator step that sent the request started, or 0 for a request made before the workloads started.
    pub started_ns: u64,
    /// When the response arrived, or 0 for a request made before the workloads started.
    pub time_ns: u64,
    pub accepted: bool,
    /// Whether the request must have changed the keys if it was accepted. A repeated or redundant request may be
    /// accepted without effect.
    pub must_change: bool,
    /// The maximum number of log entries that the request may have created, whether or not it was accepted.
    pub entries_max: u32,
    /// The log index in the response.
    pub index: Option<u64>,
}

impl RunEvidence {
    /// Returns whether the plan had tampered with a node's files by `time_ns`.
    pub(crate) fn is_tampered(&self, node: &str, time_ns: u64) -> bool {
        let since = self.tampered.get(node);
        since.is_some_and(|since| time_ns >= *since)
    }

    /// Returns whether a request to retire this key was accepted or indeterminate.
    pub(crate) fn may_have_retired(&self, key_id: u32) -> bool {
        self.calls
            .iter()
            .any(|call| call.kind == CallKind::Retire { key_id } && call.entries_max > 0)
    }

    /// Returns whether a node is a member at the end of the run, and the plan never tampered with its files.
    pub(crate) fn is_intact_member(&self, node: &str) -> bool {
        let is_listed = |catch_up: &CatchUp| catch_up.nodes.iter().any(|one| one.node == node);
        !self.is_tampered(node, u64::MAX) && self.index.settled.as_ref().is_none_or(is_listed)
    }

    /// Returns the copies of node files that the plan had not tampered with, oldest first.
    pub(crate) fn copies(&self) -> impl Iterator<Item = &NodeCopy> {
        let all = self.index.copies();
        all.filter(|copy| !self.is_tampered(&copy.raft_id, copy.time_ns))
    }

    /// Returns the directory of files that the process had deleted but still held open, if the copy has any.
    pub(crate) fn deleted_files(&self, copy: &NodeCopy) -> Option<PathBuf> {
        let dir = self.dir.join(&copy.folder).join("deleted");
        dir.is_dir().then_some(dir)
    }

    /// Returns an explanation if the host was starved of CPU for more than half of the final wait for the replicas.
    pub(crate) fn starved_at_the_end(&self) -> Option<String> {
        let (host, settled) = (self.index.machine.as_ref()?, self.index.settled.as_ref()?);
        let until_ns = settled.until_ns?;
        let from_ns = until_ns.saturating_sub(settled.waited_ns);
        let starved_ns = host.starved_ns(from_ns, until_ns);
        (2 * starved_ns > settled.waited_ns).then(|| {
            format!(
                "the host was overloaded, so the store may not be at fault (its processes were starved of CPU for \
                 {} s of the {} s allowed for catching up)",
                starved_ns / 1_000_000_000,
                settled.waited_ns / 1_000_000_000,
            )
        })
    }

    /// Returns the index that a node is known to have applied in a Raft group by the end of the run.
    pub(crate) fn caught_up(&self, node: &str, group: u64) -> Option<u64> {
        let catch_up = self.index.catch_up(group)?;
        let replica = catch_up.nodes.iter().find(|one| one.node == node)?;
        let has_caught_up = replica.applied >= Some(catch_up.index);
        has_caught_up.then_some(catch_up.index)
    }

    /// Returns whether a node has applied every committed entry.
    ///
    /// [`Self::caught_up`] alone does not prove this. It is based on the highest index among the nodes that responded,
    /// and nodes that were further ahead may have halted.
    pub(crate) fn has_applied_all(&self, node: &str) -> bool {
        let Some(catch_up) = self.index.catch_up(DEFAULT_GROUP) else {
            return false;
        };
        let responded = catch_up
            .nodes
            .iter()
            .filter(|one| one.applied.is_some())
            .count();
        let is_excused = catch_up
            .nodes
            .iter()
            .any(|one| one.node == node && one.excused.is_some());
        (responded > 1 || catch_up.nodes.len() == 1)
            && !is_excused
            && self.caught_up(node, DEFAULT_GROUP).is_some()
    }

    /// Returns whether a node restarted on tampered files and then caught up with the others. If its release has
    /// startup guards, the node must have every key again, because it would otherwise have refused to start.
    pub(crate) fn has_recovered(&self, node: &str) -> bool {
        let Some(since) = self.tampered.get(node) else {
            return false;
        };
        let loads = self.index.loads.iter().filter(|load| load.node == node);
        let later: Vec<_> = loads.filter(|load| load.begun_ns >= *since).collect();
        let runs = later.last().is_some_and(|last| last.ended_ns.is_none());
        runs && later.iter().all(|load| load.has_guards()) && self.has_applied_all(node)
    }

    /// If a node's final state is allowed to differ from that of the other nodes, returns the reason.
    pub(crate) fn excused(&self, node: &str) -> Option<String> {
        if self.is_tampered(node, u64::MAX) {
            return Some("the plan tampered with its files".to_owned());
        }
        let catch_up = self.index.settled.as_ref()?;
        match catch_up.nodes.iter().find(|one| one.node == node) {
            Some(replica) => replica.excused.clone(),
            None => Some("it was no longer a member".to_owned()),
        }
    }
}

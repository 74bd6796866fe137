//! The evidence of a run: what was collected while the cluster ran, and what plan and history say of
//! changes of keys and of tampering. All times are nanoseconds on the history's clock.

mod index;
mod machine;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use index::{
    CatchUp, Collection, EVIDENCE_FORMAT, EvidenceIndex, LeaderChange, MemberService, NodeAnswer,
    NodeCopy, ProcessLoad, ReplicaProgress, SidecarCopy,
};
pub use machine::MachineLoad;

use crate::disk::DEFAULT_GROUP;

#[derive(Clone, Debug, Default)]
pub struct RunEvidence {
    /// The run's folder, which the paths in the index are from.
    pub folder: PathBuf,
    /// The collected evidence. Nodes go by their ids in the Raft group.
    pub index: EvidenceIndex,
    /// Calls that change keys, and their outcomes.
    pub calls: Vec<KeyCall>,
    /// By node: since when the plan had tampered with its files. What is collected of the node from
    /// then on proves nothing about the store.
    pub tampered: BTreeMap<String, u64>,
    /// By node: each loss of power, from before the node was killed until its disk had forgotten.
    pub power_losses: BTreeMap<String, Vec<(u64, u64)>>,
}

/// The kind of entry that a call makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallKind {
    Bootstrap,
    RotateStorage,
    RotateRaft,
    EnableStorage,
    EnableRaft,
}

#[derive(Clone, Debug)]
pub struct KeyCall {
    pub kind: CallKind,
    /// When its answer was known; 0 for one before the workloads.
    pub time_ns: u64,
    pub accepted: bool,
    /// Whether it must have changed something if it was accepted. A request that is repeated, or asks
    /// for what is already so, may be accepted without effect.
    pub must_change: bool,
    /// Log entries that the call may have made, accepted or not.
    pub entries_max: u32,
    /// The log index that was answered.
    pub index: Option<u64>,
}

impl RunEvidence {
    /// Whether the plan had tampered with a node's files by then.
    pub(crate) fn is_tampered(&self, node: &str, time_ns: u64) -> bool {
        let since = self.tampered.get(node);
        since.is_some_and(|since| time_ns >= *since)
    }

    /// The copies of nodes' files that are the store's own doing, oldest first.
    pub(crate) fn copies(&self) -> impl Iterator<Item = &NodeCopy> {
        let all = self.index.collections.iter().flat_map(|one| &one.nodes);
        all.filter(|copy| !self.is_tampered(&copy.raft_id, copy.time_ns))
    }

    /// The files in a copy that the process had deleted and still held open, if there are any.
    pub(crate) fn deleted_files(&self, copy: &NodeCopy) -> Option<PathBuf> {
        let folder = self.folder.join(&copy.folder).join("deleted");
        folder.is_dir().then_some(folder)
    }

    /// Whether the machine had no time for the store in more than half of the time in which the suite waited for
    /// the replicas at the end: how long, in words.
    pub(crate) fn starved_at_the_end(&self) -> Option<String> {
        let (machine, settled) = (self.index.machine.as_ref()?, self.index.settled.as_ref()?);
        let until_ns = settled.until_ns?;
        let from_ns = until_ns.saturating_sub(settled.waited_ns);
        let starved_ns = machine.starved_ns(from_ns, until_ns);
        (2 * starved_ns > settled.waited_ns).then(|| {
            format!(
                "the machine was too busy to blame the store: for {} of these {} s its processes waited for a processor",
                starved_ns / 1_000_000_000,
                settled.waited_ns / 1_000_000_000,
            )
        })
    }

    /// The index that a node is known to have applied by the end, in a Raft group.
    pub(crate) fn caught_up(&self, node: &str, group: u64) -> Option<u64> {
        let catch_up = self.index.catch_up(group)?;
        let replica = catch_up.nodes.iter().find(|one| one.node == node)?;
        let has_caught_up = replica.applied >= Some(catch_up.index);
        has_caught_up.then_some(catch_up.index)
    }

    /// Whether a node has applied everything that was committed. [`Self::caught_up`] alone does not show that: its index
    /// is the highest among the nodes that responded, and those that were ahead may have halted.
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

    /// Whether a node has run on the files that the plan had changed, and has applied since what the others had. A release
    /// with startup guards has every key again then, or would have refused the files.
    pub(crate) fn has_recovered(&self, node: &str) -> bool {
        let Some(since) = self.tampered.get(node) else {
            return false;
        };
        let loads = self.index.loads.iter().filter(|load| load.node == node);
        let later: Vec<_> = loads.filter(|load| load.begun_ns >= *since).collect();
        let runs = later.last().is_some_and(|last| last.ended_ns.is_none());
        runs && later.iter().all(|load| load.has_guards()) && self.has_applied_all(node)
    }

    /// The reason why a node's state need not be that of the others at the end, if there is one.
    pub(crate) fn excused(&self, node: &str) -> Option<String> {
        if self.is_tampered(node, u64::MAX) {
            return Some("the plan had changed its files".to_owned());
        }
        let catch_up = self.index.settled.as_ref()?;
        match catch_up.nodes.iter().find(|one| one.node == node) {
            Some(replica) => replica.excused.clone(),
            None => Some("it was no member any more".to_owned()),
        }
    }
}

//! The interface of a store on which an operator's steps can be carried out.

use std::fmt;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{InFlight, Progress};
use keyquake_rollout::{MemberChange, Outcome, Setup, Tamper};

use crate::request::{CallRequest, Roll};

/// The answer to an operator's call or change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// As the model spells it: accepted, refused with its name, failed, indeterminate; or `halts`, when
    /// it was committed and halts every replica that applies it.
    pub outcome: Outcome,
    /// The log index in the answer, if it has one.
    pub index: Option<u64>,
    /// For a step with two requests, the index in the first response. `index` is then the greater one.
    pub first_index: Option<u64>,
    /// A sentence for the record.
    pub evidence: String,
}

impl Answer {
    /// The store has certainly done nothing.
    pub fn failed(evidence: String) -> Self {
        Self {
            outcome: Outcome::Failed,
            index: None,
            first_index: None,
            evidence,
        }
    }
}

/// The keys and phases that a node shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyState {
    /// The active storage key; 0 is none.
    pub storage_key: u32,
    /// The active raft key; 0 is none.
    pub raft_key: u32,
    /// Whether values are encrypted (phase 1).
    pub storage_cutover: bool,
    /// The index of the raft cutover (phase 2); 0 is none.
    pub raft_cutover: u64,
}

impl fmt::Display for KeyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (storage, raft) = (self.storage_key, self.raft_key);
        let phase = if self.storage_cutover { "on" } else { "off" };
        let cutover = self.raft_cutover;
        write!(
            f,
            "storage key {storage}, raft key {raft}, storage envelope {phase}, raft cutover {cutover}"
        )
    }
}

/// The files that a run's keys need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPaths {
    /// The key that wraps all others.
    pub kek: PathBuf,
    /// The sidecar of each node, by position; each lies in a folder of its own.
    pub of_nodes: Vec<PathBuf>,
}

/// Why a process ended by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExitReason {
    /// The error's name, if the process gave one (`ErrKEKMismatch`).
    pub name: Option<String>,
    /// Whether the process halted at an entry, rather than refused to start.
    pub halted: bool,
    /// The log index that it halted at, if it named one.
    pub index: Option<u64>,
    /// Whether `index` is that of a snapshot, with a state that the process can't take over.
    pub snapshot: bool,
    /// Whether the process crashed (a panic, a flag that it does not know) rather than gave a reason.
    pub crashed: bool,
    /// The line of the log with the reason.
    pub line: String,
}

/// The content of a node's disk at a time when the node was down. How a store's disk is read is not known here.
pub trait DiskState: Send + Sync {
    /// The difference to the disk as it is now; `Ok(None)` if there is none. Files that a storage engine rewrites when it
    /// is opened don't count. The error names what could not be read.
    fn changed(&self) -> Result<Option<String>, String>;

    /// The content in words, for the record.
    fn describe(&self) -> String;
}

/// Carries out an operator's steps on a store. A refusal of the store is an [`Outcome`], not an error; an error says why a
/// step could not even be tried.
#[async_trait]
pub trait Operator: Send + Sync {
    /// Makes a call on a node, or on the leader; then it may look for the leader again as long as
    /// it is certain that nothing was done. Calls that must be refused are sent as well. `flight`
    /// is told whenever the request leaves, and whenever its answer is there.
    async fn call(&self, request: &CallRequest, at: Option<u16>, flight: &InFlight) -> Answer;

    /// Waits a moment until the nodes show in their own key state what was accepted at this
    /// index; an error if not even a majority of `of` does.
    async fn applied(&self, index: u64, of: &[u16]) -> Result<String, String>;

    /// How far a node has applied its log; `Err` if it gives no answer soon.
    async fn progress(&self, node: u16) -> Result<Progress, String>;

    /// A node's answer to a question of the [`CATALOGUE`](crate::CATALOGUE); `Err` if the node does not answer. "No keys"
    /// and "unknown question" are answers.
    async fn answer(&self, node: u16, question: &str) -> Result<String, String>;

    /// The keys that a node shows; `None` if it does not answer, or has none.
    async fn keys(&self, node: u16) -> Option<KeyState>;

    /// The setup of a node, read from its flags.
    fn setup(&self, node: &NodeSpec) -> Result<Setup, String>;

    /// The node's spec after the roll.
    fn rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<NodeSpec, String>;

    /// Makes the files that a rolled node will look for, such as another KEK.
    fn provide_files(&self, node: &NodeSpec, roll: &Roll) -> Result<(), String>;

    /// Asks the node whether it has the flags and release of the roll; returns its answer.
    async fn check_rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<String, String>;

    /// Whether nodes name their release, so that [`Releases`] need not be asked.
    fn names_release(&self) -> bool;

    /// The spec with which a node joins a running cluster by this change. The error says why this store can't do that.
    fn joining(&self, node: &NodeSpec, change: MemberChange) -> Result<NodeSpec, String>;

    /// Whether a newcomer that is to get a vote by this change is added as a learner, and promoted once it has caught up.
    fn joins_as_learner(&self, node: &NodeSpec, change: MemberChange) -> bool;

    /// The spec of a node once it is a member, without the flags for joining.
    fn joined(&self, node: &NodeSpec) -> NodeSpec;

    /// Asks the leader for a change of the membership, and waits until it is in force.
    async fn member(&self, change: MemberChange, node: &NodeSpec) -> Answer;

    /// Whether the node's id shares 16 bits with another's in this cluster.
    fn collides(&self, node: &NodeSpec) -> bool;

    /// Hands the leadership to a node, and waits until it leads.
    async fn transfer(&self, to: u16) -> Answer;

    /// The Raft groups, of a store that can have several.
    fn groups(&self) -> Option<&dyn RaftGroups> {
        None
    }

    /// Keeps a copy of the data and sidecar of a node that is down.
    fn save(&self, node: &NodeSpec) -> Result<String, String>;

    /// Changes the files of a node that is down, in this order; gives what was done to which file.
    /// `from` is the node that a clone is copied from.
    fn tamper(
        &self,
        node: &NodeSpec,
        what: &[Tamper],
        from: Option<u16>,
    ) -> Result<Vec<String>, String>;

    /// The files of a stopped node that a refused start must leave alone: the folder of its sidecar byte for byte, the log,
    /// the registry and the values by their content.
    fn disk_state(&self, node: &NodeSpec) -> Result<Box<dyn DiskState>, String>;

    /// Why a node's last process ended by itself, from its log since byte `from`; `None` if the log gives no reason.
    fn exit_reason(&self, node: &NodeSpec, from: u64) -> Option<ExitReason>;

    /// The log index up to which a node's last process found its state applied, from its log since byte `from`: the process
    /// applies later entries again. `None` if the log does not tell.
    fn resumed_at(&self, node: &NodeSpec, from: u64) -> Option<u64>;

    /// Returns why the process that logged these lines halted or exited. A halted process may still run.
    fn reason_in(&self, lines: &[String]) -> Option<ExitReason>;

    /// Makes the files that keys need, before any node is started.
    fn make_keys(&self) -> Result<KeyPaths, String>;

    /// The keys and the epoch in a node's sidecar; `None` if it can't be read.
    fn read_keys(&self, file: &Path) -> Option<(KeyState, u16)>;

    /// The bytes of a node's answers about its keys, by the name of the question. The audit searches them for secrets.
    async fn raw_answers(&self, node: u16) -> Vec<(&'static str, Vec<u8>)>;
}

/// A node's own view of one Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupView {
    pub leads: bool,
    pub term: u64,
    pub applied: u64,
}

/// The Raft groups of a cluster, numbered from 1. Every node is in all of them.
#[async_trait]
pub trait RaftGroups: Send + Sync {
    /// The view of each node; `None` for one that does not answer at once.
    async fn views(&self, group: u16) -> Vec<Option<GroupView>>;

    /// Hands the leadership of a group to a node, and waits until it leads.
    async fn transfer(&self, group: u16, to: u16) -> Answer;

    /// Asks the leader once to hand over; whether it has done so.
    async fn ask_to_transfer(&self, group: u16, from: u16, to: u16) -> bool;

    /// Splits the range that has this key, so that one begins with it. Gives what the store's catalog shows then.
    async fn split(&self, key: &str) -> Result<String, String>;

    /// The node that says it leads a group.
    async fn leader(&self, group: u16) -> Option<u16> {
        leader_in(&self.views(group).await).map(|(node, _)| node)
    }
}

/// The leader with its term; the highest term wins.
pub(crate) fn leader_in(views: &[Option<GroupView>]) -> Option<(u16, u64)> {
    let views = (0..)
        .zip(views)
        .filter_map(|(node, view)| Some((node, (*view)?)));
    let leaders = views.filter(|(_, view)| view.leads);
    let terms = leaders.map(|(node, view)| (node, view.term));
    terms.max_by_key(|(_, term)| *term)
}

/// Knows the program of each release, for nodes that don't name their release.
#[async_trait]
pub trait Releases: Send + Sync {
    /// Checks that a node runs the program of its release.
    async fn check(&self, node: &NodeSpec) -> Result<String, String>;
}

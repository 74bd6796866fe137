//! The interface that a store implements to support operator steps.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{Ending, KmsKey, NodeSpec};
use keyquake_nemesis::{InFlight, Progress};
use keyquake_rollout::{MemberChange, Outcome, Setup, Tamper};

use crate::request::{CallRequest, Roll};

/// The response to an admin call, a membership change or a leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The outcome, as the rollout model classifies it: accepted, refused (with the error name), failed or
    /// indeterminate. It is `halts` if the request was committed and halts every replica that applies it.
    pub outcome: Outcome,
    /// The log index in the response, if there is one.
    pub index: Option<u64>,
    /// For a step that sends two requests, the log index in the first response. In that case, `index` is the greater of
    /// the two indexes.
    pub first_index: Option<u64>,
    /// The ID of the key to retire, if this is the response to a retirement request.
    pub key_id: Option<u32>,
    /// A description of the response, which is recorded in the history.
    pub evidence: String,
}

impl Answer {
    /// Returns a response for a request that definitely had no effect.
    pub fn failed(evidence: String) -> Self {
        Self {
            outcome: Outcome::Failed,
            index: None,
            first_index: None,
            key_id: None,
            evidence,
        }
    }
}

/// The keys and encryption phases that a node reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyState {
    /// The ID of the active storage key, or 0 if there is none.
    pub storage_key: u32,
    /// The ID of the active raft key, or 0 if there is none.
    pub raft_key: u32,
    /// Whether values are encrypted (phase 1).
    pub storage_cutover: bool,
    /// The log index at which Raft encryption (phase 2) was enabled, or 0 if it is not enabled.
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

/// The paths of a run's key files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPaths {
    /// The key encryption key (KEK), which wraps all other keys.
    pub kek: PathBuf,
    /// The sidecar of each node, by node index. Each sidecar has its own directory.
    pub of_nodes: Vec<PathBuf>,
}

/// The reason why a process exited or halted on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExitReason {
    /// The name of the error, such as `ErrKEKMismatch`, if the process logged one.
    pub name: Option<String>,
    /// Whether the process halted at a log entry, as opposed to refusing to start.
    pub halted: bool,
    /// The log index at which the process halted, if it logged one.
    pub index: Option<u64>,
    /// Whether `index` refers to a snapshot that the process cannot install.
    pub snapshot: bool,
    /// Whether the process crashed, for example with a panic or an unknown flag, instead of reporting a reason.
    pub crashed: bool,
    /// The log line that contains the reason.
    pub line: String,
}

/// The contents of a node's disk, captured while the node was down. Each store implements how its disk is read.
pub trait DiskState: Send + Sync {
    /// Describes how the disk has changed since it was captured, or returns `Ok(None)` if it is unchanged. Files that a
    /// storage engine rewrites on open are ignored. The error names what could not be read.
    fn changed(&self) -> Result<Option<String>, String>;

    /// Returns a description of the disk's contents, which is recorded in the history.
    fn describe(&self) -> String;
}

/// Runs operator steps on a store. A rejection by the store is an [`Outcome`], not an error. An error means that the
/// step could not be attempted.
#[async_trait]
pub trait Operator: Send + Sync {
    /// Sends a call to the node `at`, or to the leader if `at` is `None`. A call to the leader may be retried on a new
    /// leader, provided that the previous attempt definitely had no effect. The call is sent even if the store is
    /// expected to reject it. `flight` is notified of every request and response.
    async fn call(&self, request: &CallRequest, at: Option<u16>, flight: &InFlight) -> Answer;

    /// Waits briefly until each node's local key state reflects the call that was accepted at this index. Fails unless
    /// a majority of the nodes in `of` reach that state.
    async fn applied(&self, index: u64, of: &[u16]) -> Result<String, String>;

    /// Returns how far a node has applied its log. Fails if the node does not respond promptly.
    async fn progress(&self, node: u16) -> Result<Progress, String>;

    /// Sends a query from the [`CATALOGUE`](crate::CATALOGUE) to a node. Fails only if the node does not respond. A
    /// reply that the node has no keys or does not support the query is returned as `Ok`.
    async fn query(&self, node: u16, query: &str) -> Result<String, String>;

    /// Returns the keys that a node reports, or `None` if it does not respond or has no keys.
    async fn keys(&self, node: u16) -> Option<KeyState>;

    /// Returns whether a node responds that it has no keys.
    async fn has_no_keys(&self, _node: u16) -> bool {
        false
    }

    /// Parses a node's release and encryption flags from its spec.
    fn setup(&self, node: &NodeSpec) -> Result<Setup, String>;

    /// Returns the node's spec with the changes of a `roll` step applied.
    fn rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<NodeSpec, String>;

    /// Creates the files that a node needs after a `roll` step, such as a different KEK.
    fn provide_files(&self, node: &NodeSpec, roll: &Roll) -> Result<(), String>;

    /// Checks that the node reports the flags and release that a `roll` step gave it, and returns its response.
    async fn check_rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<String, String>;

    /// Checks whether nodes report their own release, in which case [`Releases`] is not needed.
    fn names_release(&self) -> bool;

    /// Returns the spec with which a node joins a running cluster. Fails if the store does not support this change.
    fn joining(&self, node: &NodeSpec, change: MemberChange) -> Result<NodeSpec, String>;

    /// Checks whether this change adds a new voter as a learner first, and promotes it once it has caught up.
    fn joins_as_learner(&self, node: &NodeSpec, change: MemberChange) -> bool;

    /// Returns the spec of a node that has become a member, without the flags for joining.
    fn joined(&self, node: &NodeSpec) -> NodeSpec;

    /// Requests a membership change from the leader and waits until it takes effect.
    async fn member(&self, change: MemberChange, node: &NodeSpec) -> Answer;

    /// Returns whether a node reports that it can read compressed envelopes, or `None` if it does not respond.
    async fn reads_compressed(&self, _node: u16) -> Option<bool> {
        None
    }

    /// Checks whether another node in this cluster has the same 16-bit node ID as this one.
    fn collides(&self, node: &NodeSpec) -> bool;

    /// Transfers leadership to a node and waits until it leads.
    async fn transfer(&self, to: u16) -> Answer;

    /// Returns the Raft groups, if the store supports more than one.
    fn groups(&self) -> Option<&dyn RaftGroups> {
        None
    }

    /// Saves a copy of the data and sidecar of a node that is down.
    fn save(&self, node: &NodeSpec) -> Result<String, String>;

    /// Modifies the files of a node that is down, in the given order, and describes each modification. `from` is the
    /// source node when files are cloned.
    fn tamper(
        &self,
        node: &NodeSpec,
        what: &[Tamper],
        from: Option<u16>,
    ) -> Result<Vec<String>, String>;

    /// Captures the files that must stay unchanged if a stopped node refuses to start. The sidecar's directory is
    /// compared byte for byte. For the Raft log, the writer registry and the stored values, only the logical contents
    /// are compared.
    fn disk_state(&self, node: &NodeSpec) -> Result<Box<dyn DiskState>, String>;

    /// Returns why a node's last process exited, based on its log from byte `from` onwards. Returns `None` if the log
    /// gives no reason. Without an `exit_status`, only known errors and halts are recognized.
    fn exit_reason(
        &self,
        node: &NodeSpec,
        from: u64,
        exit_status: Option<Ending>,
    ) -> Option<ExitReason>;

    /// Returns the applied index from which a node's last process resumed, based on its log from byte `from` onwards.
    /// The process reapplies all later entries. Returns `None` if the log does not contain the index.
    fn resumed_at(&self, node: &NodeSpec, from: u64) -> Option<u64>;

    /// Checks whether a node's last process reports that its latest attempt to register its nonce epoch failed.
    fn is_retrying_registration(&self, _node: u16) -> bool {
        false
    }

    /// Returns why a process halted or exited, based on these lines of its log. A halted process may still be running.
    fn reason_in(&self, lines: &[String], exit_status: Option<Ending>) -> Option<ExitReason>;

    /// Creates the key files. This runs before any node is started.
    fn make_keys(&self) -> Result<KeyPaths, String>;

    /// Makes the operator wrap new keys with a KMS instead of the KEK file. This runs after [`Self::make_keys`].
    fn use_kms(&self, _key: Arc<KmsKey>) {}

    /// Returns how long a starting node may wait for a KMS that does not respond.
    fn kms_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Returns the wrapped keys in a node's sidecar. The list is empty if the sidecar is missing or unreadable.
    fn wrapped_keys(&self, _node: &NodeSpec) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns the path of a node's sidecar.
    fn sidecar(&self, _node: u16) -> Option<PathBuf> {
        None
    }

    /// Reads the keys and the epoch from a node's sidecar, or returns `None` if it is unreadable.
    fn read_keys(&self, file: &Path) -> Option<(KeyState, u16)>;

    /// Returns a node's raw responses to queries about its keys, by query name. The audit searches them for secrets.
    async fn raw_responses(&self, node: u16) -> Vec<(&'static str, Vec<u8>)>;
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
    /// Returns each node's view of a group, with `None` for a node that does not respond promptly.
    async fn views(&self, group: u16) -> Vec<Option<GroupView>>;

    /// Transfers the leadership of a group to a node and waits until it leads.
    async fn transfer(&self, group: u16, to: u16) -> Answer;

    /// Sends one transfer request to the leader, and returns whether the transfer succeeded.
    async fn request_transfer(&self, group: u16, from: u16, to: u16) -> bool;

    /// Splits the range that contains this key, so that a new range starts at the key. Returns the resulting state of
    /// the store's catalog.
    async fn split(&self, key: &str) -> Result<String, String>;

    /// Returns the node that claims to lead a group.
    async fn leader(&self, group: u16) -> Option<u16> {
        leader_in(&self.views(group).await).map(|(node, _)| node)
    }

    /// Like [`RaftGroups::leader`], but gives each node this long to respond.
    async fn leader_within(&self, group: u16, timeout: Duration) -> Option<u16>;
}

/// Returns the leader and its term. If several nodes claim to lead, the highest term wins.
pub(crate) fn leader_in(views: &[Option<GroupView>]) -> Option<(u16, u64)> {
    let views = (0..)
        .zip(views)
        .filter_map(|(node, view)| Some((node, (*view)?)));
    let leaders = views.filter(|(_, view)| view.leads);
    let terms = leaders.map(|(node, view)| (node, view.term));
    terms.max_by_key(|(_, term)| *term)
}

/// Identifies the binary of each release, for nodes that don't report their release.
#[async_trait]
pub trait Releases: Send + Sync {
    /// Checks that a node is running the binary of its release.
    async fn check(&self, node: &NodeSpec) -> Result<String, String>;
}

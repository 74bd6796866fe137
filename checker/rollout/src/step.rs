//! The model's view of operator and nemesis steps. Nodes are identified by index.

use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::careless::{EpochChoice, Mistake};
use crate::setup::Setup;

/// Whether a call sends a new request or replays an earlier one, and how many requests it sends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Send {
    /// `once`: sends a new request.
    #[default]
    Once,
    /// `twice`: sends a new request, then the same bytes again after the response.
    Twice,
    /// `concurrent`: sends two new requests concurrently.
    Concurrent,
    /// `late`: replays the last request of this call, like a long-delayed network duplicate.
    Late,
    /// `older`: replays the second-to-last request of this call.
    Older,
}

impl Send {
    /// Returns the name used in plans.
    pub const fn as_str(self) -> &'static str {
        match self {
            Send::Once => "once",
            Send::Twice => "twice",
            Send::Concurrent => "concurrent",
            Send::Late => "late",
            Send::Older => "older",
        }
    }

    /// Returns whether this replays the request of an earlier step.
    pub const fn is_earlier(self) -> bool {
        matches!(self, Send::Late | Send::Older)
    }
}

impl std::fmt::Display for Send {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// A modification of a node's files while the node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tamper {
    SidecarRemoved,
    /// `sidecar-older`: restores the sidecar from the last saved copy of this node's disk.
    SidecarOlder,
    /// `sidecar-corrupt`: overwrites bytes in the middle of the sidecar.
    SidecarCorrupt,
    /// `sidecar-epoch-last`: sets the active storage key's local epoch to 0xFFFF.
    SidecarEpochLast,
    /// `sidecar-epoch-near`: sets the active storage key's local epoch to 0xFFFE, which allows one more start.
    SidecarEpochNear,
    /// `data-older`: restores the entire data directory, including the sidecar, from the last saved copy.
    DataOlder,
    /// `sidecar-cutover`: decrements the Raft cutover index in the sidecar.
    SidecarCutover,
    /// `data-cloned`: gives this node the most recently saved data directory of another node.
    DataCloned,
    /// `data-wiped`: deletes the data directory and the sidecar.
    DataWiped,
    /// `undone`: restores the files from before the last tampering. Valid only directly after a refused start,
    /// because a node that has run since has newer files.
    Undone,
}

impl Tamper {
    pub const ALL: [Tamper; 10] = [
        Tamper::SidecarRemoved,
        Tamper::SidecarOlder,
        Tamper::SidecarCorrupt,
        Tamper::SidecarEpochLast,
        Tamper::SidecarEpochNear,
        Tamper::SidecarCutover,
        Tamper::DataOlder,
        Tamper::DataCloned,
        Tamper::DataWiped,
        Tamper::Undone,
    ];

    /// Returns the name used in plans.
    pub const fn as_str(self) -> &'static str {
        match self {
            Tamper::SidecarRemoved => "sidecar-removed",
            Tamper::SidecarOlder => "sidecar-older",
            Tamper::SidecarCorrupt => "sidecar-corrupt",
            Tamper::SidecarEpochLast => "sidecar-epoch-last",
            Tamper::SidecarEpochNear => "sidecar-epoch-near",
            Tamper::SidecarCutover => "sidecar-cutover",
            Tamper::DataOlder => "data-older",
            Tamper::DataCloned => "data-cloned",
            Tamper::DataWiped => "data-wiped",
            Tamper::Undone => "undone",
        }
    }
}

impl std::fmt::Display for Tamper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// A membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberChange {
    /// `add-learner`: starts a spare node and adds it as a learner.
    AddLearner,
    /// `add-voter`: starts a spare node and adds it as a voter.
    AddVoter,
    /// `promote`: makes a learner a voter.
    Promote,
    /// `remove`: removes a member and terminates its process.
    Remove,
    /// `replace`: removes a member, wipes its disk and adds it again as a voter.
    Replace,
}

impl MemberChange {
    pub const ALL: [MemberChange; 5] = [
        MemberChange::AddLearner,
        MemberChange::AddVoter,
        MemberChange::Promote,
        MemberChange::Remove,
        MemberChange::Replace,
    ];

    /// Returns the name used in plans.
    pub const fn as_str(self) -> &'static str {
        match self {
            MemberChange::AddLearner => "add-learner",
            MemberChange::AddVoter => "add-voter",
            MemberChange::Promote => "promote",
            MemberChange::Remove => "remove",
            MemberChange::Replace => "replace",
        }
    }

    /// Returns whether the change makes a new process join the cluster.
    pub const fn adds(self) -> bool {
        matches!(
            self,
            MemberChange::AddLearner | MemberChange::AddVoter | MemberChange::Replace
        )
    }
}

impl std::fmt::Display for MemberChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Stops the node if it is running, modifies its files, and starts it with this setup.
    Start {
        node: u16,
        /// The flags and release of the new process.
        setup: Setup,
        /// The modifications made to the files while the node was down.
        tampers: Vec<Tamper>,
        /// The node whose saved disk is copied by `DataCloned`.
        cloned: Option<u16>,
        /// Whether the previous process had neither halted nor refused to start. If so, the start is checked under
        /// `ROL-RESTART`.
        was_serving: bool,
    },
    /// Stops the node, copies its data directory and sidecar, and restarts it with the same setup.
    Save { node: u16 },
    /// Takes a point-in-time copy of a running node's data directory and sidecar.
    Copy { node: u16 },
    /// The node's process was terminated, by a kill or as part of another fault.
    Down { node: u16 },
    /// Calls the encryption admin API.
    Call {
        call: Call,
        /// The node that receives the call.
        at: u16,
        /// Whether `at` was the leader just before the call.
        leads: bool,
        send: Send,
        /// The epoch to send instead of the registered one.
        epoch: Option<EpochChoice>,
        /// The deliberate error in the request.
        mistake: Option<Mistake>,
        /// Whether the response may be lost because of a concurrent fault or a short client deadline.
        disturbed: bool,
        /// The members that are currently down, paused or partitioned from `at`.
        unreachable: Vec<u16>,
    },
    /// Changes the membership.
    Member {
        change: MemberChange,
        node: u16,
        /// The release and flags of the joining node.
        setup: Setup,
        /// Whether the node has the same 16-bit ID as a member.
        collides: bool,
        /// Whether the response may be lost.
        disturbed: bool,
    },
    /// Transfers leadership to a node.
    Transfer {
        /// The new leader.
        to: u16,
    },
}

impl Step {
    /// Returns a step that sends one valid request to node `at`, assuming that `at` is the leader and no fault is
    /// active.
    pub const fn call(call: Call, at: u16) -> Self {
        Step::Call {
            call,
            at,
            leads: true,
            send: Send::Once,
            epoch: None,
            mistake: None,
            disturbed: false,
            unreachable: Vec::new(),
        }
    }
}

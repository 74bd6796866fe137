//! Steps of an operator or the nemesis, as the model sees them. Nodes are given by position.

use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::careless::{EpochChoice, Mistake};
use crate::setup::Setup;

/// Which request a call sends, and how often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Send {
    /// `once`: a new request.
    #[default]
    Once,
    /// `twice`: a new request, and the same bytes again after its answer.
    Twice,
    /// `concurrent`: two new requests at the same time.
    Concurrent,
    /// `late`: the last request of this call again, as a network may deliver it long after.
    Late,
    /// `older`: the request of this call before the last one again.
    Older,
}

impl Send {
    /// The name, as plans spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Send::Once => "once",
            Send::Twice => "twice",
            Send::Concurrent => "concurrent",
            Send::Late => "late",
            Send::Older => "older",
        }
    }

    /// Whether an earlier step has sent the same request.
    pub const fn is_earlier(self) -> bool {
        matches!(self, Send::Late | Send::Older)
    }
}

impl std::fmt::Display for Send {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// A change of a node's files while it is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tamper {
    SidecarRemoved,
    /// `sidecar-older`: the sidecar as it was when the plan last saved this node's disk.
    SidecarOlder,
    /// `sidecar-corrupt`: bytes in the middle of the sidecar overwritten.
    SidecarCorrupt,
    /// `sidecar-epoch-last`: the active storage key's local epoch set to 0xFFFF.
    SidecarEpochLast,
    /// `sidecar-epoch-near`: that epoch set to 0xFFFE, which leaves one start.
    SidecarEpochNear,
    /// `data-older`: the whole data directory, sidecar included, as the plan last saved it.
    DataOlder,
    /// `sidecar-cutover`: the raft cutover index in the sidecar lowered by one.
    SidecarCutover,
    /// `data-cloned`: the data directory of the last saved other node, under this id.
    DataCloned,
    /// `data-wiped`: the data directory and the sidecar removed.
    DataWiped,
    /// `undone`: the files as they were before the last tampering. Only right after a refused start, as a node that has
    /// run since has newer files.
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

    /// The name, as plans spell it.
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

/// A change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberChange {
    /// `add-learner`: a spare node is started and added without a vote.
    AddLearner,
    /// `add-voter`: a spare node is started and added with a vote.
    AddVoter,
    /// `promote`: a learner gets its vote.
    Promote,
    /// `remove`: a member is taken out and its process ended.
    Remove,
    /// `replace`: a member is removed, its disk wiped, and added again as a voter.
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

    /// The name, as plans spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            MemberChange::AddLearner => "add-learner",
            MemberChange::AddVoter => "add-voter",
            MemberChange::Promote => "promote",
            MemberChange::Remove => "remove",
            MemberChange::Replace => "replace",
        }
    }

    /// Whether a process joins that was no member before.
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
    /// The node is stopped if it is up, its files are changed, and it is started with this setup.
    Start {
        node: u16,
        /// Flags and release of the new process.
        setup: Setup,
        /// Changes of its files while it was down.
        tampers: Vec<Tamper>,
        /// The node with the saved disk that `DataCloned` copies.
        cloned: Option<u16>,
        /// Whether the process before had neither halted nor been refused, so that ROL-RESTART judges the start.
        was_serving: bool,
    },
    /// The node is stopped, its data directory and sidecar are copied, and it is started again as it was.
    Save { node: u16 },
    /// Data directory and sidecar of a running node are copied, as they are at one moment.
    Copy { node: u16 },
    /// The node's process was ended, by a kill or because its fault asks for it.
    Down { node: u16 },
    /// A call of the administration.
    Call {
        call: Call,
        /// The node that gets the call.
        at: u16,
        /// Whether `at` led a moment ago.
        leads: bool,
        send: Send,
        /// The epoch given in place of the one that is registered.
        epoch: Option<EpochChoice>,
        /// The error that the request has.
        mistake: Option<Mistake>,
        /// Whether the answer may be lost, as a fault may hit nodes meanwhile or the client's deadline is short.
        disturbed: bool,
        /// Members that can't be asked at the moment: down, paused or cut off from `at`.
        unreachable: Vec<u16>,
    },
    /// The membership is changed.
    Member {
        change: MemberChange,
        node: u16,
        /// Release and flags of the newcomer.
        setup: Setup,
        /// Whether its id shares 16 bits with a member's.
        collides: bool,
        /// Whether the answer may be lost.
        disturbed: bool,
    },
    /// Leadership is handed to a node.
    Transfer {
        /// The node.
        to: u16,
    },
}

impl Step {
    /// A correct call to the leader while no fault is in force.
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

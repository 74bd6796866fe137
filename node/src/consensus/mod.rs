//! Consensus. A single thread owns the raft-rs state machine and the durable log. It receives all inputs through one
//! inbox and responds through channels.

mod driver;
mod generations;
mod handle;
mod log;
mod logger;
mod pending;
mod seeded;
mod status;
mod storage;

pub use driver::{Change, ChangeKind, Driver, DriverSetup, TransferRequest};
pub use handle::{Input, KeysApplied, Node};
pub use log::{LogError, Membership, Origin, RaftLog};
pub use status::{Role, Status};

use thiserror::Error;

use crate::fsm::FsmError;

/// The sink for the driver's messages to other nodes. It never blocks and may drop messages.
pub trait Outbox: Send + Sync {
    /// Sends a Raft message.
    fn send(&self, message: raft::eraftpb::Message);
    /// Streams the snapshot file that a message refers to, then reports the outcome to the inbox.
    fn send_snapshot(&self, message: raft::eraftpb::Message, origin: Origin);
    /// Sets the members to which messages can be sent.
    fn set_peers(&self, peers: &crate::peers::Peers);
}

/// The reason why a command, read or membership change failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum RequestRejection {
    /// Nothing was proposed, because this node is not the leader.
    #[error("not leader")]
    NotLeader,
    /// Nothing was proposed, because a leadership transfer is in progress.
    #[error("leadership transfer in progress")]
    TransferInProgress,
    /// Nothing was proposed, because the queue is full.
    #[error("server overloaded")]
    Overloaded,
    /// Nothing was proposed, for the given reason.
    #[error("{0}")]
    Refused(String),
    /// The request was proposed, but this node does not know the outcome.
    #[error("leadership lost")]
    LeadershipLost,
    /// The engine has stopped, and the outcome is unknown.
    #[error("etcd raft engine is closed")]
    Closed,
    /// A membership change or leadership transfer was rejected. Contains elastickv's error message.
    #[error("etcd raft engine {0}")]
    Admin(&'static str),
}

/// The reason why the engine stopped. The process then exits.
#[derive(Debug, Error)]
pub enum EngineError {
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state machine failed.
    #[error(transparent)]
    Fsm(#[from] FsmError),
    /// raft-rs returned a fatal error.
    #[error("raft failed: {0}")]
    Raft(#[from] raft::Error),
    /// The writer registration of this process was rejected, for example because of an epoch rollback or a node ID
    /// collision. The process must stop encrypting.
    #[error("encryption startup guard: {0}")]
    Guard(String),
    /// The node halted at an entry that this release cannot apply.
    #[error("encryption: FSM apply failed; halting apply: entry {index}: {reason}")]
    Halt {
        /// The index of the entry. The applied index stays below it.
        index: u64,
        /// The reason why the entry cannot be applied.
        reason: String,
    },
}

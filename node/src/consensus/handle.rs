//! The interface to the consensus thread. Requests go into an inbox that never blocks the caller, and responses come
//! back on channels.

use std::sync::Arc;
use std::sync::mpsc::{SyncSender, TrySendError};

use raft::eraftpb::{Message, SnapshotMetadata};
use tokio::sync::{oneshot, watch};

use super::{Change, Origin, RequestRejection, Status, TransferRequest};
use crate::encryption::KeyEntry;
use crate::wire::{Command, Reply};

/// The result of a proposal: the reply and the log index at which it was applied.
pub type Applied = (Reply, u64);
/// The result of proposing an encryption entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeysApplied {
    /// The log index at which the entry was applied. For a repeated cutover, this is the index of the original one.
    pub index: u64,
    /// Whether the requested change was already in effect.
    pub already: bool,
}
/// The channel on which a response is sent.
pub type Responder<T> = oneshot::Sender<Result<T, RequestRejection>>;

/// Every event that the consensus thread handles, other than timers.
pub enum Input {
    /// A Raft message from another node.
    Step(Message),
    /// A Raft message whose snapshot file has been received.
    Snapshot(Message, Origin),
    /// A command to append to the log.
    Propose(Command, Responder<Applied>),
    /// An encryption entry to validate and append to the log.
    Keys(KeyEntry, Responder<KeysApplied>),
    /// Signals that this process is not yet registered as a writer for at least one key. If the node is the leader, it
    /// proposes the registration itself.
    RegisterSelf,
    /// Starts the rewrite job, or joins the one in progress.
    Rewrite(Responder<()>),
    /// Wakes the thread after this process was registered as a writer, so that work that was waiting for the
    /// registration can continue.
    Wake,
    /// A read barrier, which completes once this node's state is up to date.
    Read(Responder<()>),
    /// A membership change.
    Change(Change, Responder<u64>),
    /// A leadership transfer.
    Transfer(TransferRequest, Responder<()>),
    /// Messages to this peer are being lost.
    Unreachable(u64),
    /// A snapshot transfer to this peer has finished. The boolean is true if it succeeded.
    SnapshotSent(u64, bool),
    /// The result of durably writing a snapshot of the local state.
    SnapshotWritten(Result<SnapshotMetadata, crate::fsm::FsmError>),
}

/// A handle to the consensus thread.
#[derive(Clone)]
pub struct Node {
    inbox: SyncSender<Input>,
    status: watch::Receiver<Arc<Status>>,
}

impl Node {
    /// Creates a handle from the inbox sender and the status receiver.
    pub fn new(inbox: SyncSender<Input>, status: watch::Receiver<Arc<Status>>) -> Self {
        Self { inbox, status }
    }

    /// Returns the most recently published status.
    pub fn status(&self) -> Arc<Status> {
        self.status.borrow().clone()
    }

    /// Returns a receiver for status updates.
    pub fn watch(&self) -> watch::Receiver<Arc<Status>> {
        self.status.clone()
    }

    /// Sends an input that needs no response. Returns false if the inbox is full or closed.
    pub fn notify(&self, input: Input) -> bool {
        self.inbox.try_send(input).is_ok()
    }

    async fn request<T>(
        &self,
        input: impl FnOnce(Responder<T>) -> Input,
    ) -> Result<T, RequestRejection> {
        let (responder, waiter) = oneshot::channel();
        match self.inbox.try_send(input(responder)) {
            Ok(()) => waiter.await.unwrap_or(Err(RequestRejection::Closed)),
            Err(TrySendError::Full(_)) => Err(RequestRejection::Overloaded),
            Err(TrySendError::Disconnected(_)) => Err(RequestRejection::Closed),
        }
    }

    /// Appends a command to the log and waits until it is applied locally.
    ///
    /// # Errors
    /// See [`RequestRejection`], which documents the errors that leave the outcome unknown.
    pub async fn propose(&self, command: Command) -> Result<Applied, RequestRejection> {
        self.request(|responder| Input::Propose(command, responder))
            .await
    }

    /// Appends an encryption entry to the log and waits until it is applied locally.
    ///
    /// # Errors
    /// See [`RequestRejection`], which documents the errors that leave the outcome unknown.
    pub async fn keys(&self, entry: KeyEntry) -> Result<KeysApplied, RequestRejection> {
        self.request(|responder| Input::Keys(entry, responder))
            .await
    }

    /// Runs the rewrite job on this node and waits until it has finished.
    ///
    /// # Errors
    /// Returns a [`RequestRejection`] if the consensus thread is overloaded or has stopped.
    pub async fn rewrite(&self) -> Result<(), RequestRejection> {
        self.request(Input::Rewrite).await
    }

    /// Waits until this node's state includes every write acknowledged before the call, as confirmed by a majority.
    ///
    /// # Errors
    /// Returns a [`RequestRejection`] if this node is not the leader or loses leadership while waiting.
    pub async fn read_barrier(&self) -> Result<(), RequestRejection> {
        self.request(Input::Read).await
    }

    /// Changes the membership and returns the index at which the change was applied.
    ///
    /// # Errors
    /// See [`RequestRejection`].
    pub async fn change(&self, change: Change) -> Result<u64, RequestRejection> {
        self.request(|responder| Input::Change(change, responder))
            .await
    }

    /// Transfers leadership and waits until the target is the leader.
    ///
    /// # Errors
    /// See [`RequestRejection`].
    pub async fn transfer(&self, request: TransferRequest) -> Result<(), RequestRejection> {
        self.request(|responder| Input::Transfer(request, responder))
            .await
    }
}

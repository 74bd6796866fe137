//! The interface between a store and the client loop: a client per connection, and a factory for clients.

use async_trait::async_trait;
use elle_rs::history::{Action, Kind, Value};
use futures_util::future::BoxFuture;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

use crate::client_error::ClientError;
use crate::object::ObjectAction;
use crate::revision_log::RevisionLog;
use crate::script::{Script, ScriptSession};

/// The value that a history records when a store returns bytes that keyquake never writes.
///
/// Workloads write small numbers starting at 1, so a checker sees this as a value that was never written. The actual
/// bytes are in the event's `error`.
pub const CORRUPT_VALUE: Value = Value::MAX;

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion<A = Action> {
    /// The operation took effect, and the action holds its results.
    Ok(A),
    /// The operation took effect, but returned a value that was never written.
    ///
    /// The action holds [`CORRUPT_VALUE`] instead of the unparsable value, and `note` describes that value. The
    /// history records `ok`, with the note as the error.
    Corrupt { action: A, note: String },
    /// The operation definitely did not take effect.
    Fail(ClientError),
    /// The operation is indeterminate, so it may or may not have taken effect.
    Info(ClientError),
}

impl<A> Completion<A> {
    /// Returns the event type that the history records for this outcome.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Completion::Ok(_) | Completion::Corrupt { .. } => Kind::Ok,
            Completion::Fail(_) => Kind::Fail,
            Completion::Info(_) => Kind::Info,
        }
    }

    /// Applies a function to the action, and keeps the outcome.
    pub fn map<B>(self, to: impl FnOnce(A) -> B) -> Completion<B> {
        match self {
            Completion::Ok(action) => Completion::Ok(to(action)),
            Completion::Corrupt { action, note } => {
                let action = to(action);
                Completion::Corrupt { action, note }
            }
            Completion::Fail(error) => Completion::Fail(error),
            Completion::Info(error) => Completion::Info(error),
        }
    }
}

/// The protocol that clients use to talk to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    Grpc,
    Resp,
    Dynamo,
    S3,
    Sqs,
}

/// A client with a single connection to a store.
///
/// The client connects on first use, reconnects after an error, and never sends an operation twice. A caller that
/// cancels [`invoke`](Client::invoke) also drops the client.
#[async_trait]
pub trait Client: Send {
    /// Performs an operation. If the operation fails but may have taken effect, this method must return `Info`, never
    /// `Fail`.
    async fn invoke(&mut self, action: &Action) -> Completion;

    /// Performs an operation on an object that is neither a register nor a list.
    async fn invoke_object(&mut self, _action: &ObjectAction) -> Completion<ObjectAction> {
        Completion::Fail(ClientError::unsupported())
    }

    /// Returns the name of the store command that this client uses for the action, if the store has several equivalent
    /// commands.
    fn command_name(&self, _action: &ObjectAction) -> Option<String> {
        None
    }
}

/// The operations that a store supports over one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Reads and writes of single keys. This is `false` if the store does not support the protocol at all.
    pub registers: bool,
    /// Atomic writes that return the old value.
    pub swap: bool,
    pub compare_and_set: bool,
    /// List appends and reads of entire lists, each in its own transaction.
    pub lists: bool,
    /// Transactions of several appends and list reads.
    pub transactions: bool,
    /// Counters, collections, expiring strings, and transactions across several kinds of objects.
    pub objects: bool,
    /// Atomic reads of several keys, and transfers between two keys.
    pub multi_key: bool,
    pub streams: bool,
    /// Items that are added and removed by name, and listed by prefix or partition.
    pub listings: bool,
    /// Queues with visibility timeouts.
    pub queues: bool,
    /// Whether one transaction may both append and read.
    pub mixed_transactions: bool,
    /// Eventually consistent reads, which may return a stale value.
    pub late_reads: bool,
    /// Inserting a key in a transaction that compares a hundred other keys.
    pub inserts: bool,
    /// Watches, which notify a client of each change to a key.
    pub watches: bool,
    /// Whether an expiring value may outlive its TTL.
    pub late_expiry: bool,
    /// Whether the store has scripts for the `commands` workload.
    pub scripts: bool,
}

impl Capabilities {
    /// The capabilities of a protocol that the store does not support.
    pub const NONE: Capabilities = Capabilities {
        registers: false,
        swap: false,
        compare_and_set: false,
        lists: false,
        transactions: false,
        objects: false,
        multi_key: false,
        streams: false,
        listings: false,
        queues: false,
        mixed_transactions: false,
        late_reads: false,
        inserts: false,
        watches: false,
        late_expiry: false,
        scripts: false,
    };
}

/// A factory for the clients of one running store.
pub trait Connect: Send + Sync {
    /// Returns a client for the node with index `node`. The client connects on its first operation.
    fn connect(&self, protocol: Protocol, node: u16) -> Box<dyn Client>;

    fn capabilities(&self, protocol: Protocol) -> Capabilities;

    /// Returns the scripts of a store with [`Capabilities::scripts`].
    fn scripts(&self, _protocol: Protocol) -> Vec<Script> {
        Vec::new()
    }

    /// Returns the text of value 0 of a key, which replaces `${canary}` in those scripts.
    fn script_canary(&self, _key: u64) -> String {
        String::new()
    }

    /// Returns a session for the requests of those scripts.
    fn session(&self, _protocol: Protocol, _node: u16) -> Option<Box<dyn ScriptSession>> {
        None
    }

    /// Makes all subsequently created clients log the revision numbers (as in etcd) that the store's responses contain.
    /// Does nothing if the store has no revisions.
    fn record_revisions(&self, _log: RevisionLog) {}

    /// Returns a task that runs the `watch` workload's extra watchers on the first `nodes` nodes until the task is
    /// dropped. The watchers report to the revision log. A store with [`Capabilities::watches`] must implement this
    /// method. `slow` is the workload's `slow-watcher` option.
    fn extra_watchers(&self, _nodes: u16, _slow: bool, _rng: ChaCha8Rng) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

pub trait LeaderHint: Send + Sync {
    /// Returns the index of the leader, if known. It must be cheap, because it is called before every operation.
    fn leader(&self) -> Option<u16>;

    /// Returns true if followers may return stale values by design, so that reads must go to the leader.
    fn has_stale_followers(&self) -> bool {
        false
    }
}

//! The interface of a store to the client loop: a client per connection, and a way to make one.

use async_trait::async_trait;
use elle_rs::history::{Action, Kind, Value};
use serde::{Deserialize, Serialize};

use crate::client_error::ClientError;
use crate::object::ObjectAction;

/// In a history, the value for bytes that this suite never writes.
///
/// Workloads write small numbers counted from 1, so a checker sees a value from thin air. The bytes
/// themselves stand in the event's `error`.
pub const CORRUPT_VALUE: Value = Value::MAX;

/// How one operation ended, in the words of a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion<A = Action> {
    /// The operation took effect; the action holds the results.
    Ok(A),
    /// The operation took effect, but a result was never written: the action holds
    /// [`CORRUPT_VALUE`] for a value that could not be understood, and `note` describes it.
    /// Recorded as `ok`, with the note as its error.
    Corrupt { action: A, note: String },
    /// The operation certainly took no effect.
    Fail(ClientError),
    /// It is unknown whether the operation took effect.
    Info(ClientError),
}

impl<A> Completion<A> {
    /// How the history records it.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Completion::Ok(_) | Completion::Corrupt { .. } => Kind::Ok,
            Completion::Fail(_) => Kind::Fail,
            Completion::Info(_) => Kind::Info,
        }
    }

    /// Converts the action.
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

/// How clients talk to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    Grpc,
    Resp,
    Dynamo,
    S3,
    Sqs,
}

/// One connection's worth of a store's client.
///
/// It connects when first asked, reconnects by itself after an error, and never sends an operation
/// twice. A caller that gives up on [`invoke`](Client::invoke) drops the client too.
#[async_trait]
pub trait Client: Send {
    /// Does one operation. An error that may have had an effect is `Info`, never `Fail`.
    async fn invoke(&mut self, action: &Action) -> Completion;

    /// Does one operation on an object that is neither a register nor a list.
    async fn invoke_object(&mut self, _action: &ObjectAction) -> Completion<ObjectAction> {
        Completion::Fail(ClientError::unsupported())
    }

    /// The store's command for the action, if it has several for one purpose.
    fn command_name(&self, _action: &ObjectAction) -> Option<String> {
        None
    }
}

/// The operations that a store offers over one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Read and write of single keys: whether the store speaks the protocol at all.
    pub registers: bool,
    /// Write and get the old value in one step.
    pub swap: bool,
    pub compare_and_set: bool,
    /// Appends to lists and reads of whole lists, each in a transaction of its own.
    pub lists: bool,
    /// Several appends and list reads in one atomic step.
    pub transactions: bool,
    /// Counters, collections, strings that expire, and transactions on several kinds of objects.
    pub objects: bool,
    /// Reads of several keys in one atomic step, and transfers between two.
    pub multi_key: bool,
    pub streams: bool,
    /// Items that are added and removed by name, and listed by a prefix or partition.
    pub listings: bool,
    /// Queues with visibility timeouts.
    pub queues: bool,
    /// Whether one transaction may both append and read.
    pub mixed_transactions: bool,
    /// Reads that may give an older value.
    pub late_reads: bool,
    /// Adding a key in a transaction that compares a hundred others.
    pub inserts: bool,
    /// Watching keys, so that a client is told of each change.
    pub watches: bool,
    /// Whether what expires may stay for longer than it was given.
    pub late_expiry: bool,
}

impl Capabilities {
    /// Those of a protocol that the store does not speak.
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
    };
}

/// Makes clients of one running store.
pub trait Connect: Send + Sync {
    /// A client of the node at this position, which connects with its first operation.
    fn connect(&self, protocol: Protocol, node: u16) -> Box<dyn Client>;

    fn capabilities(&self, protocol: Protocol) -> Capabilities;
}

pub trait LeaderHint: Send + Sync {
    /// Position of the leader, if one is known. Cheap: asked before every operation.
    fn leader(&self) -> Option<u16>;
}

//! Operations on objects other than registers and lists, such as counters, collections, accounts and groups of
//! registers.
//!
//! Their histories use Jepsen's format, which the checker's models read.

use elle_rs::history::{Key, Step, Value};
use keyquake_record::KEYS_PER_WORKLOAD;
use serde_json::{Value as Json, json};

/// The balance of an account that was never written.
pub const OPENING_BALANCE: i64 = 100;

/// The kinds of collections. A set of expiring strings is treated as a collection, in which each string is either
/// present or absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CollectionKind {
    Set,
    /// A hash whose fields are the elements.
    Hash,
    /// A sorted set in which each element is its own score.
    SortedSet,
    List,
    Stream,
    /// One string key per element.
    Strings,
    /// A single string, which holds the most recently written element.
    String,
}

/// The precondition for writing a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutIf {
    Always,
    Absent,
    Present,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Collection {
    pub kind: CollectionKind,
    pub key: Key,
}

/// One access to a register within a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegisterStep {
    Read {
        key: Key,
        /// The value read, or `None` if the register was never written.
        value: Option<Value>,
    },
    Write {
        key: Key,
        value: Value,
    },
}

/// A message that a queue delivered to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub message: Value,
    /// The store's ID for the message.
    pub id: String,
    /// The receipt handle, with which the client acknowledges this delivery.
    pub receipt: String,
}

/// An operation on an object. Its result fields are filled in on completion.
///
/// If a store has several equivalent commands, `way` selects one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectAction {
    /// Adds 1 to a counter.
    Increment {
        key: Key,
        /// The counter's new value.
        count: Option<i64>,
    },
    Count {
        key: Key,
        count: Option<i64>,
    },
    /// Adds an element to a collection, optionally with a TTL in milliseconds.
    Add {
        to: Collection,
        element: Value,
        lifetime_ms: Option<u64>,
        /// Whether the element was new, if the store reports it.
        added: Option<bool>,
    },
    /// Sets the TTL of an element if it is present. Histories record this as a `contains` operation with a
    /// `lifetime-ms` field.
    Expire {
        of: Collection,
        element: Value,
        /// The new TTL in milliseconds, or `None` to keep the element indefinitely.
        lifetime_ms: Option<u64>,
        /// Whether the TTL is the same as before. If so, a store with leases can renew the existing lease.
        renews: bool,
        present: Option<bool>,
    },
    /// Inserts an element as a string key, in a transaction that also compares a hundred other keys.
    Insert {
        to: Collection,
        element: Value,
    },
    Remove {
        from: Collection,
        element: Value,
        /// Whether the element was present, if the store reports it.
        removed: Option<bool>,
    },
    /// Tests whether an element is present.
    Contains {
        of: Collection,
        element: Value,
        /// Selects one of the store's equivalent commands.
        way: u64,
        present: Option<bool>,
    },
    Elements {
        of: Collection,
        /// Selects one of the store's equivalent commands.
        way: u64,
        elements: Option<Vec<Value>>,
    },
    Size {
        of: Collection,
        size: Option<u64>,
    },
    /// Deletes an entire collection.
    Delete {
        of: Collection,
        /// Selects one of the store's equivalent commands.
        way: u64,
        /// Whether the collection existed.
        existed: Option<bool>,
    },
    /// Atomically deletes a collection and recreates it with one element.
    Renew {
        of: Collection,
        element: Value,
    },
    /// Sets a string key to `element` if `condition` holds.
    Put {
        to: Collection,
        element: Value,
        condition: PutIf,
        /// Whether the condition held.
        done: Option<bool>,
    },
    /// Atomically reads and writes registers.
    Txn {
        steps: Vec<RegisterStep>,
    },
    /// Atomically writes several keys, or reads all values that the node's watcher has received. Each key is modeled
    /// as a list to which every write appends its value.
    Watched {
        steps: Vec<Step>,
    },
    /// Transfers money between accounts with a script.
    Transfer {
        from: Key,
        to: Key,
        amount: i64,
    },
    Write {
        key: Key,
        value: Value,
    },
    /// Reads a register, allowing a stale value.
    LateRead {
        key: Key,
        /// The value read, or `None` if the register was never written.
        value: Option<Value>,
    },
    /// Atomically reads all accounts.
    Balances {
        /// Each account with its balance.
        accounts: Vec<(Key, Option<i64>)>,
    },
    /// Sends a message to a queue.
    Send {
        queue: Key,
        message: Value,
        /// The message group, within which a FIFO queue preserves order.
        group: Option<u64>,
    },
    /// Receives up to `most` messages, and hides them from other clients for `visibility_s` seconds.
    Receive {
        queue: Key,
        most: u64,
        visibility_s: u64,
        /// Whether the client will acknowledge the messages.
        acknowledges: bool,
        deliveries: Option<Vec<Delivery>>,
    },
    /// Deletes a message that was received.
    Acknowledge {
        queue: Key,
        delivery: Delivery,
    },
    /// A request of a script, shortened for the history.
    Scripted {
        request: String,
        /// If the request has a canary, the key from which it was derived.
        canary_key: Option<Key>,
        /// For a wrong response, identifies the line and the response in the same way in every run.
        deviation: Option<String>,
    },
}

impl ObjectAction {
    /// Returns an action that receives one message but leaves it visible.
    pub fn peek(queue: Key) -> Self {
        Self::Receive {
            queue,
            most: 1,
            visibility_s: 0,
            acknowledges: false,
            deliveries: None,
        }
    }

    /// Returns the operation's name in histories.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Increment { .. } => "add-and-get",
            Self::Count { .. }
            | Self::Elements { .. }
            | Self::LateRead { .. }
            | Self::Balances { .. } => "read",
            Self::Write { .. } => "write",
            Self::Add { .. } | Self::Insert { .. } => "add",
            Self::Remove { .. } => "remove",
            Self::Contains { .. } | Self::Expire { .. } => "contains",
            Self::Size { .. } => "size",
            Self::Delete { .. } => "delete",
            Self::Renew { .. } => "renew",
            Self::Put { condition, .. } => match condition {
                PutIf::Always => "put",
                PutIf::Absent => "put-if-absent",
                PutIf::Present => "put-if-present",
            },
            Self::Txn { .. } | Self::Watched { .. } => "txn",
            Self::Transfer { .. } => "transfer",
            Self::Send { .. } => "send",
            Self::Receive { .. } => "receive",
            Self::Acknowledge { .. } => "acknowledge",
            Self::Scripted { .. } => "request",
        }
    }

    pub fn changes(&self) -> bool {
        match self {
            Self::Increment { .. }
            | Self::Add { .. }
            | Self::Expire { .. }
            | Self::Insert { .. }
            | Self::Remove { .. }
            | Self::Delete { .. }
            | Self::Renew { .. }
            | Self::Put { .. }
            | Self::Write { .. }
            | Self::Transfer { .. }
            | Self::Send { .. }
            | Self::Scripted { .. }
            | Self::Acknowledge { .. } => true,
            Self::Receive { visibility_s, .. } => *visibility_s > 0,
            Self::Count { .. }
            | Self::Contains { .. }
            | Self::Elements { .. }
            | Self::Size { .. }
            | Self::LateRead { .. }
            | Self::Balances { .. } => false,
            Self::Txn { steps } => {
                let mut steps = steps.iter();
                steps.any(|step| matches!(step, RegisterStep::Write { .. }))
            }
            Self::Watched { steps } => {
                let mut steps = steps.iter();
                steps.any(|step| matches!(step, Step::Append { .. }))
            }
        }
    }

    /// Returns the object's key, for histories that are checked key by key.
    pub fn key(&self) -> Option<Key> {
        match self {
            Self::Increment { key, .. }
            | Self::Count { key, .. }
            | Self::Write { key, .. }
            | Self::LateRead { key, .. }
            | Self::Send { queue: key, .. }
            | Self::Receive { queue: key, .. }
            | Self::Acknowledge { queue: key, .. } => Some(*key),
            Self::Add { to: of, .. }
            | Self::Insert { to: of, .. }
            | Self::Remove { from: of, .. }
            | Self::Contains { of, .. }
            | Self::Expire { of, .. }
            | Self::Elements { of, .. }
            | Self::Delete { of, .. }
            | Self::Renew { of, .. }
            | Self::Put { to: of, .. }
            | Self::Size { of, .. } => Some(of.key),
            Self::Txn { .. } | Self::Watched { .. } | Self::Transfer { .. } => None,
            Self::Scripted { canary_key, .. } => *canary_key,
            // The workload's own bank has no key. Any other bank is identified by its first account.
            Self::Balances { accounts } => accounts
                .first()
                .map(|(first, _)| *first)
                .filter(|first| first % KEYS_PER_WORKLOAD != 0),
        }
    }

    pub(crate) fn element(&self) -> Option<Value> {
        match self {
            Self::Add { element, .. }
            | Self::Insert { element, .. }
            | Self::Remove { element, .. }
            | Self::Renew { element, .. }
            | Self::Put { element, .. }
            | Self::Expire { element, .. }
            | Self::Contains { element, .. } => Some(*element),
            _ => None,
        }
    }

    /// Returns the `lifetime-ms` field of an operation that sets a TTL. It is 0 if the operation removes the TTL.
    pub(crate) fn lifetime_field(&self) -> Option<u64> {
        match self {
            Self::Add { lifetime_ms, .. } => *lifetime_ms,
            Self::Expire { lifetime_ms, .. } => Some(lifetime_ms.unwrap_or(0)),
            _ => None,
        }
    }

    /// Returns the `value` field of the invocation.
    pub(crate) fn invocation_value(&self) -> Json {
        match self {
            Self::Increment { .. } => json!(1),
            Self::Count { .. }
            | Self::Elements { .. }
            | Self::Size { .. }
            | Self::Delete { .. }
            | Self::LateRead { .. }
            | Self::Balances { .. } => Json::Null,
            Self::Write { value, .. } => json!(value),
            Self::Add { element, .. }
            | Self::Insert { element, .. }
            | Self::Remove { element, .. }
            | Self::Renew { element, .. }
            | Self::Put { element, .. }
            | Self::Expire { element, .. }
            | Self::Contains { element, .. } => json!(element),
            Self::Txn { steps } => steps.iter().map(|step| spell(step, false)).collect(),
            Self::Watched { steps } => steps.iter().map(|step| spell_list(step, false)).collect(),
            Self::Transfer { from, to, amount } => {
                json!({"from": from, "to": to, "amount": amount})
            }
            Self::Send { message, group, .. } => json!({"message": message, "group": group}),
            Self::Receive { visibility_s, .. } => json!({"visibility-ms": visibility_s * 1_000}),
            Self::Acknowledge { delivery, .. } => json!({"message": delivery.message}),
            Self::Scripted { request, .. } => json!(request),
        }
    }

    /// Returns the `value` field of the completion.
    pub(crate) fn completion_value(&self) -> Json {
        match self {
            Self::Increment { count, .. } | Self::Count { count, .. } => json!(count),
            Self::Add { added: flag, .. }
            | Self::Remove { removed: flag, .. }
            | Self::Delete { existed: flag, .. }
            | Self::Put { done: flag, .. }
            | Self::Expire { present: flag, .. }
            | Self::Contains { present: flag, .. } => json!(flag),
            Self::Elements { elements, .. } => json!(elements),
            Self::Size { size, .. } => json!(size),
            Self::Txn { steps } => steps.iter().map(|step| spell(step, true)).collect(),
            Self::Watched { steps } => steps.iter().map(|step| spell_list(step, true)).collect(),
            Self::LateRead { value, .. } => json!(value),
            Self::Write { .. }
            | Self::Insert { .. }
            | Self::Renew { .. }
            | Self::Transfer { .. }
            | Self::Send { .. }
            | Self::Scripted { .. }
            | Self::Acknowledge { .. } => self.invocation_value(),
            Self::Receive { deliveries, .. } => deliveries
                .iter()
                .flatten()
                .map(|one| json!({"message": one.message, "id": one.id}))
                .collect(),
            Self::Balances { accounts } => accounts
                .iter()
                .map(|(account, balance)| (account.to_string(), json!(balance)))
                .collect(),
        }
    }
}

/// Formats a register step as Jepsen does. A read has no value until it completes.
fn spell(step: &RegisterStep, is_done: bool) -> Json {
    match step {
        RegisterStep::Read { key, value } => json!(["r", key, value.filter(|_| is_done)]),
        RegisterStep::Write { key, value } => json!(["w", key, value]),
    }
}

/// Formats a list step as Jepsen does.
fn spell_list(step: &Step, is_done: bool) -> Json {
    match step {
        Step::Read { key, list } => json!(["r", key, list.as_ref().filter(|_| is_done)]),
        Step::Append { key, value } => json!(["append", key, value]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_value_appears_only_in_completion() {
        let read = ObjectAction::Txn {
            steps: vec![
                RegisterStep::Read {
                    key: 1,
                    value: Some(4),
                },
                RegisterStep::Write { key: 1, value: 9 },
            ],
        };
        assert_eq!(
            read.invocation_value().to_string(),
            r#"[["r",1,null],["w",1,9]]"#
        );
        assert_eq!(
            read.completion_value().to_string(),
            r#"[["r",1,4],["w",1,9]]"#
        );
    }
}

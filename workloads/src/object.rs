//! Operations on objects that are neither registers nor lists: counters, collections, accounts, groups of
//! registers. Their histories are written in Jepsen's terms, for the models of the checker.

use elle_rs::history::{Key, Step, Value};
use serde_json::{Value as Json, json};

/// The balance of an account that was never written.
pub const OPENING_BALANCE: i64 = 100;

/// The kinds of collections. Strings that expire count as one: an element is there, or it is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CollectionKind {
    Set,
    /// A hash; its elements are fields.
    Hash,
    /// A sorted set; the score of an element is the element.
    SortedSet,
    List,
    Stream,
    /// Strings, one for each element.
    Strings,
    /// One string: it holds the element that was put into it last.
    String,
}

/// What a string must be for a new element to be put into it.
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
        /// `None` if the register was never written.
        value: Option<Value>,
    },
    Write {
        key: Key,
        value: Value,
    },
}

/// A message that a queue has given to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub message: Value,
    /// The store's name for the message.
    pub id: String,
    /// The store's name for this delivery, by which the client acknowledges it.
    pub receipt: String,
}

/// An operation on an object, with its results once it is done.
///
/// Stores have several commands for one purpose: `way` picks among them.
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
    /// Puts an element into a collection, for ever or for some milliseconds.
    Add {
        to: Collection,
        element: Value,
        lifetime_ms: Option<u64>,
        /// Whether the element was new, if the store says so.
        added: Option<bool>,
    },
    /// Adds a string, one element of several, in a transaction that also compares a hundred others.
    Insert {
        to: Collection,
        element: Value,
    },
    Remove {
        from: Collection,
        element: Value,
        /// Whether the element was there, if the store says so.
        removed: Option<bool>,
    },
    /// Asks for one element.
    Contains {
        of: Collection,
        element: Value,
        /// Picks the command.
        way: u64,
        present: Option<bool>,
    },
    Elements {
        of: Collection,
        /// Picks the command.
        way: u64,
        elements: Option<Vec<Value>>,
    },
    Size {
        of: Collection,
        size: Option<u64>,
    },
    /// Deletes a whole collection.
    Delete {
        of: Collection,
        /// Picks the command.
        way: u64,
        /// Whether there was one.
        existed: Option<bool>,
    },
    /// Deletes a whole collection and makes it anew with one element, in one atomic step.
    Renew {
        of: Collection,
        element: Value,
    },
    /// Replaces the element of a string.
    Put {
        to: Collection,
        element: Value,
        condition: PutIf,
        /// Whether the condition held.
        done: Option<bool>,
    },
    /// Reads and writes registers in one atomic step.
    Txn {
        steps: Vec<RegisterStep>,
    },
    /// Writes several keys in one atomic step, or reads all values that a watcher at the node was told of. A key is
    /// the list of its values: each write appends one.
    Watched {
        steps: Vec<Step>,
    },
    /// Moves money between accounts by a script.
    Transfer {
        from: Key,
        to: Key,
        amount: i64,
    },
    Write {
        key: Key,
        value: Value,
    },
    /// Reads a register; an older value is correct too.
    LateRead {
        key: Key,
        /// `None` if the register was never written.
        value: Option<Value>,
    },
    /// Reads all accounts in one atomic step.
    Balances {
        /// Each account with its balance.
        accounts: Vec<(Key, Option<i64>)>,
    },
    /// Puts a message into a queue.
    Send {
        queue: Key,
        message: Value,
        /// The messages of a FIFO queue keep their order within their group.
        group: Option<u64>,
    },
    /// Takes up to `most` messages of a queue, and hides them from others for some seconds.
    Receive {
        queue: Key,
        most: u64,
        visibility_s: u64,
        /// Whether the client goes on to acknowledge them.
        acknowledges: bool,
        deliveries: Option<Vec<Delivery>>,
    },
    /// Deletes a message that was received.
    Acknowledge {
        queue: Key,
        delivery: Delivery,
    },
}

impl ObjectAction {
    /// A receive of one message that leaves it visible.
    pub fn peek(queue: Key) -> Self {
        Self::Receive {
            queue,
            most: 1,
            visibility_s: 0,
            acknowledges: false,
            deliveries: None,
        }
    }

    /// The name in histories.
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
            Self::Contains { .. } => "contains",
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
        }
    }

    pub fn changes(&self) -> bool {
        match self {
            Self::Increment { .. }
            | Self::Add { .. }
            | Self::Insert { .. }
            | Self::Remove { .. }
            | Self::Delete { .. }
            | Self::Renew { .. }
            | Self::Put { .. }
            | Self::Write { .. }
            | Self::Transfer { .. }
            | Self::Send { .. }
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

    /// The object's key, in a history that is judged key by key.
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
            | Self::Elements { of, .. }
            | Self::Delete { of, .. }
            | Self::Renew { of, .. }
            | Self::Put { to: of, .. }
            | Self::Size { of, .. } => Some(of.key),
            Self::Txn { .. }
            | Self::Watched { .. }
            | Self::Transfer { .. }
            | Self::Balances { .. } => None,
        }
    }

    pub(crate) fn element(&self) -> Option<Value> {
        match self {
            Self::Add { element, .. }
            | Self::Insert { element, .. }
            | Self::Remove { element, .. }
            | Self::Renew { element, .. }
            | Self::Put { element, .. }
            | Self::Contains { element, .. } => Some(*element),
            _ => None,
        }
    }

    /// The value in the invocation.
    pub(crate) fn asked(&self) -> Json {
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
            | Self::Contains { element, .. } => json!(element),
            Self::Txn { steps } => steps.iter().map(|step| spell(step, false)).collect(),
            Self::Watched { steps } => steps.iter().map(|step| spell_list(step, false)).collect(),
            Self::Transfer { from, to, amount } => {
                json!({"from": from, "to": to, "amount": amount})
            }
            Self::Send { message, group, .. } => json!({"message": message, "group": group}),
            Self::Receive { visibility_s, .. } => json!({"visibility-ms": visibility_s * 1_000}),
            Self::Acknowledge { delivery, .. } => json!({"message": delivery.message}),
        }
    }

    /// The value in the completion.
    pub(crate) fn answered(&self) -> Json {
        match self {
            Self::Increment { count, .. } | Self::Count { count, .. } => json!(count),
            Self::Add { added: said, .. }
            | Self::Remove { removed: said, .. }
            | Self::Delete { existed: said, .. }
            | Self::Put { done: said, .. }
            | Self::Contains { present: said, .. } => json!(said),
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
            | Self::Acknowledge { .. } => self.asked(),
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

/// A step as Jepsen writes it. The value of a read is not known when it is sent.
fn spell(step: &RegisterStep, is_done: bool) -> Json {
    match step {
        RegisterStep::Read { key, value } => json!(["r", key, value.filter(|_| is_done)]),
        RegisterStep::Write { key, value } => json!(["w", key, value]),
    }
}

/// The same for lists.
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
    fn a_read_has_its_value_only_in_the_completion() {
        let read = ObjectAction::Txn {
            steps: vec![
                RegisterStep::Read {
                    key: 1,
                    value: Some(4),
                },
                RegisterStep::Write { key: 1, value: 9 },
            ],
        };
        assert_eq!(read.asked().to_string(), r#"[["r",1,null],["w",1,9]]"#);
        assert_eq!(read.answered().to_string(), r#"[["r",1,4],["w",1,9]]"#);
    }
}

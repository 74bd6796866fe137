//! A workload: its complete description, in one value beside its generator, and its options.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use elle_rs::history::{Action, Key, Value};
use rand_chacha::ChaCha8Rng;
use serde::{Serialize, Serializer};

use crate::client::{Capabilities, Protocol};
use crate::load::Load;
use crate::object::{Delivery, ObjectAction};
use crate::operation::Operation;
use crate::sizes::LENGTH_USUAL_MAX;
use crate::target::Target;

/// A workload. A new one is a file with such a value in it, and a line in
/// [`WORKLOADS`](crate::WORKLOADS).
pub struct Workload {
    /// The name in plans.
    pub name: &'static str,
    /// The default protocol.
    pub protocol: Protocol,
    /// The default of operations per second.
    pub rate: f64,
    /// The default number of logical clients.
    pub clients: u32,
    /// The default number of keys in use.
    pub keys: u32,
    /// The options that other workloads don't have.
    pub own_options: &'static [&'static str],
    /// A call that the workload needs and the store lacks, and another choice that would help.
    pub lacks: fn(&WorkloadOptions, Capabilities) -> Option<(&'static str, &'static str)>,
    /// Makes the source of actions, with keys from this one on.
    pub generator: fn(&WorkloadOptions, Capabilities, Key, ChaCha8Rng) -> Box<dyn Generator>,
    /// Reads a key back. For an object that is read in parts, the number picks the part.
    pub read: fn(&WorkloadOptions, Key, u64) -> Operation,
    /// The checker's model of the workload's own history; `None` for registers and lists, which
    /// stand in the history of the run.
    pub model: Option<&'static str>,
}

impl PartialEq for Workload {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl fmt::Debug for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

impl Serialize for Workload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}

/// A workload's source of actions.
pub trait Generator: Send {
    /// The next action, for a client that has seen `seen`; `None` once all keys of the workload are
    /// used up (after hundreds of millions of appends).
    fn next(&mut self, seen: &KnownValues) -> Option<Operation>;

    /// All keys that the actions so far can have touched.
    fn keys(&self) -> Range<Key>;
}

/// What one client has learned from its operations.
#[derive(Clone, Debug, Default)]
pub struct KnownValues {
    /// The last value of each key.
    values: HashMap<Key, Value>,
    /// The element that the client added last to each collection, unless it has tried to remove that.
    added: HashMap<Key, Value>,
    /// The messages that the client is to acknowledge, with their queues.
    unacknowledged: VecDeque<(Key, Delivery)>,
}

impl KnownValues {
    /// Notes an operation that came back `ok`.
    pub fn note(&mut self, action: &Action) {
        match action {
            Action::Read {
                key,
                value: Some(value),
            }
            | Action::Write { key, value }
            | Action::Swap { key, value, .. }
            | Action::Cas {
                key,
                value,
                swapped: true,
                ..
            } => {
                self.values.insert(*key, *value);
            }
            // Another client wrote since: the known value is out of date.
            Action::Cas { key, .. } | Action::Read { key, .. } => {
                self.values.remove(key);
            }
            Action::Txn { .. } => {}
        }
    }

    pub fn value(&self, key: Key) -> Option<Value> {
        self.values.get(&key).copied()
    }

    /// Notes an operation on an object that came back `ok`.
    pub(crate) fn note_object(&mut self, action: &ObjectAction) {
        match action {
            ObjectAction::Receive {
                queue,
                acknowledges: true,
                deliveries: Some(deliveries),
                ..
            } => self
                .unacknowledged
                .extend(deliveries.iter().map(|one| (*queue, one.clone()))),
            ObjectAction::Add {
                to,
                element,
                added: Some(true),
                ..
            } => drop(self.added.insert(to.key, *element)),
            ObjectAction::Remove { from, .. } => drop(self.added.remove(&from.key)),
            ObjectAction::Acknowledge { .. } => drop(self.unacknowledged.pop_front()),
            _ => {}
        }
    }

    /// After an error the client leaves its elements and messages alone, as one does that has crashed.
    pub(crate) fn forget_objects(&mut self) {
        self.added.clear();
        self.unacknowledged.clear();
    }

    pub(crate) fn last_added(&self, collection: Key) -> Option<Value> {
        self.added.get(&collection).copied()
    }

    pub(crate) fn next_acknowledgement(&self) -> Option<Operation> {
        let (queue, delivery) = self.unacknowledged.front()?.clone();
        Some(ObjectAction::Acknowledge { queue, delivery }.into())
    }
}

pub(crate) const CAS: &str = "cas";
pub(crate) const APPENDS_PER_KEY: &str = "appends-per-key";
pub(crate) const LARGE_VALUES: &str = "large-values";
pub(crate) const LONGEST_VALUE: &str = "longest-value";

#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadOptions {
    pub name: &'static Workload,
    pub protocol: Protocol,
    pub target: Target,
    /// Operations that arrive per second, whether or not earlier ones are done.
    pub rate: f64,
    /// Logical clients: at most this many operations are open at once.
    pub clients: u32,
    /// Keys in use at any moment.
    pub keys: u32,
    /// An operation without an answer after this is `info`.
    pub op_timeout: Duration,
    /// Clients at each node that only read, beside the others.
    pub readers: u32,
    /// How long readers wait for an answer.
    pub patience: Duration,
    /// Clients that read a key that they have changed at once through the next node.
    pub relays: u32,
    pub load: Load,
    /// `register` only: also compare-and-set with the last value the client saw.
    pub cas: bool,
    /// `register` only: some values are empty, and some have up to 12 MB.
    pub large_values: bool,
    /// `register` only: no value has more bytes than this.
    pub longest_value: u64,
    /// Connections that are opened at once, send a read and are dropped before the answer.
    pub quitters: u32,
    /// `append` only: a key with this many appends is replaced by a fresh one.
    pub appends_per_key: u32,
}

impl WorkloadOptions {
    pub fn of(name: &'static Workload) -> Self {
        Self {
            name,
            protocol: name.protocol,
            // A client of a node that is cut off or paused waits; with `Any`, all clients would
            // soon wait for that node, and the run would not show what the others do.
            target: Target::Each,
            rate: name.rate,
            clients: name.clients,
            keys: name.keys,
            op_timeout: Duration::from_secs(1),
            readers: 0,
            patience: Duration::from_secs(5),
            relays: 0,
            load: Load::Steady,
            cas: false,
            large_values: false,
            longest_value: LENGTH_USUAL_MAX,
            quitters: 0,
            appends_per_key: 64,
        }
    }
}

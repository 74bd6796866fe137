//! The definition of a workload, its generator trait, and its options.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use elle_rs::history::{Action, Key, Value};
use keyquake_invariants::ObjectModel;
use keyquake_record::REJECTION_CLASSES;
use rand_chacha::ChaCha8Rng;
use serde::{Serialize, Serializer};

use crate::client::{Capabilities, Protocol};
use crate::client_error::ClientError;
use crate::load::Load;
use crate::object::{Collection, Delivery, ObjectAction};
use crate::operation::Operation;
use crate::sizes::LENGTH_USUAL_MAX;
use crate::target::Target;

/// The definition of a workload.
///
/// To add a workload, define a static of this type in a new file, and list it in [`WORKLOADS`](crate::WORKLOADS).
pub struct Workload {
    /// The name used in plans.
    pub name: &'static str,
    /// The default protocol.
    pub protocol: Protocol,
    /// The default rate in operations per second.
    pub rate: f64,
    /// The default number of logical clients.
    pub clients: u32,
    /// The default number of active keys.
    pub keys: u32,
    /// The options that this workload accepts in addition to the common ones.
    pub own_options: &'static [&'static str],
    /// If the workload requires an operation that the store does not support, returns that operation and a hint for the
    /// error message.
    pub missing_operation:
        fn(&WorkloadOptions, Capabilities) -> Option<(&'static str, &'static str)>,
    /// Creates the generator, whose keys start at the given key.
    pub generator: fn(&WorkloadOptions, Capabilities, Key, ChaCha8Rng) -> Box<dyn Generator>,
    /// Returns an operation that reads a key. The last argument varies the read, for example by selecting which element
    /// of a collection to test.
    pub read: fn(&WorkloadOptions, Key, u64) -> Operation,
    /// The checker model for the workload's own history. It is `None` for registers and lists, which are recorded in
    /// the run's main history.
    pub model: Option<ObjectModel>,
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

/// Generates the operations of a workload.
pub trait Generator: Send {
    /// Returns the next operation for a client that has observed `seen`. Returns `None` once the workload has used
    /// all of its keys, which takes hundreds of millions of appends.
    fn next(&mut self, seen: &KnownValues) -> Option<Operation>;

    /// Returns the range of keys that the operations so far may have accessed.
    fn keys(&self) -> Range<Key>;
}

/// The state that one client has observed through its operations.
#[derive(Clone, Debug, Default)]
pub struct KnownValues {
    /// The last observed value of each key.
    values: HashMap<Key, Value>,
    /// The element that the client last added to each collection, unless it has since tried to remove it.
    added: HashMap<Key, Value>,
    /// An element that this client added, with its TTL in milliseconds. The client may change that TTL.
    expiring: Option<(Collection, Value, u64)>,
    /// The messages that the client has yet to acknowledge, with their queues.
    unacknowledged: VecDeque<(Key, Delivery)>,
    /// The first value that the store rejected since the last successful write.
    rejected: Option<Value>,
    /// A rejected value, if the last operation was the first successful write after it.
    pub(crate) repeatable: Option<Value>,
}

impl KnownValues {
    /// Records how an operation completed. `written` is its value, if it is a write.
    pub(crate) fn note_outcome(&mut self, written: Option<Value>, error: Option<&ClientError>) {
        self.repeatable = None;
        let Some(value) = written else { return };
        match error {
            None => self.repeatable = self.rejected.take(),
            Some(error) if REJECTION_CLASSES.contains(&error.kind.class()) => {
                self.rejected.get_or_insert(value);
            }
            Some(_) => {}
        }
    }

    /// Records an operation that completed as `ok`.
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
            // Another client has written since, so the known value is stale.
            Action::Cas { key, .. } | Action::Read { key, .. } => {
                self.values.remove(key);
            }
            Action::Txn { .. } => {}
        }
    }

    pub fn value(&self, key: Key) -> Option<Value> {
        self.values.get(&key).copied()
    }

    /// Records an object operation that completed as `ok`.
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
                lifetime_ms: Some(lifetime_ms),
                ..
            } => self.expiring = self.expiring.or(Some((*to, *element, *lifetime_ms))),
            // The client stops changing an element's TTL after anything other than a successful renewal.
            ObjectAction::Expire {
                renews, present, ..
            } => {
                self.expiring = self.expiring.filter(|_| *renews && *present == Some(true));
            }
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

    /// Forgets the elements that the client added and the messages that it has not acknowledged. This is called after
    /// an error, to behave like a client that crashed.
    pub(crate) fn forget_objects(&mut self) {
        self.added.clear();
        self.expiring = None;
        self.unacknowledged.clear();
    }

    pub(crate) fn last_added(&self, collection: Key) -> Option<Value> {
        self.added.get(&collection).copied()
    }

    pub(crate) fn expiring(&self) -> Option<(Collection, Value, u64)> {
        self.expiring
    }

    pub(crate) fn next_acknowledgement(&self) -> Option<Operation> {
        let (queue, delivery) = self.unacknowledged.front()?.clone();
        Some(ObjectAction::Acknowledge { queue, delivery }.into())
    }
}

pub(crate) const CAS: &str = "cas";
pub(crate) const APPENDS_PER_KEY: &str = "appends-per-key";
pub(crate) const EXTRA_WATCHERS: &str = "extra-watchers";
pub(crate) const SLOW_WATCHER: &str = "slow-watcher";
pub(crate) const LARGE_VALUES: &str = "large-values";
pub(crate) const LONGEST_VALUE: &str = "longest-value";

#[derive(Clone, Debug, PartialEq)]
pub struct WorkloadOptions {
    pub name: &'static Workload,
    pub protocol: Protocol,
    pub target: Target,
    /// The arrival rate in operations per second, regardless of whether earlier operations have completed.
    pub rate: f64,
    /// Whether arrivals are skipped while the store cannot keep up.
    pub backoff: bool,
    /// The number of logical clients, which limits the number of concurrent operations.
    pub clients: u32,
    /// The number of keys that are active at any time.
    pub keys: u32,
    /// The timeout after which an operation is recorded as `info`.
    pub op_timeout: Duration,
    /// The number of additional read-only clients per node.
    pub readers: u32,
    /// How long readers wait for a response.
    pub patience: Duration,
    /// The number of clients that follow each write with an immediate read of the same key through the next node.
    pub relays: u32,
    pub load: Load,
    /// How long after the start of the main phase the workload sends its first operation.
    pub starts_at: Duration,
    /// Whether to also use compare-and-set with the last value that the client observed. Only for `register`.
    pub cas: bool,
    /// Whether values vary in size and [content](crate::varied). Those of `register` range from empty to 12 MiB.
    pub large_values: bool,
    /// The maximum size of a value in bytes. Only for `register`.
    pub longest_value: u64,
    /// The number of concurrent connections that send a read and disconnect before the response.
    pub quitters: u32,
    /// The number of operations that arrive together. At a low rate, operations would otherwise rarely overlap.
    pub batch: u32,
    /// Whether to add watchers that test deletions, start revisions, slow reads, progress notifications and
    /// compaction. Only for `watch`.
    pub extra_watchers: bool,
    /// Like `extra_watchers`, but adds a watcher that stays behind, and bursts of compactions.
    pub slow_watcher: bool,
    /// The number of appends after which a key is replaced by a new one. Only for `append`.
    pub appends_per_key: u32,
}

impl WorkloadOptions {
    pub fn of(name: &'static Workload) -> Self {
        Self {
            name,
            protocol: name.protocol,
            // Clients block on a partitioned or paused node. With `Any`, all clients would soon be waiting for that
            // node, and the run would not exercise the other nodes.
            target: Target::Each,
            rate: name.rate,
            backoff: true,
            clients: name.clients,
            keys: name.keys,
            op_timeout: Duration::from_secs(1),
            readers: 0,
            patience: Duration::from_secs(5),
            relays: 0,
            load: Load::Steady,
            starts_at: Duration::ZERO,
            cas: false,
            large_values: false,
            longest_value: LENGTH_USUAL_MAX,
            quitters: 0,
            batch: 1,
            extra_watchers: false,
            slow_watcher: false,
            appends_per_key: 64,
        }
    }
}

//! Triggers, which start a fault or step when an event occurs instead of at a fixed time.
//!
//! A trigger is armed just before the preceding entry with `at` is applied. Triggers before the first such entry are
//! armed at the start of the run. A condition that is already true when the trigger is armed does not fire it.

pub(crate) mod armed;
mod between;
mod responses;
pub(crate) mod timeout;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{HeldStep, StepPattern, WriteTrap, node_name};
use keyquake_record::StoreProgress;

/// The default timeout of a trigger.
const WITHIN: Duration = Duration::from_secs(10);

/// The trigger of an entry, with its timeout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct When {
    pub trigger: Trigger,
    /// The timeout. It runs while the trigger can fire or, for `between`, once the call is sent. The default is 10 s.
    /// `during` and `sent` have no timeout, because they stop waiting when the step that sends the call has finished.
    /// `applying` always has the default.
    pub within: Option<Duration>,
}

/// An event in a run. The calls and queries are defined by a [`Catalogue`](crate::Catalogue).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// `{ during = "CALL" }`: the call or task has been sent, and its response has not arrived.
    During(String),
    /// `{ sent = "CALL" }`: the call or task has been sent, whether or not its response has arrived.
    Sent(String),
    /// `{ between = "CALL" }`: one member reports the result of the call, and another does not yet.
    Between {
        call: &'static str,
        /// The query whose result the call changes.
        question: &'static str,
    },
    /// `{ applying = "CALL" }`: the entry's target starts to write the result of the call to its sidecar. Its process is
    /// stopped there until the fault has been applied. For an online key rotation, the trigger instead fires when the
    /// step first sees the new key version.
    Applying(&'static str),
    /// `{ operations = 2000 }`: the workloads have completed this many operations in total.
    Operations(u64),
    /// `{ log = "text", node = "n2" }`: a node logs a line that contains the text.
    Log {
        text: String,
        /// `None` matches any node.
        node: Option<u16>,
    },
    /// `{ answer = "leader", node = "n1" }`: a node's response to a query changes.
    Answer {
        question: &'static str,
        /// `None` matches any node.
        node: Option<u16>,
    },
    /// `{ file = "sidecar.json", event = "renamed", node = "n1" }`: a node modifies one of its files. Its process is
    /// blocked in that operation until the fault has been applied.
    File {
        step: StepPattern,
        /// `None` means the first node of the entry's target.
        node: Option<u16>,
    },
}

pub(crate) struct Fired {
    /// When the event was observed.
    pub(crate) since: Instant,
    /// A description of the event, for the evidence.
    pub(crate) what: String,
    pub(crate) held: Option<Held>,
}

/// A process that is blocked until the fault has been applied. Dropping the value releases it.
pub(crate) enum Held {
    Disk { _step: HeldStep, operation: String },
    Sidecar { _trap: Arc<WriteTrap> },
}

impl Held {
    /// Returns the disk operation in which a file trigger blocks the process.
    pub(crate) fn disk_operation(&self) -> Option<String> {
        match self {
            Held::Disk { operation, .. } => Some(operation.clone()),
            Held::Sidecar { .. } => None,
        }
    }
}

/// The Raft progress that a node reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub leads: bool,
    /// The index of the last entry in the node's log.
    pub last_log: u64,
    /// The index of the last entry that the node has applied.
    pub applied: u64,
    /// The index of the last entry in the node's newest snapshot. Its log starts after this entry.
    pub snapshot: u64,
}

/// Provides the state that triggers and replays poll. Queries must be cheap and have no side effects.
#[async_trait]
pub trait Watcher: Send + Sync {
    /// Returns the number of operations that all workloads have completed so far.
    fn operations_done(&self) -> u64;

    /// Returns the last known state of the store, without querying it.
    fn store_progress(&self) -> StoreProgress {
        StoreProgress::default()
    }

    /// Returns how long the entry at this position must still wait, because the store has recovered later than planned.
    fn recovery_delay(&self, _entry: usize) -> Duration {
        Duration::ZERO
    }

    /// Makes the workloads wait once this many writes have been acknowledged, until the limit is removed.
    fn limit_writes(&self, _limit: Option<u64>) {}

    /// Sends a query to a node. Fails if the node does not respond in time. A reply that there is no value, or that the
    /// query is unsupported, counts as a response.
    async fn query(&self, node: u16, query: &str) -> Result<String, String>;

    /// Checks whether the store supports [`Watcher::progress`].
    fn reports_progress(&self) -> bool {
        true
    }

    /// Returns a node's progress. Fails if the node does not respond in time.
    async fn progress(&self, node: u16) -> Result<Progress, String>;
}

impl When {
    /// Returns the longest time that the trigger may take to fire once it is armed, as far as the plan determines it.
    pub(crate) fn waits_at_most(&self) -> Duration {
        match self.trigger {
            Trigger::During(_) | Trigger::Sent(_) | Trigger::Applying(_) => Duration::ZERO,
            _ => self.within.unwrap_or(WITHIN),
        }
    }
}

impl Trigger {
    /// Returns the call to which the trigger refers. That call must precede the trigger in the plan.
    pub(crate) fn call(&self) -> Option<&str> {
        match self {
            Trigger::During(call) | Trigger::Sent(call) => Some(call.as_str()),
            Trigger::Between { call, .. } | Trigger::Applying(call) => Some(*call),
            _ => None,
        }
    }

    /// Returns whether the entry's target is resolved before the trigger is armed. That is the case if the trigger
    /// watches the target, or waits for a call that leaves no time to find the leader. Other triggers may take a long
    /// time to fire, and the leader may change in the meantime.
    pub(crate) fn resolves_target_early(&self) -> bool {
        self.call().is_some() || matches!(self, Trigger::File { node: None, .. })
    }

    pub(crate) fn node(&self) -> Option<u16> {
        match self {
            Trigger::Log { node, .. }
            | Trigger::Answer { node, .. }
            | Trigger::File { node, .. } => *node,
            _ => None,
        }
    }
}

/// Describes the event as a clause in the past tense.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |node: &Option<u16>| node.map_or_else(|| "any node".to_owned(), node_name);
        match self {
            Trigger::During(call) | Trigger::Sent(call) => write!(f, "{call} was sent"),
            Trigger::Between { call, .. } => write!(f, "the first member applied {call}"),
            Trigger::Applying(call) => write!(f, "the target started to apply {call}"),
            Trigger::Operations(count) => write!(f, "operation {count} completed"),
            Trigger::Log { text, node } => write!(f, "{} logged {text:?}", of(node)),
            Trigger::Answer {
                question: query,
                node,
            } => write!(f, "{query} of {} changed", of(node)),
            Trigger::File { step, node } => {
                let node = node.map_or_else(|| "the target".to_owned(), node_name);
                write!(f, "{node} performed `{step}`")
            }
        }
    }
}

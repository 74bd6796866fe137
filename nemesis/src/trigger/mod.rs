//! Triggers: events that a fault or a step waits for, rather than a time.
//!
//! A trigger is armed when the entry with `at` before it in the plan begins, right before that is
//! applied; those before the first such entry are armed at the start. A condition that held already
//! when it was armed does not fire it.

mod answers;
pub(crate) mod armed;
mod between;

use std::fmt;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{HeldStep, StepPattern, node_name};

/// How long a trigger may take to fire, unless the plan says otherwise.
const WITHIN: Duration = Duration::from_secs(10);

/// The trigger of an entry, with its time limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct When {
    pub trigger: Trigger,
    /// How long the trigger may take from when it is armed (for `between`: from when the call was
    /// sent); by default 10 s. `during` ends with its call.
    pub within: Option<Duration>,
}

/// An event in a run. Calls and questions are those of a [`Catalogue`](crate::Catalogue).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// `{ during = "CALL" }`: the call was sent, and its answer is still out.
    During(&'static str),
    /// `{ between = "CALL" }`: a member shows the result of the call, and another one does not yet.
    Between {
        call: &'static str,
        /// The question with another answer after the call.
        question: &'static str,
    },
    /// `{ operations = 2000 }`: so many operations of all workloads were completed.
    Operations(u64),
    /// `{ log = "text", node = "n2" }`: a node's log gets a line that contains the text.
    Log {
        text: String,
        /// `None` is any node.
        node: Option<u16>,
    },
    /// `{ answer = "leader", node = "n1" }`: a node's own answer changes.
    Answer {
        question: &'static str,
        /// `None` is any node.
        node: Option<u16>,
    },
    /// `{ file = "sidecar.json", event = "renamed", node = "n1" }`: a node changes a file of its
    /// own. Its process is held there until the fault is in force.
    File { step: StepPattern, node: u16 },
}

pub(crate) struct Fired {
    /// When the event happened, as far as that can be seen from here.
    pub(crate) since: Instant,
    /// The event, for the record.
    pub(crate) what: String,
    /// The process that is held until the fault is in force, and the disk operation at which it is held.
    pub(crate) held: Option<(HeldStep, String)>,
}

/// A node's progress, by its own answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub leads: bool,
    /// The last entry of the node's log.
    pub last_log: u64,
    /// The last entry that the node has applied.
    pub applied: u64,
    /// The last entry in the node's newest snapshot, behind which its log begins.
    pub snapshot: u64,
}

/// Answers the questions of triggers. Asking changes nothing, and must be cheap.
#[async_trait]
pub trait Watcher: Send + Sync {
    /// How many operations of all workloads were completed so far.
    fn operations_done(&self) -> u64;

    /// A node's own answer; `Err` without an answer in time. To have no value, or not to know the
    /// question, is an answer.
    async fn answer(&self, node: u16, question: &str) -> Result<String, String>;

    /// A node's progress; `Err` without an answer in time.
    async fn progress(&self, node: u16) -> Result<Progress, String>;
}

impl When {
    /// How long the trigger may take once it is armed, as a plan can know it.
    pub(crate) fn waits_at_most(&self) -> Duration {
        match self.trigger {
            Trigger::During(_) => Duration::ZERO,
            _ => self.within.unwrap_or(WITHIN),
        }
    }
}

impl Trigger {
    /// The call that the trigger belongs to, which has to stand before it.
    pub(crate) fn call(&self) -> Option<&'static str> {
        match self {
            Trigger::During(call) | Trigger::Between { call, .. } => Some(call),
            _ => None,
        }
    }

    pub(crate) fn node(&self) -> Option<u16> {
        match self {
            Trigger::Log { node, .. } | Trigger::Answer { node, .. } => *node,
            Trigger::File { node, .. } => Some(*node),
            _ => None,
        }
    }
}

/// The event, as a sentence.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |node: &Option<u16>| node.map_or_else(|| "any node".to_owned(), node_name);
        match self {
            Trigger::During(call) => write!(f, "{call} was sent"),
            Trigger::Between { call, .. } => write!(f, "the first member showed {call}"),
            Trigger::Operations(count) => write!(f, "operation {count} was done"),
            Trigger::Log { text, node } => write!(f, "the log of {} said {text:?}", of(node)),
            Trigger::Answer { question, node } => write!(f, "{question} of {} changed", of(node)),
            Trigger::File { step, node } => write!(f, "{} did {step}", node_name(*node)),
        }
    }
}

//! Histories, which record the operations and faults of a run in a single order.
//!
//! The terminology is Jepsen's. An operation is *invoked*, and completes as `ok` (it took effect), `fail` (it
//! definitely did not) or `info` (its outcome is unknown).

use serde::{Deserialize, Serialize};

mod decompressed;
pub mod file;
pub mod pairs;
pub mod stream;
pub mod words;

/// A key number. Each client encodes it as its store requires.
pub type Key = u64;

/// A written value. Workloads write each value at most once per key.
pub type Value = u64;

/// One entry of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// An invocation or completion by a client.
    Op(Op),
    /// A change in the state of a fault, with the observation that confirms it.
    Fault(FaultEvent),
    /// The start of a phase of the run.
    Phase(PhaseEvent),
    /// The exit of a node that was not killed by a fault.
    Exit(ExitEvent),
    /// The observed and allowed outcomes of an operator step. Added in file format version 2.
    Outcome(OutcomeEvent),
    /// The start or end of a planned outage. Added in file format version 2.
    Outage(OutageEvent),
}

/// An invocation or a completion of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// Nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// The logical process. A process has at most one open operation, and never invokes another one after an `info`.
    pub process: u32,
    /// The kind of the event.
    pub kind: Kind,
    /// The request (on `Invoke`) or the response (on `Ok`).
    pub action: Action,
    /// The index of the node that received the request, starting at 0.
    pub node: Option<u16>,
    /// The class and message of the error that caused a `fail` or `info`.
    pub error: Option<String>,
}

/// The four kinds of operation events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// The client is about to send the request.
    Invoke,
    /// The operation took effect, and `action` holds the response.
    Ok,
    /// The operation definitely did not take effect.
    Fail,
    /// The operation is indeterminate. It may take effect at any later time, or never.
    Info,
}

/// What an operation does. Results are `None` except in an `Ok` event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Reads a register.
    Read {
        /// The register to read.
        key: Key,
        /// The value that was read. `None` if the key does not exist or the event is not an `Ok`.
        value: Option<Value>,
    },
    /// Writes a register unconditionally.
    Write {
        /// The register to write.
        key: Key,
        /// The new value.
        value: Value,
    },
    /// Atomically writes a register and returns its previous value (`SET … GET`).
    Swap {
        /// The register to write.
        key: Key,
        /// The new value.
        value: Value,
        /// The previous value. `None` if the key did not exist or the event is not an `Ok`.
        old: Option<Value>,
    },
    /// Compares and sets a register. On `Ok`, `swapped` reports whether the key had the `expected` value.
    Cas {
        /// The register to compare and set.
        key: Key,
        /// The value that the key must have for the write to happen.
        expected: Value,
        /// The value to write if the key has the expected value.
        value: Value,
        /// Whether the new value was written. Meaningful only on `Ok`.
        swapped: bool,
    },
    /// A list-append transaction, whose steps take effect atomically.
    Txn {
        /// The steps of the transaction, in order.
        steps: Vec<Step>,
    },
}

impl Action {
    /// Returns the key of a single-key operation, or `None` for a transaction.
    pub fn key(&self) -> Option<Key> {
        match *self {
            Action::Read { key, .. }
            | Action::Write { key, .. }
            | Action::Swap { key, .. }
            | Action::Cas { key, .. } => Some(key),
            Action::Txn { .. } => None,
        }
    }
}

/// One step of a list-append transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Appends `value` to the list at `key`.
    Append {
        /// The list to append to.
        key: Key,
        /// The new last element.
        value: Value,
    },
    /// Reads the entire list.
    Read {
        /// The list to read.
        key: Key,
        /// The elements, oldest first, or `None` if the result is unknown.
        list: Option<Vec<Value>>,
    },
}

/// A state change in the lifecycle of a fault: armed → effective → healed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultEvent {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// Nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// The index of the fault in the plan, starting at 0.
    pub fault: u32,
    /// The fault's name in the plan (`kill`, `pause`, `partition-halves`, …).
    pub name: String,
    /// The indexes of the target nodes.
    pub nodes: Vec<u16>,
    /// The state that the fault has reached.
    pub step: FaultStep,
    /// The observation that confirms or refutes that the state change took effect.
    pub evidence: String,
}

/// The states of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FaultStep {
    /// The fault is about to be applied, and the action that undoes it has been recorded in the heal journal on disk.
    Armed,
    /// The fault was observed to be in effect.
    Effective,
    /// The fault was applied, but no observation confirms that it took effect.
    Ineffective,
    /// The fault was undone, and an observation confirms it.
    Healed,
    /// The fault could not be undone.
    HealFailed,
}

/// The start of a phase.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PhaseEvent {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// Nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// The phase that starts here.
    pub phase: Phase,
}

/// The exit of a node that was not killed by a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitEvent {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// When the exit was noticed, in nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// The index of the node, starting at 0.
    pub node: u16,
    /// A description of how the process exited, such as `exited with code 1`.
    pub ending: String,
}

/// The observed and allowed outcomes of an operator step.
///
/// Outcomes use the rollout model's terms (`accepted`, `refused NAME`, `halts NAME`, `serves`, …).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeEvent {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// When the outcome became known, in nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// The index of the operator step in the plan, starting at 0.
    pub fault: u32,
    /// The invariant that is violated if the observed outcome is not allowed, such as `ROL-GATE`.
    pub invariant: String,
    /// A description of the step or node that the outcome belongs to.
    pub subject: String,
    /// The node index if this is the outcome of a node's process, such as a halt, or `None` if it is the outcome of an
    /// operator's request.
    pub node: Option<u16>,
    /// The allowed outcomes.
    pub expected: Vec<String>,
    /// The rule that allows these outcomes.
    pub because: String,
    /// The observed outcome.
    pub observed: String,
    /// The evidence for the observed outcome.
    pub evidence: String,
}

/// The start or end of a planned outage, during which the cluster cannot serve requests because a majority of nodes is
/// not allowed to apply committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutageEvent {
    /// The position in the history, strictly increasing across all events.
    pub index: u64,
    /// Nanoseconds since the start of the run, on a monotonic clock.
    pub time_ns: u64,
    /// `true` at the start of the outage, and `false` at its end.
    pub begins: bool,
    /// A human-readable reason for the outage.
    pub reason: String,
}

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Phase {
    /// The workloads and the nemesis are running.
    Main,
    /// All faults are healed, every node is up, and each key is read back.
    Final,
    /// The history is complete. If this phase is missing, the run was interrupted.
    End,
}

impl Event {
    /// Returns the position of the event in its history.
    pub fn index(&self) -> u64 {
        match self {
            Event::Op(op) => op.index,
            Event::Fault(fault) => fault.index,
            Event::Phase(phase) => phase.index,
            Event::Exit(exit) => exit.index,
            Event::Outcome(outcome) => outcome.index,
            Event::Outage(outage) => outage.index,
        }
    }

    /// Returns the time of the event, in nanoseconds since the start of the run.
    pub fn time_ns(&self) -> u64 {
        match self {
            Event::Op(op) => op.time_ns,
            Event::Fault(fault) => fault.time_ns,
            Event::Phase(phase) => phase.time_ns,
            Event::Exit(exit) => exit.time_ns,
            Event::Outcome(outcome) => outcome.time_ns,
            Event::Outage(outage) => outage.time_ns,
        }
    }
}

//! Records of faults and steps.

use std::time::Duration;

use keyquake_invariants::Invariant;
use keyquake_record::{FaultFacts, FaultStep, OutcomeFacts};

use crate::kind::FaultKind;

/// A state that a fault has come to, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultRecord {
    /// Position of the fault in the schedule, from 0.
    pub fault: u32,
    /// The name in the schedule; for a step with its details (`admin rotate`).
    pub name: String,
    /// Positions of the nodes that the fault is aimed at.
    pub nodes: Vec<u16>,
    /// `Armed` comes first, then `Effective` or `Ineffective`. A fault that loses its effect while it is held becomes
    /// `Ineffective` too. `Healed` or `HealFailed` always comes last.
    pub state: FaultStep,
    pub facts: FaultFacts,
    /// The time from the trigger to the start of the injection. Set only in the record that follows the injection.
    pub after_trigger: Option<Duration>,
    pub evidence: String,
}

/// The outcome of an operator's step, or of a node because of it, with the outcomes that were
/// allowed. Outcomes are spelled as plans and histories do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutcomeRecord {
    /// Position of the step in the schedule, from 0.
    pub fault: u32,
    /// The invariant that another outcome breaks.
    pub invariant: Invariant,
    pub facts: OutcomeFacts,
    /// The node, for the outcome of a single process.
    pub node: Option<u16>,
    /// The allowed outcomes.
    pub expected: Vec<String>,
    /// The rule that allows only these.
    pub because: String,
    pub observed: String,
    pub evidence: String,
}

/// Receives records, in the order they happen. None of the calls may block.
pub trait FaultSink: Send + Sync {
    fn record(&self, record: FaultRecord);
    /// Takes the outcome of an operator's step.
    fn outcome(&self, record: OutcomeRecord);
    /// Takes that the cluster can't serve by design (`begins`), or can again.
    fn outage(&self, begins: bool, reason: String);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultOutcome {
    /// Position of the fault in the schedule, from 0.
    pub fault: u32,
    pub kind: &'static FaultKind,
    /// Whether the fault was in force from its application to its healing.
    pub effective: bool,
    pub healed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleReport {
    /// Every fault that was begun, in order.
    pub faults: Vec<FaultOutcome>,
    /// The number of faults that the end of the run came before.
    pub not_reached: u32,
}

//! Records of faults and steps.

use std::time::Duration;

use keyquake_invariants::Invariant;
use keyquake_record::{FaultFacts, FaultStep, OutcomeFacts, StoreProgress, fault_number};

use crate::kind::FaultKind;

/// A state change of a fault, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultRecord {
    /// The zero-based index of the fault in the schedule.
    pub fault: u32,
    /// The name in the schedule, including the details of a step (`admin rotate`).
    pub name: String,
    /// The indexes of the target nodes.
    pub nodes: Vec<u16>,
    /// `Armed` comes first, then `Effective` or `Ineffective`. A fault that loses its effect before it is healed
    /// becomes `Ineffective` too. `Healed` or `HealFailed` always comes last.
    pub state: FaultStep,
    pub facts: FaultFacts,
    /// The time from the trigger to the start of the injection. Set only in the first record after the injection.
    pub after_trigger: Option<Duration>,
    pub evidence: String,
}

/// The observed and allowed outcomes of an operator step, or of a node that the step affected. Outcomes have the same
/// names as in plans and histories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutcomeRecord {
    /// The zero-based index of the step in the schedule.
    pub fault: u32,
    /// The invariant that is violated if the outcome is not one of the allowed outcomes.
    pub invariant: Invariant,
    pub facts: OutcomeFacts,
    /// The affected node, if this is the outcome of a single process.
    pub node: Option<u16>,
    /// The allowed outcomes.
    pub expected: Vec<String>,
    /// A sentence that explains why only these outcomes are allowed.
    pub because: String,
    pub observed: String,
    pub evidence: String,
}

/// Receives records in chronological order. The methods must not block.
pub trait FaultSink: Send + Sync {
    fn record(&self, record: FaultRecord);
    /// Records the state of the store at the start of an entry.
    fn started(&self, _fault: u32, _progress: StoreProgress) {}
    /// Records the outcome of an operator step.
    fn outcome(&self, record: OutcomeRecord);
    /// Records the start (`starts`) or end of a period in which the cluster is expected to be unavailable.
    fn outage(&self, starts: bool, reason: String);
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultOutcome {
    /// The zero-based index of the fault in the schedule.
    pub fault: u32,
    pub kind: &'static FaultKind,
    /// Whether the fault stayed in effect from its injection until it was healed.
    pub effective: bool,
    pub healed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScheduleReport {
    /// Every fault that was started, in schedule order.
    pub faults: Vec<FaultOutcome>,
    /// The number of faults that had not started when the run ended.
    pub not_reached: u32,
}

/// After this many faults have failed to heal, no further entry starts. The run can no longer be valid, and each
/// further fault would probably wait for the same broken node until it timed out.
pub(crate) const FAILED_HEALS_MAX: usize = 2;

impl ScheduleReport {
    /// Returns an explanation if entries were skipped because too many faults failed to heal.
    pub fn abandonment(&self) -> Option<String> {
        let unhealed: Vec<_> = self
            .faults
            .iter()
            .filter(|outcome| !outcome.healed)
            .map(|outcome| format!("fault {} ({})", fault_number(outcome.fault), outcome.kind))
            .collect();
        (unhealed.len() >= FAILED_HEALS_MAX && self.not_reached > 0).then(|| {
            format!(
                "{} failed to heal; skipped {} of {} faults and steps",
                unhealed.join(" and "),
                self.not_reached,
                self.faults.len() + self.not_reached as usize
            )
        })
    }
}

//! Notes, warnings and progress of a run for the program that makes it.

use std::time::Duration;

use keyquake_operator::Outcome;
use keyquake_workloads::Live;

/// Learns of a run while it goes on; `()` ignores it all. Called by the run's threads, which wait
/// until it returns.
pub trait Observer: Send + Sync {
    /// Something worth a line.
    fn note(&self, _text: &str) {}

    /// Something went wrong, and the run goes on.
    fn warn(&self, _error: &anyhow::Error) {}

    /// Where the run stands, several times a second; `None` when the workloads have ended.
    fn progress(&self, _state: Option<&RunState>) {}

    /// A fault or step of the plan has made progress.
    fn step(&self, _event: &StepEvent) {}

    /// The cluster is gone, and the run is being judged.
    fn judging(&self) {}
}

impl Observer for () {}

/// An event in the life of a fault or step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StepEvent {
    /// The time since the run started, on the same clock as the history and the report.
    pub elapsed: Duration,
    /// The position of the fault or step in [`Plan::faults`](keyquake_plan::Plan::faults).
    pub step: usize,
    /// The indexes of the targeted nodes. Empty for an outcome, which names its own node.
    pub nodes: Vec<u16>,
    /// What happened.
    pub change: StepChange,
}

/// What happened to a fault or step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum StepChange {
    /// The fault took effect, or the step has finished.
    Applied {
        /// The time from the trigger to the start of the injection, if there was a trigger.
        after_trigger: Option<Duration>,
    },
    /// It did not take effect, or lost its effect.
    Ineffective {
        /// The evidence, for a person.
        reason: String,
    },
    /// The fault was undone. This also follows a step or an ineffective fault, where there is nothing to undo.
    Healed,
    /// It could not be undone.
    HealFailed {
        /// The evidence, for a person.
        reason: String,
    },
    /// The store responded to a step, or a node reacted to it.
    Outcome {
        /// The node that reacted, or `None` for the step as a whole.
        node: Option<u16>,
        /// The observed outcome.
        outcome: Outcome,
        /// Whether the plan or the rollout model allows it.
        is_expected: bool,
    },
}

/// The state of a run at one moment.
#[derive(Clone, Debug)]
pub struct RunState {
    /// Time since the workloads began.
    pub elapsed: Duration,
    /// The workloads' counters.
    pub live: Live,
    /// The faults in force, if any.
    pub fault: Option<String>,
    /// The leader's name, if one is known.
    pub leader: Option<String>,
}

impl RunState {
    /// A run of which only the time is known.
    pub fn at(elapsed: Duration) -> RunState {
        RunState {
            elapsed,
            live: Live::default(),
            fault: None,
            leader: None,
        }
    }
}

//! Reports notes, warnings and progress to the caller of a run.

use std::time::Duration;

use keyquake_operator::Outcome;
use keyquake_record::RotationFacts;
use keyquake_workloads::Live;

/// Receives updates while a run is in progress. The implementation for `()` ignores them.
///
/// The methods are called on the run's threads, which block until they return.
pub trait Observer: Send + Sync {
    /// Receives a one-line informational message.
    fn note(&self, _text: &str) {}

    /// Receives an error that does not stop the run.
    fn warn(&self, _error: &anyhow::Error) {}

    /// Receives the state of the run several times per second, and `None` when the workloads have finished.
    fn progress(&self, _state: Option<&RunState>) {}

    /// Returns whether to compute the states for [`Observer::progress`].
    fn shows_progress(&self) -> bool {
        true
    }

    /// Called when a fault or step of the plan changes state.
    fn step(&self, _event: &StepEvent) {}

    /// Called after the cluster has been torn down, when checking starts.
    fn judging(&self) {}
}

impl Observer for () {}

/// A state change of a fault or step.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StepEvent {
    /// The time since the run started, on the same clock as the history and the report.
    pub elapsed: Duration,
    /// The position of the fault or step in [`Plan::faults`](keyquake_plan::Plan::faults).
    pub step: usize,
    /// The indexes of the targeted nodes. Empty for [`StepChange::Outcome`], which has its own `node` field.
    pub nodes: Vec<u16>,
    /// What happened.
    pub change: StepChange,
    /// The result of a key rotation that has just finished.
    pub rotation: Option<RotationFacts>,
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
    /// The fault or step did not take effect, or lost its effect.
    Ineffective {
        /// A human-readable description of what was observed.
        reason: String,
    },
    /// The fault was undone. This also follows a step or an ineffective fault, where there is nothing to undo.
    Healed,
    /// The fault could not be undone.
    HealFailed {
        /// A human-readable description of what was observed.
        reason: String,
    },
    /// The store responded to a step, or a node reacted to it.
    Outcome {
        /// The node that reacted, or `None` for the step as a whole.
        node: Option<u16>,
        /// The observed outcome.
        outcome: Outcome,
        /// Whether the plan or the rollout model allows this outcome.
        is_expected: bool,
    },
}

/// A snapshot of a run's progress.
#[derive(Clone, Debug)]
pub struct RunState {
    /// The time since the workloads started.
    pub elapsed: Duration,
    /// The workloads' counters.
    pub live: Live,
    /// The active faults, if any.
    pub fault: Option<String>,
    /// The leader's name, if one is known.
    pub leader: Option<String>,
}

impl RunState {
    /// Returns a state in which only the elapsed time is known.
    pub fn at(elapsed: Duration) -> RunState {
        RunState {
            elapsed,
            live: Live::default(),
            fault: None,
            leader: None,
        }
    }
}

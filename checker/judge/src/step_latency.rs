//! AVAIL: detects a slowdown that is only visible while operator steps run.
//!
//! A slow store also delays the steps, which can then fill the rest of the run. No fault-free period is left for the
//! comparison in [`crate::latency`], so this module compares latencies with the steps included.

use std::collections::BTreeSet;

use elle_rs::history::{Event, FaultEvent, FaultStep};
use keyquake_record::{Facts, StarvedTime};

use crate::expectations::{Expectations, FaultEffect};
use crate::latency::{LatencyTracker, Slowdown};

/// Collects operation latencies while no fault is active, including while operator steps run.
pub(crate) struct StepLatency {
    /// The names of operator steps, used to distinguish them from faults in the history.
    steps: BTreeSet<&'static str>,
    facts: Facts,
    active_faults: BTreeSet<u32>,
    /// When the last fault was healed, or else when the first operation started.
    since_ns: Option<u64>,
    latency: LatencyTracker,
}

impl StepLatency {
    pub fn new(expectations: &Expectations, busy: &[StarvedTime]) -> StepLatency {
        let effects = expectations.fault_effects.iter();
        let steps = effects.filter(|(_, effect)| *effect == FaultEffect::Step);
        StepLatency {
            steps: steps.map(|(name, _)| *name).collect(),
            facts: expectations.facts.clone(),
            active_faults: BTreeSet::new(),
            since_ns: None,
            latency: LatencyTracker::without(busy),
        }
    }

    /// Processes the next event. `all_started_ns` is the time by which all workloads have started.
    pub fn event(&mut self, event: &Event, all_started_ns: u64) {
        match event {
            Event::Op(op) if op.time_ns >= all_started_ns => {
                let since_ns = *self.since_ns.get_or_insert(op.time_ns);
                let period = self.active_faults.is_empty().then_some(since_ns..=u64::MAX);
                self.latency.operation(op, period);
            }
            Event::Fault(fault) => self.fault(fault),
            Event::Phase(phase) => self.latency.phase(phase.phase),
            _ => {}
        }
    }

    fn fault(&mut self, fault: &FaultEvent) {
        if self.steps.contains(&*self.facts.of_fault(fault).kind) {
            return;
        }
        if fault.step == FaultStep::Healed {
            self.active_faults.remove(&fault.fault);
            self.since_ns = Some(fault.time_ns);
        } else {
            self.active_faults.insert(fault.fault);
        }
    }

    pub fn slowdown(&self) -> Option<Slowdown> {
        self.latency.slowdown_during_steps()
    }
}

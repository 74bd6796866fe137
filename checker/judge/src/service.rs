//! AVAIL, after recovery: the store keeps serving while no fault is active.
//!
//! This module detects two kinds of outage in the middle of a fault-free period. In the first, all operations of a
//! workload stop succeeding. In the second, a node that exited or halted unexpectedly does not serve while the other
//! nodes do.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::slice;

use elle_rs::history::{Event, Kind, Op};
use keyquake_record::{Leadership, StarvedTime};

use crate::due::DueTimes;
use crate::expectations::Expectations;
use crate::fault_free::FaultFreePeriod;
use crate::finding::Finding;
use crate::latency::{LatencyTracker, Slowdown};
use crate::run::Workload;
use crate::service_stop::{Scope, ServiceStop, TRIED_MIN, Tried};
use crate::stalls::Stalls;
use crate::step_latency::StepLatency;
use crate::unserved::{ServiceEntry, UnservedTime};
use crate::unserved_majority::UnservedMajority;

/// The operations that were attempted since the last successful one.
#[derive(Default)]
struct FailedAttempts {
    /// The time of the last success, or of the node's exit. `None` if there was neither.
    since_ns: Option<u64>,
    /// The time of the first failure since `since_ns`. The recovery bound is measured from this time. Measuring from
    /// the last success would mistake a pause of the whole host for an outage, because many requests fail together
    /// after such a pause even though the next ones succeed.
    failed_ns: Option<u64>,
    tried: Tried,
    is_reported: bool,
}

impl FailedAttempts {
    fn due(since_ns: u64) -> Self {
        Self {
            since_ns: Some(since_ns),
            ..Self::default()
        }
    }

    fn restart(&mut self) {
        self.failed_ns = None;
        self.tried.clear();
    }

    fn succeeded(&mut self, now_ns: u64) {
        self.since_ns = Some(now_ns);
        self.is_reported = false;
        if self.tried.count > 0 {
            self.restart();
        }
    }

    /// Records a failure. Returns an outage if operations have been failing for longer than the recovery bound.
    fn failed(&mut self, scope: Scope, now_ns: u64, bound_ns: u64) -> Option<ServiceStop> {
        let since_ns = self.since_ns.filter(|_| !self.is_reported)?;
        let failed_ns = *self.failed_ns.get_or_insert(now_ns);
        let over = self.tried.count >= TRIED_MIN && now_ns.saturating_sub(failed_ns) > bound_ns;
        self.is_reported = over;
        over.then(|| ServiceStop {
            scope,
            since_ns,
            until_ns: now_ns,
            tried: self.tried.clone(),
            command: None,
            majority: Vec::new(),
        })
    }
}

/// The availability problems of a run.
pub(crate) struct Interruptions {
    /// The outages, in the order in which they exceeded the recovery bound. Outages that are summed over several
    /// fault-free periods come last.
    pub stops: Vec<ServiceStop>,
    /// The outages that occurred during faults, although a majority of the nodes was healthy.
    pub under_faults: Vec<ServiceStop>,
    /// Repeated stalls of the store or of a node.
    pub stalls: Option<Finding>,
    pub slowdown: Option<Slowdown>,
}

/// Finds availability problems, one event at a time.
pub(crate) struct Service<'a> {
    stops: Vec<ServiceStop>,
    unserved: UnservedTime<'a>,
    under_faults: UnservedMajority<'a>,
    stalls: Stalls<'a>,
    latency: LatencyTracker,
    step_latency: StepLatency,
    due: DueTimes<'a>,
    fault_free: Peekable<slice::Iter<'a, FaultFreePeriod>>,
    period: Option<&'a FaultFreePeriod>,
    workloads: [FailedAttempts; Workload::ALL.len()],
    exited: BTreeMap<u16, FailedAttempts>,
    bound_ns: u64,
}

impl<'a> Service<'a> {
    /// Creates the check. Responses during the `busy` periods are excluded from the latency comparison.
    pub fn new(due: DueTimes<'a>, busy: &[StarvedTime], expectations: &Expectations) -> Self {
        let bound_ns = expectations.recovery_bound_ns;
        Service {
            stops: Vec::new(),
            unserved: UnservedTime::new(due, bound_ns),
            under_faults: UnservedMajority::new(due.majorities, bound_ns),
            stalls: Stalls::new(due),
            latency: LatencyTracker::without(busy),
            step_latency: StepLatency::new(expectations, busy),
            due,
            fault_free: due.fault_free.iter().peekable(),
            period: None,
            workloads: Default::default(),
            exited: BTreeMap::new(),
            bound_ns,
        }
    }

    /// Processes the next event. `all_started_ns` is the time by which all workloads have started.
    pub fn event(&mut self, event: &Event, all_started_ns: u64) {
        if let Some(next) = self.fault_free.next_if(|next| next.from <= event.index()) {
            self.period = Some(next);
            // The `availability` module checks whether a workload recovers at the start of each fault-free period.
            self.workloads = Default::default();
            self.exited.values_mut().for_each(FailedAttempts::restart);
        }
        self.step_latency.event(event, all_started_ns);
        match event {
            Event::Op(op) => self.operation(op, all_started_ns),
            Event::Exit(exit) => {
                self.exited
                    .insert(exit.node, FailedAttempts::due(exit.time_ns));
            }
            // Stop tracking an earlier exit of these nodes, because this fault or step now explains any downtime.
            Event::Fault(fault) => self.exited.retain(|node, _| !fault.nodes.contains(node)),
            Event::Outcome(outcome) => self.exited.retain(|node, _| outcome.node != Some(*node)),
            Event::Phase(phase) => {
                self.latency.phase(phase.phase);
                self.stalls.phase(phase.phase);
                self.workloads.iter_mut().for_each(FailedAttempts::restart);
                self.exited.values_mut().for_each(FailedAttempts::restart);
            }
            Event::Outage(_) => {}
        }
    }

    pub fn finish(mut self, leaders: &[Leadership]) -> Interruptions {
        let changed = self
            .due
            .fault_free
            .iter()
            .filter(|period| period.fault.is_some());
        let changes: Vec<u64> = changed.map(|period| period.since_ns).collect();
        self.stops.extend(self.unserved.stops);
        let slowdown = self.latency.slowdown(&changes, leaders);
        Interruptions {
            stops: self.stops,
            under_faults: self.under_faults.stops,
            stalls: self.stalls.finding(),
            slowdown: slowdown.or_else(|| self.step_latency.slowdown()),
        }
    }

    fn operation(&mut self, op: &Op, all_started_ns: u64) {
        let entry = ServiceEntry::from(op);
        self.unserved.entry(&entry);
        self.under_faults.entry(&entry);
        self.stalls.operation(op);
        // A workload that starts late adds load, so earlier latencies are not comparable.
        if op.time_ns >= all_started_ns {
            let range =
                |period: &FaultFreePeriod| period.since_ns..=period.until_ns.unwrap_or(u64::MAX);
            self.latency.operation(op, self.period.map(range));
        }
        let now_ns = op.time_ns;
        let is_over =
            |period: &FaultFreePeriod| period.until_ns.is_some_and(|until| now_ns > until);
        if self.period.is_none_or(is_over) {
            return;
        }
        let workload = Workload::of(&op.action);
        let attempts = &mut self.workloads[workload as usize];
        match op.kind {
            Kind::Ok => attempts.succeeded(now_ns),
            Kind::Invoke if attempts.since_ns.is_some() => attempts.tried.add(op),
            Kind::Invoke => {}
            Kind::Fail | Kind::Info => {
                let stop = attempts.failed(Scope::Workload(workload), now_ns, self.bound_ns);
                self.stops.extend(stop);
            }
        }
        let Some(node) = op.node else { return };
        let Some(attempts) = self.exited.get_mut(&node) else {
            return;
        };
        match op.kind {
            Kind::Ok => {
                self.exited.remove(&node);
            }
            Kind::Invoke => attempts.tried.add(op),
            Kind::Fail | Kind::Info => {
                let stop = attempts.failed(Scope::Node(node), now_ns, self.bound_ns);
                self.stops.extend(stop);
            }
        }
    }
}

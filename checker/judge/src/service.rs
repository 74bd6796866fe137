//! AVAIL, once things run: service goes on as long as nothing is broken.
//!
//! Two things end it in the middle of a calm: no operation of a workload succeeds any more, or a
//! node that has ended or come to a standstill by itself does not serve, while the others go on.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::slice;

use elle_rs::history::{Event, Kind, Op};
use keyquake_record::{Leadership, StarvedTime};

use crate::calm::Calm;
use crate::due::DueTimes;
use crate::finding::Finding;
use crate::pace::{Pace, Slowdown};
use crate::run::Workload;
use crate::service_stop::{Scope, ServiceStop, TRIED_MIN, Tried};
use crate::stalls::Stalls;
use crate::unserved::{ServiceEntry, UnservedTime};
use crate::unserved_majority::UnservedMajority;

/// Operations that are tried, and do not succeed.
#[derive(Default)]
struct FailedAttempts {
    /// The last success, or the start of the node; `None` before either.
    since_ns: Option<u64>,
    /// When the first one had failed since. From then on it counts: where the whole machine stood still,
    /// failures come at once, and successes right behind them.
    failed_ns: Option<u64>,
    tried: Tried,
    told: bool,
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
        self.told = false;
        if self.tried.count > 0 {
            self.restart();
        }
    }

    /// One has failed: gives the stop, if the bound has gone by.
    fn failed(&mut self, scope: Scope, now_ns: u64, bound_ns: u64) -> Option<ServiceStop> {
        let since_ns = self.since_ns.filter(|_| !self.told)?;
        let failed_ns = *self.failed_ns.get_or_insert(now_ns);
        let over = self.tried.count >= TRIED_MIN && now_ns.saturating_sub(failed_ns) > bound_ns;
        self.told = over;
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

/// What was wrong with the service.
pub(crate) struct Interruptions {
    /// In the order in which their bounds had gone by; those that are added up over several calms last.
    pub stops: Vec<ServiceStop>,
    /// While faults lasted.
    pub under_faults: Vec<ServiceStop>,
    /// The store, or a node, that stopped again and again.
    pub stalls: Option<Finding>,
    pub slowdown: Option<Slowdown>,
}

/// Finds them, event by event.
pub(crate) struct Service<'a> {
    stops: Vec<ServiceStop>,
    unserved: UnservedTime<'a>,
    under_faults: UnservedMajority<'a>,
    stalls: Stalls<'a>,
    pace: Pace,
    due: DueTimes<'a>,
    calms: Peekable<slice::Iter<'a, Calm>>,
    calm: Option<&'a Calm>,
    workloads: [FailedAttempts; Workload::ALL.len()],
    ended: BTreeMap<u16, FailedAttempts>,
    bound_ns: u64,
}

impl<'a> Service<'a> {
    /// Answers in `busy` times say nothing of how fast the store is.
    pub fn new(due: DueTimes<'a>, busy: &[StarvedTime], bound_ns: u64) -> Self {
        Service {
            stops: Vec::new(),
            unserved: UnservedTime::new(due, bound_ns),
            under_faults: UnservedMajority::new(due.majorities, bound_ns),
            stalls: Stalls::new(due),
            pace: Pace::without(busy),
            due,
            calms: due.calms.iter().peekable(),
            calm: None,
            workloads: Default::default(),
            ended: BTreeMap::new(),
            bound_ns,
        }
    }

    pub fn event(&mut self, event: &Event) {
        if let Some(next) = self.calms.next_if(|next| next.from <= event.index()) {
            self.calm = Some(next);
            // Whether a workload comes back at all is told of each calm by itself.
            self.workloads = Default::default();
            self.ended.values_mut().for_each(FailedAttempts::restart);
        }
        match event {
            Event::Op(op) => self.operation(op),
            Event::Exit(exit) => {
                self.ended
                    .insert(exit.node, FailedAttempts::due(exit.time_ns));
            }
            // From here on it is that step's matter.
            Event::Fault(fault) => self.ended.retain(|node, _| !fault.nodes.contains(node)),
            Event::Outcome(outcome) => self.ended.retain(|node, _| outcome.node != Some(*node)),
            Event::Phase(phase) => {
                self.pace.phase(phase.phase);
                self.stalls.phase(phase.phase);
                self.workloads.iter_mut().for_each(FailedAttempts::restart);
                self.ended.values_mut().for_each(FailedAttempts::restart);
            }
            Event::Outage(_) => {}
        }
    }

    pub fn finish(mut self, leaders: &[Leadership]) -> Interruptions {
        let changed = self.due.calms.iter().filter(|calm| calm.fault.is_some());
        let changes: Vec<u64> = changed.map(|calm| calm.since_ns).collect();
        self.stops.extend(self.unserved.stops);
        Interruptions {
            stops: self.stops,
            under_faults: self.under_faults.stops,
            stalls: self.stalls.finding(),
            slowdown: self.pace.slowdown(&changes, leaders),
        }
    }

    fn operation(&mut self, op: &Op) {
        let entry = ServiceEntry::from(op);
        self.unserved.entry(&entry);
        self.under_faults.entry(&entry);
        self.stalls.operation(op);
        self.pace.operation(op, self.calm);
        let now_ns = op.time_ns;
        let is_over = |calm: &Calm| calm.until_ns.is_some_and(|until| now_ns > until);
        if self.calm.is_none_or(is_over) {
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
        let Some(attempts) = self.ended.get_mut(&node) else {
            return;
        };
        match op.kind {
            Kind::Ok => {
                self.ended.remove(&node);
            }
            Kind::Invoke => attempts.tried.add(op),
            Kind::Fail | Kind::Info => {
                let stop = attempts.failed(Scope::Node(node), now_ns, self.bound_ns);
                self.stops.extend(stop);
            }
        }
    }
}

//! AVAIL, across fault-free periods: each node serves each type of operation.
//!
//! Faults may follow each other so closely that no fault-free period is as long as the recovery bound. This module
//! therefore sums the fault-free time in which no operation succeeded, separately for the reads and writes of each
//! workload, and for each node.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, Op};
use keyquake_record::changes;

use crate::due::DueTimes;
use crate::fault_free::FaultFreePeriod;
use crate::halted::HaltedTimes;
use crate::run::Workload;
use crate::service_stop::{Scope, ServiceKind, ServiceStop, TRIED_MIN, Tried};

/// The longest gap between two failures that is counted in full toward an outage. Longer gaps are capped, because they
/// mean that no client was sending requests.
pub(crate) const GAP_MAX_NS: u64 = 1_500_000_000;

/// An invocation or completion from any history.
pub(crate) struct ServiceEntry {
    pub index: u64,
    pub time_ns: u64,
    pub kind: Kind,
    pub service: ServiceKind,
}

impl From<&Op> for ServiceEntry {
    fn from(op: &Op) -> ServiceEntry {
        ServiceEntry {
            index: op.index,
            time_ns: op.time_ns,
            kind: op.kind,
            service: ServiceKind {
                node: op.node,
                workload: Workload::of(&op.action).name(),
                changes: changes(&op.action),
            },
        }
    }
}

/// The failed operations since the last success.
#[derive(Default)]
struct Attempts {
    last_ok_ns: Option<u64>,
    /// The fault-free time since the first failure.
    unserved_ns: u64,
    /// The time of the last failure, measured on a clock that only advances during fault-free periods.
    failed_at: Option<u64>,
    tried: Tried,
    is_reported: bool,
}

/// Sums the fault-free time in which no operation succeeded, one event at a time.
pub(crate) struct UnservedTime<'a> {
    pub stops: Vec<ServiceStop>,
    fault_free: &'a [FaultFreePeriod],
    halted: &'a HaltedTimes,
    /// The number of fault-free periods that have started. `before_ns` is their total length, excluding the last one.
    started: usize,
    before_ns: u64,
    attempts: BTreeMap<ServiceKind, Attempts>,
    bound_ns: u64,
}

impl<'a> UnservedTime<'a> {
    pub fn new(due: DueTimes<'a>, bound_ns: u64) -> Self {
        UnservedTime {
            stops: Vec::new(),
            fault_free: due.fault_free,
            halted: due.halted,
            started: 0,
            before_ns: 0,
            attempts: BTreeMap::new(),
            bound_ns,
        }
    }

    /// Processes the next invocation or completion.
    pub fn entry(&mut self, entry: &ServiceEntry) {
        let (fault_free_ns, is_fault_free) = self.fault_free_time(entry.time_ns);
        let at_node = entry.service;
        let anywhere = ServiceKind {
            node: None,
            ..at_node
        };
        let at_node = Some(at_node).filter(|service| service.node.is_some());
        for service in [Some(anywhere), at_node].into_iter().flatten() {
            let attempts = self.attempts.entry(service).or_default();
            let is_halted = |node| self.halted.contain(node, entry.time_ns);
            if service.node.is_some_and(is_halted) {
                attempts.skip(fault_free_ns);
                continue;
            }
            let is_over = attempts.take(entry, fault_free_ns) > self.bound_ns;
            if is_fault_free
                && is_over
                && attempts.tried.count >= TRIED_MIN
                && !attempts.is_reported
            {
                attempts.is_reported = true;
                self.stops.push(ServiceStop {
                    scope: Scope::Kind(service),
                    since_ns: attempts.last_ok_ns.unwrap_or_default(),
                    until_ns: entry.time_ns,
                    tried: attempts.tried.clone(),
                    command: None,
                    majority: Vec::new(),
                });
            }
        }
    }

    /// Returns the total fault-free time up to `now_ns`, and whether `now_ns` is in a fault-free period.
    fn fault_free_time(&mut self, now_ns: u64) -> (u64, bool) {
        let length =
            |period: &FaultFreePeriod, now_ns| period.service_due_ns(now_ns, self.bound_ns);
        while let Some(next) = self
            .fault_free
            .get(self.started)
            .filter(|next| next.since_ns <= now_ns)
        {
            if let Some(last) = self.started.checked_sub(1) {
                self.before_ns += length(&self.fault_free[last], next.since_ns);
            }
            self.started += 1;
        }
        let Some(period) = self
            .started
            .checked_sub(1)
            .map(|last| &self.fault_free[last])
        else {
            return (0, false);
        };
        let is_fault_free = period.until_ns.is_none_or(|until| now_ns <= until);
        (self.before_ns + length(period, now_ns), is_fault_free)
    }
}

impl Attempts {
    /// Excludes the time since the last failed operation from the outage, because the node was expected to be down.
    fn skip(&mut self, fault_free_ns: u64) {
        self.failed_at = self.failed_at.map(|_| fault_free_ns);
    }

    /// Processes an invocation or completion, and returns how much fault-free time has passed without a successful
    /// operation.
    fn take(&mut self, entry: &ServiceEntry, fault_free_ns: u64) -> u64 {
        match entry.kind {
            Kind::Ok => {
                self.last_ok_ns = Some(entry.time_ns);
                self.unserved_ns = 0;
                self.failed_at = None;
                self.tried.clear();
                self.is_reported = false;
            }
            Kind::Invoke => self.tried.add_index(entry.index),
            Kind::Fail | Kind::Info => {
                let gap_ns = fault_free_ns - self.failed_at.unwrap_or(fault_free_ns);
                self.unserved_ns += gap_ns.min(GAP_MAX_NS);
                self.failed_at = Some(fault_free_ns);
            }
        }
        self.unserved_ns
    }
}

//! AVAIL, over several calms: each node serves each kind of operation.
//!
//! Faults may follow each other so closely that no calm between them is as long as the recovery bound.
//! So the calm time that goes by without a success is added up: for each workload, for its reads and its
//! changes, and for each node.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, Op};
use keyquake_record::changes;

use crate::calm::Calm;
use crate::due::DueTimes;
use crate::halted::HaltedTimes;
use crate::run::Workload;
use crate::service_stop::{Scope, ServiceKind, ServiceStop, TRIED_MIN, Tried};

/// More than this between two attempts is no time without service: there were no clients.
pub(crate) const GAP_MAX_NS: u64 = 1_500_000_000;

/// An invocation or a completion, whatever history it stands in.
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

/// Failed operations since the last success.
#[derive(Default)]
struct Attempts {
    last_ok_ns: Option<u64>,
    /// Calm time from the first failure on.
    unserved_ns: u64,
    /// When the last one failed, in calm time.
    failed_at: Option<u64>,
    tried: Tried,
    told: bool,
}

/// Adds the calm time up, event by event.
pub(crate) struct UnservedTime<'a> {
    pub stops: Vec<ServiceStop>,
    calms: &'a [Calm],
    halted: &'a HaltedTimes,
    /// The number of calms that have begun, and the length of all but the last.
    begun: usize,
    before_ns: u64,
    attempts: BTreeMap<ServiceKind, Attempts>,
    bound_ns: u64,
}

impl<'a> UnservedTime<'a> {
    pub fn new(due: DueTimes<'a>, bound_ns: u64) -> Self {
        UnservedTime {
            stops: Vec::new(),
            calms: due.calms,
            halted: due.halted,
            begun: 0,
            before_ns: 0,
            attempts: BTreeMap::new(),
            bound_ns,
        }
    }

    /// Takes the next invocation or completion.
    pub fn entry(&mut self, entry: &ServiceEntry) {
        let (calm_ns, is_calm) = self.calm_time(entry.time_ns);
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
                attempts.skip(calm_ns);
                continue;
            }
            let is_over = attempts.take(entry, calm_ns) > self.bound_ns;
            if is_calm && is_over && attempts.tried.count >= TRIED_MIN && !attempts.told {
                attempts.told = true;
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

    /// How much calm time there was until this operation, and whether it is in a calm.
    fn calm_time(&mut self, now_ns: u64) -> (u64, bool) {
        let length = |calm: &Calm, now_ns| calm.service_due_ns(now_ns, self.bound_ns);
        while let Some(next) = self
            .calms
            .get(self.begun)
            .filter(|next| next.since_ns <= now_ns)
        {
            if let Some(last) = self.begun.checked_sub(1) {
                self.before_ns += length(&self.calms[last], next.since_ns);
            }
            self.begun += 1;
        }
        let Some(calm) = self.begun.checked_sub(1).map(|last| &self.calms[last]) else {
            return (0, false);
        };
        let is_calm = calm.until_ns.is_none_or(|until| now_ns <= until);
        (self.before_ns + length(calm, now_ns), is_calm)
    }
}

impl Attempts {
    /// Leaves the calm time up to here out, as the node was down by design.
    fn skip(&mut self, calm_ns: u64) {
        self.failed_at = self.failed_at.map(|_| calm_ns);
    }

    /// Takes an entry; gives the calm time without a success.
    fn take(&mut self, entry: &ServiceEntry, calm_ns: u64) -> u64 {
        match entry.kind {
            Kind::Ok => {
                self.last_ok_ns = Some(entry.time_ns);
                self.unserved_ns = 0;
                self.failed_at = None;
                self.tried.clear();
                self.told = false;
            }
            Kind::Invoke => self.tried.add_index(entry.index),
            Kind::Fail | Kind::Info => {
                let gap_ns = calm_ns - self.failed_at.unwrap_or(calm_ns);
                self.unserved_ns += gap_ns.min(GAP_MAX_NS);
                self.failed_at = Some(calm_ns);
            }
        }
        self.unserved_ns
    }
}

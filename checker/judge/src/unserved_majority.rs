//! AVAIL, while faults last: a majority that they leave alone serves its clients, by each kind of operation.
//!
//! A fault may be over before the recovery bound is. So the time without a success is added up over the faults, and
//! only a success while a fault lasts ends it.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, words};
use keyquake_invariants::Anomaly;

use crate::cause;
use crate::finding::{Finding, Location};
use crate::majority::MajorityTime;
use crate::run::Run;
use crate::service_stop::{Scope, ServiceKind, ServiceStop, TRIED_MIN, Tried};
use crate::unserved::{GAP_MAX_NS, ServiceEntry};

/// Failed operations since the last success while a fault lasted.
#[derive(Default)]
struct Attempts {
    /// The last success at any time.
    last_ok_ns: Option<u64>,
    unserved_ns: u64,
    /// When the first one failed.
    since_ns: Option<u64>,
    /// When the last one failed, and in which of the times.
    failed: Option<(usize, u64)>,
    tried: Tried,
    told: bool,
}

/// Adds the time up, event by event.
pub(crate) struct UnservedMajority<'a> {
    pub stops: Vec<ServiceStop>,
    times: &'a [MajorityTime],
    /// The number of times that have begun.
    begun: usize,
    attempts: BTreeMap<ServiceKind, Attempts>,
    bound_ns: u64,
}

impl<'a> UnservedMajority<'a> {
    pub fn new(times: &'a [MajorityTime], bound_ns: u64) -> Self {
        UnservedMajority {
            stops: Vec::new(),
            times,
            begun: 0,
            attempts: BTreeMap::new(),
            bound_ns,
        }
    }

    /// Takes the next invocation or completion.
    pub fn entry(&mut self, entry: &ServiceEntry) {
        let Some(node) = entry.service.node.filter(|_| !self.times.is_empty()) else {
            return;
        };
        let has_begun = |next: &MajorityTime| next.since_ns <= entry.time_ns;
        while self.times.get(self.begun).is_some_and(has_begun) {
            self.begun += 1;
        }
        let last = self.begun.checked_sub(1).map(|last| &self.times[last]);
        let time = last.filter(|last| entry.time_ns <= last.until_ns);
        let anywhere = ServiceKind {
            node: None,
            ..entry.service
        };
        for service in [anywhere, entry.service] {
            let attempts = self.attempts.entry(service).or_default();
            let Some(time) = time else {
                if entry.kind == Kind::Ok {
                    attempts.last_ok_ns = Some(entry.time_ns);
                }
                continue;
            };
            let Some(&member_ns) = time.members.get(&node) else {
                continue;
            };
            let hit_ns = match service.node {
                Some(_) => member_ns,
                None => time.hit_ns(),
            };
            let has_recovered = entry.time_ns > hit_ns.saturating_add(self.bound_ns)
                || attempts.last_ok_ns.is_some_and(|last| last > hit_ns);
            attempts.take(entry, has_recovered.then_some(self.begun));
            let is_over = attempts.unserved_ns > self.bound_ns && attempts.tried.count >= TRIED_MIN;
            if is_over && !attempts.told {
                attempts.told = true;
                self.stops.push(ServiceStop {
                    scope: Scope::Kind(service),
                    since_ns: attempts.since_ns.unwrap_or(entry.time_ns),
                    until_ns: entry.time_ns,
                    tried: attempts.tried.clone(),
                    command: None,
                    majority: time.members.keys().copied().collect(),
                });
            }
        }
    }
}

impl Attempts {
    /// Takes an entry while a fault lasts; `due_in` is the number of that time if the cluster has recovered.
    fn take(&mut self, entry: &ServiceEntry, due_in: Option<usize>) {
        match entry.kind {
            Kind::Ok => {
                *self = Attempts {
                    last_ok_ns: Some(entry.time_ns),
                    ..Attempts::default()
                };
            }
            Kind::Invoke => self.tried.add_index(entry.index),
            Kind::Fail | Kind::Info => {
                let now = due_in.map(|time| (time, entry.time_ns));
                if let (Some((before, failed_ns)), Some((time, now_ns))) = (self.failed, now)
                    && before == time
                {
                    self.unserved_ns += (now_ns - failed_ns).min(GAP_MAX_NS);
                }
                self.since_ns = self.since_ns.or(now.map(|(_, now_ns)| now_ns));
                self.failed = now;
            }
        }
    }
}

/// What clients of a majority met with while faults lasted. If it was so on all of its nodes, they are not told one
/// by one.
pub(crate) fn findings(run: &Run<'_>, stops: &[ServiceStop], bound_ns: u64) -> Vec<Finding> {
    let is_told = |kind: ServiceKind| {
        let anywhere = Scope::Kind(ServiceKind { node: None, ..kind });
        kind.node.is_some() && stops.iter().any(|stop| stop.scope == anywhere)
    };
    let findings = stops.iter().filter_map(|stop| match stop.scope {
        Scope::Kind(kind) if !is_told(kind) => Some(finding(run, stop, kind, bound_ns)),
        _ => None,
    });
    findings.collect()
}

fn finding(run: &Run<'_>, stop: &ServiceStop, kind: ServiceKind, bound_ns: u64) -> Finding {
    let cause = cause::between(run, stop.since_ns, stop.until_ns);
    let cause = cause.map_or_else(String::new, |cause| format!(", when {}", cause.words));
    let majority = stop
        .majority
        .iter()
        .map(|node| words::node(*node).to_string());
    let majority = majority.collect::<Vec<_>>().join(", ");
    let explanation = format!(
        "no {kind} succeeded from {} on{cause}; until {} that was more than {} in which faults left a majority \
         alone ({majority}), and {} were tried there",
        words::time(stop.since_ns),
        words::time(stop.until_ns),
        words::time(bound_ns),
        stop.tried.count
    );
    Finding {
        anomaly: Anomaly::MajorityUnserved.into(),
        ops: stop.tried.first.clone(),
        explanation,
        time_ns: Some(stop.since_ns),
        location: kind.node.map(Location::of_node).unwrap_or_default(),
        ..Finding::default()
    }
}

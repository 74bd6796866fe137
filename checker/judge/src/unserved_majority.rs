//! AVAIL, during faults: while a majority of the nodes is healthy, it serves each type of operation.
//!
//! A fault may end before the recovery bound expires. The time without a successful operation is therefore summed over
//! several faults. Only a success during a fault resets the sum.

use std::collections::BTreeMap;

use elle_rs::history::{Kind, words};
use keyquake_invariants::Anomaly;
use keyquake_record::counted;

use crate::cause;
use crate::finding::{Finding, Location};
use crate::majority::MajorityTime;
use crate::run::{Run, seconds};
use crate::service_stop::{Scope, ServiceKind, ServiceStop, TRIED_MIN, Tried};
use crate::unserved::{GAP_MAX_NS, ServiceEntry};

/// The operations that have failed since an operation last succeeded while a fault was active.
#[derive(Default)]
struct Attempts {
    /// The time of the last success, whether or not a fault was active.
    last_ok_ns: Option<u64>,
    unserved_ns: u64,
    /// The time of the first failure.
    since_ns: Option<u64>,
    /// The index of the period in which the last operation failed, and the time of that failure.
    failed: Option<(usize, u64)>,
    tried: Tried,
    is_reported: bool,
}

/// Sums the time during faults in which no operation succeeded, one event at a time.
pub(crate) struct UnservedMajority<'a> {
    pub stops: Vec<ServiceStop>,
    times: &'a [MajorityTime],
    /// How many of the periods with a healthy majority have started so far.
    started: usize,
    attempts: BTreeMap<ServiceKind, Attempts>,
    bound_ns: u64,
}

impl<'a> UnservedMajority<'a> {
    pub fn new(times: &'a [MajorityTime], bound_ns: u64) -> Self {
        UnservedMajority {
            stops: Vec::new(),
            times,
            started: 0,
            attempts: BTreeMap::new(),
            bound_ns,
        }
    }

    /// Processes the next invocation or completion.
    pub fn entry(&mut self, entry: &ServiceEntry) {
        let Some(node) = entry.service.node.filter(|_| !self.times.is_empty()) else {
            return;
        };
        let has_started = |next: &MajorityTime| next.since_ns <= entry.time_ns;
        while self.times.get(self.started).is_some_and(has_started) {
            self.started += 1;
        }
        let last = self.started.checked_sub(1).map(|last| &self.times[last]);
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
            attempts.take(entry, has_recovered.then_some(self.started));
            let is_over = attempts.unserved_ns > self.bound_ns && attempts.tried.count >= TRIED_MIN;
            if is_over && !attempts.is_reported {
                attempts.is_reported = true;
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
    /// Processes an invocation or completion during a fault. `due_in` is the index of the current period with a healthy
    /// majority, or `None` if the cluster may still be recovering.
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

/// Returns the findings for the outages of a majority during faults. An outage of the whole majority is not also
/// reported for each node.
pub(crate) fn findings(run: &Run<'_>, stops: &[ServiceStop], bound_ns: u64) -> Vec<Finding> {
    let is_covered = |kind: ServiceKind| {
        let anywhere = Scope::Kind(ServiceKind { node: None, ..kind });
        kind.node.is_some() && stops.iter().any(|stop| stop.scope == anywhere)
    };
    let findings = stops.iter().filter_map(|stop| match stop.scope {
        Scope::Kind(kind) if !is_covered(kind) => Some(finding(run, stop, kind, bound_ns)),
        _ => None,
    });
    findings.collect()
}

fn finding(run: &Run<'_>, stop: &ServiceStop, kind: ServiceKind, bound_ns: u64) -> Finding {
    let cause = cause::between(run, stop.since_ns, stop.until_ns)
        .map_or_else(String::new, |cause| format!(", when {}", cause.description));
    let majority = stop
        .majority
        .iter()
        .map(|node| words::node(*node).to_string());
    let majority = majority.collect::<Vec<_>>().join(", ");
    let explanation = format!(
        "no {kind} succeeded from {} onward{cause}. By {}, the outage had lasted for more than {} while a majority \
         ({majority}) was healthy ({})",
        seconds(stop.since_ns),
        seconds(stop.until_ns),
        seconds(bound_ns),
        counted(stop.tried.count, "attempt")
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

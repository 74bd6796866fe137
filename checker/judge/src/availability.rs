//! AVAIL: while no fault is active, operations succeed within the recovery bound.
//!
//! Recovery is checked at the start of the run, and whenever the last active fault is healed. The next fault or the end
//! of the history may cut a fault-free period short. Such a period is skipped if no operation has succeeded and the
//! bound has not expired yet. Availability is not checked during an expected outage, that is, while the plan is
//! expected to stop a majority of the nodes from applying committed entries. The verdict mentions such outages. For a
//! workload that starts late, the bound is measured from the workload's start.
//!
//! After it has recovered, the store must keep serving ([`crate::service`]). A finding names the likely cause of the
//! outage ([`crate::cause`]), which may have occurred long before the outage was detected.

use elle_rs::history::{Event, Kind, OutcomeEvent, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{StarvedTime, counted};
use keyquake_rollout::Outcome;

use crate::cause::{self, Cause};
use crate::certified::Certified;
use crate::due::DueTimes;
use crate::expectations::Expectations;
use crate::fault_free::FaultFreePeriod;
use crate::finding::{Finding, Location};
use crate::judgement::{InvariantVerdict, Verdict};
use crate::late_starts::LateStarts;
use crate::run::{Checker, Run, Workload, inconclusive, seconds, valid, violated};
use crate::service::Service;
use crate::service_stop::{SHOWN, Scope, ServiceKind, ServiceStop};
use crate::unserved_majority;

const ID: Invariant = Invariant::Avail;

/// Checks availability twice: once over all fault-free periods, and once with the periods of CPU starvation excluded.
pub(crate) struct Availability<'a> {
    of_all: ObservedService<'a>,
    without_starved_times: Option<ObservedService<'a>>,
}

impl<'a> Availability<'a> {
    pub fn new(
        [due, without_starved_times]: [DueTimes<'a>; 2],
        expectations: &Expectations,
    ) -> Self {
        let observe = |due, busy| ObservedService::new(due, busy, expectations);
        let busy = busy_times(expectations);
        let is_busy = !busy.is_empty();
        Availability {
            of_all: observe(due, &[]),
            without_starved_times: is_busy.then(|| observe(without_starved_times, busy)),
        }
    }
}

impl Checker for Availability<'_> {
    fn event(&mut self, event: &Event) {
        self.of_all.event(event);
        if let Some(service) = &mut self.without_starved_times {
            service.event(event);
        }
    }

    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        expectations: &Expectations,
        _: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        let Availability {
            of_all,
            without_starved_times: other,
        } = *self;
        let verdict = of_all.verdict(run, expectations);
        without_starved_times(verdict, busy_times(expectations), || {
            other?.verdict(run, expectations)
        })
    }
}

/// Returns the periods in which the store's processes were short of CPU, which may explain slow responses.
fn busy_times(expectations: &Expectations) -> &[StarvedTime] {
    match &expectations.busy[..] {
        [] => &expectations.starved,
        busy => busy,
    }
}

/// Tracks whether clients' operations succeeded during a list of fault-free periods.
struct ObservedService<'a> {
    fault_free: &'a [FaultFreePeriod],
    service: Service<'a>,
    bound_ns: u64,
    starts: LateStarts,
    /// The recovery of each workload, for each period that has started.
    recoveries: Vec<[Recovery; Workload::ALL.len()]>,
}

impl<'a> ObservedService<'a> {
    fn new(due: DueTimes<'a>, busy: &[StarvedTime], expectations: &Expectations) -> Self {
        let bound_ns = expectations.recovery_bound_ns;
        ObservedService {
            fault_free: due.fault_free,
            service: Service::new(due, busy, expectations),
            bound_ns,
            starts: LateStarts::new(&expectations.workload_starts),
            recoveries: Vec::new(),
        }
    }

    fn event(&mut self, event: &Event) {
        self.starts.event(event);
        self.service.event(event, self.starts.last_ns());
        let has_started = |next: &FaultFreePeriod| event.index() >= next.from;
        while self
            .fault_free
            .get(self.recoveries.len())
            .is_some_and(has_started)
        {
            self.recoveries.push(Default::default());
        }
        let period = self.recoveries.len().checked_sub(1);
        let Some(period) = period.map(|last| &self.fault_free[last]) else {
            return;
        };
        let within_ns = period.recovers_within_ns(self.bound_ns);
        let recoveries = self.recoveries.last_mut().into_iter().flatten();
        for (workload, recovery) in Workload::ALL.into_iter().zip(recoveries) {
            let since_ns = period.since_ns.max(self.starts.start_ns(workload));
            recovery.take(event, period, workload, since_ns, within_ns);
        }
    }

    fn verdict(self, run: &Run<'_>, expectations: &Expectations) -> Option<InvariantVerdict> {
        if run.stats.workloads.is_empty() {
            return None;
        }
        let (fault_free, recoveries) = (self.fault_free, self.recoveries);
        let interruptions = self.service.finish(&expectations.leaders);
        let mut outages = Outages::default();
        let (mut checked, mut failed) = (0, 0);
        let mut longest = 0;
        let is_added_up = |stop: &ServiceStop| matches!(stop.scope, Scope::Kind(_));
        let stops = interruptions
            .stops
            .into_iter()
            .filter(|stop| !is_rejected_by_design(stop, expectations));
        let (mut added_up, stops): (Vec<_>, Vec<_>) = stops.partition(is_added_up);
        for stop in stops {
            checked += 1;
            failed += 1;
            outages.add(stop.scope, Some(stop.since_ns), || {
                service_stopped(run, &stop, expectations)
            });
        }
        for (period, recoveries) in fault_free.iter().zip(recoveries) {
            for (workload, recovery) in Workload::ALL.into_iter().zip(recoveries) {
                match recovery {
                    Recovery::After(ns) => {
                        checked += 1;
                        longest = longest.max(ns);
                    }
                    Recovery::Unknown | Recovery::Waiting(_) => {}
                    Recovery::Never(tried) => {
                        checked += 1;
                        failed += 1;
                        let last_ns = period.last_ns[workload as usize];
                        outages.add(Scope::Workload(workload), last_ns, || {
                            not_recovered(run, period, workload, &tried, expectations)
                        });
                    }
                }
            }
        }
        // Sort cluster-wide outages first, so that they suppress the findings for individual nodes.
        added_up.sort_by_key(|stop| matches!(stop.scope, Scope::Kind(kind) if kind.node.is_some()));
        for stop in added_up {
            let Scope::Kind(kind) = stop.scope else {
                continue;
            };
            if !outages.covers(kind) && !is_down_by_a_step(run, kind, &stop) {
                checked += 1;
                failed += 1;
                outages.add(stop.scope, Some(stop.since_ns), || {
                    not_served(run, &stop, kind, expectations)
                });
            }
        }
        let findings = outages.findings;
        let bound = seconds(expectations.recovery_bound_ns);
        if findings.is_empty()
            && let Some(verdict) =
                not_served_under_faults(run, &interruptions.under_faults, expectations)
        {
            return Some(verdict);
        }
        let periods = counted(fault_free.len(), "fault-free period");
        // Report stalls and slowdowns only if there was no outage, to avoid reporting the same problem twice.
        let is_served = findings.is_empty();
        let stalls = interruptions.stalls.filter(|_| is_served);
        let slowdown = interruptions.slowdown.filter(|_| is_served);
        Some(
            if let Some(slowdown) = slowdown.as_ref().filter(|one| one.is_certain) {
                let reason = "The store became slower during the run".to_owned();
                violated(ID, reason, vec![slowdown.finding()])
            } else if let Some(stalls) = stalls {
                let reason = "The store or one of its nodes stalled repeatedly".to_owned();
                violated(ID, reason, vec![stalls])
            } else if !findings.is_empty() {
                let reason = format!(
                    "A workload or node did not recover within {bound} ({failed} of {} failed)",
                    counted(checked, "recovery check")
                );
                violated(ID, reason, findings)
            } else if let Some(slowdown) = slowdown {
                inconclusive(ID, slowdown.doubt())
            } else if checked == 0 {
                let reason = format!(
                    "No fault-free period was long enough to check recovery (the run had {periods})"
                );
                inconclusive(ID, reason)
            } else {
                let (longest, outages) = (seconds(longest), by_design(run.events));
                let probe = match expectations.probes {
                    Some(_) => "",
                    None => {
                        "; availability during operator steps was not checked, because the run had no probe client"
                    }
                };
                let reason = format!(
                    "Available in {periods}; slowest recovery {longest}, limit {bound}{outages}{probe}"
                );
                valid(ID, reason)
            },
        )
    }
}

/// Discounts violations that CPU starvation may have caused.
///
/// `verdict` was computed without regard to host load. If it is violated, `again` repeats the check with the `starved`
/// periods excluded. If the violation then disappears, the verdict becomes inconclusive.
pub(crate) fn without_starved_times(
    verdict: Option<InvariantVerdict>,
    starved: &[StarvedTime],
    again: impl FnOnce() -> Option<InvariantVerdict>,
) -> Option<InvariantVerdict> {
    let is_violated = |one: &InvariantVerdict| one.verdict == Verdict::Violated;
    let violated = verdict.as_ref().filter(|one| is_violated(one));
    let Some(violated) = violated.filter(|_| !starved.is_empty()) else {
        return verdict;
    };
    let again = again().filter(is_violated);
    again.or_else(|| {
        Some(inconclusive(
            violated.id.as_str(),
            too_busy(&violated.reason, starved),
        ))
    })
}

/// Returns the reason for a verdict that is inconclusive because of CPU starvation.
pub(crate) fn too_busy(found: &str, starved: &[StarvedTime]) -> String {
    let all = starved.iter().map(|time| time.until_ns - time.from_ns);
    format!(
        "{found}, but the host was overloaded, so the store may not be at fault (its nodes waited for a CPU for {} of \
         the run). Repeat the run on a less loaded host",
        seconds(all.sum())
    )
}

/// Returns a violation if some type of operation kept failing during faults, although a majority of the nodes was
/// healthy.
fn not_served_under_faults(
    run: &Run<'_>,
    stops: &[ServiceStop],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let bound_ns = expectations.recovery_bound_ns;
    let findings = unserved_majority::findings(run, stops, bound_ns);
    let reason = format!(
        "{} kept failing for more than {} during faults, although a majority of the nodes was healthy",
        counted(findings.len(), "operation type"),
        seconds(bound_ns)
    );
    (!findings.is_empty()).then(|| violated(ID, reason, findings))
}

/// Returns a violation if some type of operation, such as writes on one node, kept failing in a workload that records
/// its own history.
pub(crate) fn not_served_in_objects(
    run: &Run<'_>,
    stops: &[ServiceStop],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    if stops.iter().any(|stop| !stop.majority.is_empty()) {
        return not_served_under_faults(run, stops, expectations);
    }
    // Skip the outage of a single node if the same operations failed across the whole cluster.
    let is_covered = |kind: ServiceKind, stop: &ServiceStop| {
        let anywhere = Scope::Kind(ServiceKind { node: None, ..kind });
        let reported = (anywhere, &stop.command);
        kind.node.is_some()
            && stops
                .iter()
                .any(|stop| (stop.scope, &stop.command) == reported)
    };
    let findings = stops.iter().filter_map(|stop| match stop.scope {
        Scope::Kind(kind)
            if !is_covered(kind, stop)
                && !is_down_by_a_step(run, kind, stop)
                && !is_rejected_by_design(stop, expectations) =>
        {
            Some(not_served(run, stop, kind, expectations))
        }
        _ => None,
    });
    let findings: Vec<_> = findings.collect();
    let reason = format!(
        "{} kept failing for more than {}",
        counted(findings.len(), "operation type"),
        seconds(expectations.recovery_bound_ns)
    );
    (!findings.is_empty()).then(|| violated(ID, reason, findings))
}

/// Returns whether the outage only affects writes on one node, in a store where only the leader accepts writes.
fn is_rejected_by_design(stop: &ServiceStop, expectations: &Expectations) -> bool {
    let is_change_at_node =
        matches!(stop.scope, Scope::Kind(kind) if kind.changes && kind.node.is_some());
    is_change_at_node && expectations.changes_at_leader_only
}

/// Returns whether an operator step explains the outage of a node. This is the case if the last step to affect the node
/// during the outage did not leave the node serving requests, for example because the step removed or halted the node.
fn is_down_by_a_step(run: &Run<'_>, kind: ServiceKind, stop: &ServiceStop) -> bool {
    let Some(node) = kind.node else { return false };
    let steps = |step: u32| {
        run.events.iter().any(|event| match event {
            Event::Fault(fault) => fault.fault == step && fault.nodes.contains(&node),
            _ => false,
        })
    };
    let since = run
        .events
        .partition_point(|event| event.time_ns() < stop.since_ns);
    let events = run.events[since..].iter();
    let is_of_node = |outcome: &&OutcomeEvent| match outcome.node {
        Some(of) => of == node,
        None => steps(outcome.fault),
    };
    let mut outcomes = events.filter_map(|event| match event {
        Event::Outcome(outcome) => Some(outcome),
        _ => None,
    });
    let last = outcomes.rfind(|outcome| outcome.time_ns <= stop.until_ns && is_of_node(outcome));
    last.is_some_and(|outcome| outcome.observed.parse() != Ok(Outcome::Serves))
}

/// Returns a suffix for the verdict's reason that describes the expected outages. Availability was not checked during
/// them.
fn by_design(events: &[Event]) -> String {
    let mut reasons = events.iter().filter_map(|event| match event {
        Event::Outage(outage) if outage.begins => Some(outage),
        _ => None,
    });
    match (reasons.next(), reasons.count()) {
        (None, _) => String::new(),
        (Some(first), others) => format!(
            "; availability was not checked during {} that the plan is expected to cause (first at {}: {})",
            counted(1 + others, "outage"),
            seconds(first.time_ns),
            first.reason
        ),
    }
}

/// Whether a workload has recovered in one fault-free period.
enum Recovery {
    /// No operation has succeeded yet. Holds the invocation indices of the attempts.
    Waiting(Vec<u64>),
    /// An operation succeeded after this many nanoseconds.
    After(u64),
    /// The period was too short, or no operation was attempted.
    Unknown,
    /// The bound expired without a success. Holds the invocation indices of the attempts.
    Never(Vec<u64>),
}

impl Default for Recovery {
    fn default() -> Self {
        Recovery::Waiting(Vec::new())
    }
}

impl Recovery {
    /// Processes the next event. An operation must succeed within `within_ns` after `since_ns`.
    fn take(
        &mut self,
        event: &Event,
        period: &FaultFreePeriod,
        workload: Workload,
        since_ns: u64,
        within_ns: u64,
    ) {
        let Recovery::Waiting(tried) = self else {
            return;
        };
        let now_ns = event.time_ns();
        if period.until_ns.is_some_and(|until| now_ns > until) {
            *self = Recovery::Unknown;
        } else if now_ns > since_ns.saturating_add(within_ns) {
            *self = match std::mem::take(tried) {
                none if none.is_empty() => Recovery::Unknown,
                tried => Recovery::Never(tried),
            };
        } else if let Event::Op(op) = event
            && Workload::of(&op.action) == workload
        {
            match op.kind {
                Kind::Ok => *self = Recovery::After(now_ns.saturating_sub(since_ns)),
                Kind::Invoke => tried.push(op.index),
                Kind::Fail | Kind::Info => {}
            }
        }
    }
}

/// The outages found so far. An outage that spans several faults is reported once.
#[derive(Default)]
struct Outages {
    /// The scope of each reported outage, and the time of the last success before it.
    reported: Vec<(Scope, Option<u64>)>,
    findings: Vec<Finding>,
}

impl Outages {
    /// Returns whether a reported outage already explains why this type of operation was not served.
    fn covers(&self, kind: ServiceKind) -> bool {
        self.reported.iter().any(|(scope, _)| match scope {
            Scope::Workload(workload) => workload.name() == kind.workload,
            Scope::Node(node) => Some(*node) == kind.node,
            Scope::Kind(reported) => reported.node.is_none() || reported.node == kind.node,
        })
    }

    fn add(&mut self, scope: Scope, last_ns: Option<u64>, finding: impl FnOnce() -> Finding) {
        let which = (scope, last_ns);
        if !self.reported.contains(&which) {
            self.reported.push(which);
            self.findings.push(finding());
        }
    }
}

fn not_recovered(
    run: &Run<'_>,
    period: &FaultFreePeriod,
    workload: Workload,
    tried: &[u64],
    expectations: &Expectations,
) -> Finding {
    let last_ns = period.last_ns[workload as usize];
    let cause = last_ns.and_then(|last| cause::between(run, last, period.since_ns));
    let bound = seconds(period.recovers_within_ns(expectations.recovery_bound_ns));
    let (name, since) = (workload.name(), seconds(period.since_ns));
    let attempts = counted(tried.len(), "attempt");
    let tries = format!("although no fault was active ({attempts})");
    let explanation = match (cause, last_ns) {
        (Some(Cause { fault, description }), Some(last))
            if fault.is_none() || fault != period.fault =>
        {
            format!(
                "no {name} operation succeeded after {}, when {description}. The outage continued for {bound} \
                 after {} at {since}, {tries}",
                seconds(last),
                period.start_event,
            )
        }
        _ => format!(
            "after {} at {since}, no {name} operation succeeded for {bound}, {tries}",
            period.start_event
        ),
    };
    unavailable(last_ns.unwrap_or(period.since_ns), tried, explanation)
}

/// Returns the finding for an outage that started in the middle of a fault-free period.
fn service_stopped(run: &Run<'_>, stop: &ServiceStop, expectations: &Expectations) -> Finding {
    let (since, bound) = (
        seconds(stop.since_ns),
        seconds(expectations.recovery_bound_ns),
    );
    let cause = cause::between(run, stop.since_ns, stop.until_ns).map_or_else(
        || "No node exit, fault or operator step explains the outage".to_owned(),
        |cause| format!("It started when {}", cause.description),
    );
    let scope = match stop.scope {
        Scope::Workload(workload) => format!("no {} operation succeeded", workload.name()),
        Scope::Node(node) => format!("no operation on {} succeeded", words::node(node)),
        Scope::Kind(kind) => format!("no {kind} succeeded"),
    };
    let explanation = format!(
        "{scope} for {bound} after {since}, although no fault was active ({}). {cause}",
        counted(stop.tried.count, "attempt")
    );
    let mut finding = unavailable(stop.since_ns, &stop.tried.first, explanation);
    if let Scope::Node(node) = stop.scope {
        finding.location = Location::of_node(node);
    }
    finding
}

/// Returns the finding for a type of operation that kept failing for longer than the recovery bound, summed over
/// several fault-free periods.
fn not_served(
    run: &Run<'_>,
    stop: &ServiceStop,
    kind: ServiceKind,
    expectations: &Expectations,
) -> Finding {
    let since = match stop.since_ns {
        0 => "since the start of the run".to_owned(),
        last_ns => {
            let cause = cause::between(run, last_ns, stop.until_ns);
            let cause =
                cause.map_or_else(String::new, |cause| format!(", when {}", cause.description));
            format!("after {}{cause}", seconds(last_ns))
        }
    };
    let what = match &stop.command {
        Some(command) => format!("{command} ({kind})"),
        None => kind.to_string(),
    };
    let explanation = format!(
        "no {what} succeeded {since}. By {}, the outage had lasted for more than {} of fault-free time ({})",
        seconds(stop.until_ns),
        seconds(expectations.recovery_bound_ns),
        counted(stop.tried.count, "attempt")
    );
    let mut finding = unavailable(stop.since_ns, &stop.tried.first, explanation);
    finding.about = stop.command.clone();
    if let Some(node) = kind.node {
        finding.location = Location::of_node(node);
    }
    finding
}

fn unavailable(since_ns: u64, tried: &[u64], explanation: String) -> Finding {
    Finding {
        anomaly: Anomaly::Unavailable.into(),
        ops: tried.iter().copied().take(SHOWN).collect(),
        explanation,
        time_ns: Some(since_ns),
        ..Finding::default()
    }
}

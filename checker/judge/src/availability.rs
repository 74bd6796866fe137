//! AVAIL: when nothing is broken (any more), operations succeed within the recovery bound.
//!
//! Looked at are the beginning of the run and every moment at which the last active fault was
//! healed. If the next fault comes before the bound is over, or the history ends, and nothing
//! has succeeded by then, that moment says nothing. While the cluster can't serve by design
//! (a majority must not apply what is committed), nothing is asked of it; the verdict says so.
//! Between those moments service has to go on ([`crate::service`]). A finding names what ended the
//! service ([`crate::cause`]), which may have been long before.

use elle_rs::history::{Event, Kind, OutcomeEvent, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::StarvedTime;
use keyquake_rollout::Outcome;

use crate::calm::Calm;
use crate::cause::{self, Cause};
use crate::certified::Certified;
use crate::due::DueTimes;
use crate::expectations::Expectations;
use crate::finding::{Finding, Location};
use crate::judgement::{InvariantVerdict, Verdict};
use crate::run::{Judge, Run, Workload, count, inconclusive, seconds, valid, violated};
use crate::service::Service;
use crate::service_stop::{SHOWN, Scope, ServiceKind, ServiceStop};
use crate::unserved_majority;

const ID: Invariant = Invariant::Avail;

/// The service in all calms, and in those without the times in which the machine was starved.
pub(crate) struct Availability<'a> {
    of_all: ObservedService<'a>,
    without_starved_times: Option<ObservedService<'a>>,
}

impl<'a> Availability<'a> {
    pub fn new(
        [due, without_starved_times]: [DueTimes<'a>; 2],
        expectations: &Expectations,
    ) -> Self {
        let observe = |due, busy| ObservedService::new(due, busy, expectations.recovery_bound_ns);
        let busy = busy_times(expectations);
        let is_busy = !busy.is_empty();
        Availability {
            of_all: observe(due, &[]),
            without_starved_times: is_busy.then(|| observe(without_starved_times, busy)),
        }
    }
}

impl Judge for Availability<'_> {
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

/// Times that may explain why the store was slow.
fn busy_times(expectations: &Expectations) -> &[StarvedTime] {
    match &expectations.busy[..] {
        [] => &expectations.starved,
        busy => busy,
    }
}

/// The service in these calms.
struct ObservedService<'a> {
    calms: &'a [Calm],
    service: Service<'a>,
    bound_ns: u64,
    /// By calm that has begun, and workload.
    recoveries: Vec<[Recovery; Workload::ALL.len()]>,
}

impl<'a> ObservedService<'a> {
    fn new(due: DueTimes<'a>, busy: &[StarvedTime], bound_ns: u64) -> Self {
        ObservedService {
            calms: due.calms,
            service: Service::new(due, busy, bound_ns),
            bound_ns,
            recoveries: Vec::new(),
        }
    }

    fn event(&mut self, event: &Event) {
        self.service.event(event);
        let has_begun = |next: &Calm| event.index() >= next.from;
        while self.calms.get(self.recoveries.len()).is_some_and(has_begun) {
            self.recoveries.push(Default::default());
        }
        let calm = self.recoveries.len().checked_sub(1);
        let Some(calm) = calm.map(|last| &self.calms[last]) else {
            return;
        };
        let deadline_ns = calm
            .since_ns
            .saturating_add(calm.recovers_within_ns(self.bound_ns));
        let recoveries = self.recoveries.last_mut().into_iter().flatten();
        for (workload, recovery) in Workload::ALL.into_iter().zip(recoveries) {
            recovery.take(event, calm, workload, deadline_ns);
        }
    }

    fn verdict(self, run: &Run<'_>, expectations: &Expectations) -> Option<InvariantVerdict> {
        if run.stats.workloads.is_empty() {
            return None;
        }
        let (calms, recoveries) = (self.calms, self.recoveries);
        let interruptions = self.service.finish(&expectations.leaders);
        let mut outages = Outages::default();
        let (mut judged, mut failed) = (0, 0);
        let mut longest = 0;
        let is_added_up = |stop: &ServiceStop| matches!(stop.scope, Scope::Kind(_));
        let stops = interruptions.stops.into_iter();
        let stops = stops.filter(|stop| !is_refused_by_design(stop, expectations));
        let (mut added_up, stops): (Vec<_>, Vec<_>) = stops.partition(is_added_up);
        for stop in stops {
            judged += 1;
            failed += 1;
            outages.add(stop.scope, Some(stop.since_ns), || {
                ended(run, &stop, expectations)
            });
        }
        for (calm, recoveries) in calms.iter().zip(recoveries) {
            for (workload, recovery) in Workload::ALL.into_iter().zip(recoveries) {
                match recovery {
                    Recovery::After(ns) => {
                        judged += 1;
                        longest = longest.max(ns);
                    }
                    Recovery::Unknown | Recovery::Waiting(_) => {}
                    Recovery::Never(tried) => {
                        judged += 1;
                        failed += 1;
                        let last_ns = calm.last_ns[workload as usize];
                        outages.add(Scope::Workload(workload), last_ns, || {
                            not_recovered(run, calm, workload, &tried, expectations)
                        });
                    }
                }
            }
        }
        // If the whole cluster had no service, its nodes are not reported one by one.
        added_up.sort_by_key(|stop| matches!(stop.scope, Scope::Kind(kind) if kind.node.is_some()));
        for stop in added_up {
            let Scope::Kind(kind) = stop.scope else {
                continue;
            };
            if !outages.covers(kind) && !is_down_by_a_step(run, kind, &stop) {
                judged += 1;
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
        let moments = count(calms.len(), "fault-free period");
        // A store without service is not reported as slow too.
        let is_served = findings.is_empty();
        let stalls = interruptions.stalls.filter(|_| is_served);
        let slowdown = interruptions.slowdown.filter(|_| is_served);
        Some(
            if let Some(slowdown) = slowdown.as_ref().filter(|one| one.is_certain) {
                let reason = "the store was slower than at other times of the run".to_owned();
                violated(ID, reason, vec![slowdown.finding()])
            } else if let Some(stalls) = stalls {
                let reason = "the store, or a node, stopped again and again".to_owned();
                violated(ID, reason, vec![stalls])
            } else if !findings.is_empty() {
                let reason = format!(
                    "{failed} of {judged} times, a workload or a node did not recover within {bound}"
                );
                violated(ID, reason, findings)
            } else if let Some(slowdown) = slowdown {
                let reason = format!(
                    "{}. Other users of the host's disk can cause this too; repeat the run on an idle host",
                    slowdown.finding().explanation
                );
                inconclusive(ID, reason)
            } else if judged == 0 {
                let reason = format!("none of {moments} was long enough to check recovery");
                inconclusive(ID, reason)
            } else {
                let (longest, outages) = (seconds(longest), by_design(run.events));
                let probe = match expectations.probes {
                    Some(_) => "",
                    None => "; without a probe, outages during operator steps were not checked",
                };
                let reason = format!(
                    "served in {moments}, slowest recovery {longest}, limit {bound}{outages}{probe}"
                );
                valid(ID, reason)
            },
        )
    }
}

/// What holds of a verdict that was made as if the machine had always had time for the store. If it is violated,
/// it is made `again` without the times when it had not: what only those show does not count.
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
    again.or_else(|| Some(inconclusive(ID, too_busy(&violated.reason, starved))))
}

/// Why a finding does not count.
fn too_busy(found: &str, starved: &[StarvedTime]) -> String {
    let all = starved.iter().map(|time| time.until_ns - time.from_ns);
    format!(
        "{found}, but the host was too busy to blame the store: its nodes waited for a CPU for {} of the run. Repeat \
         the run on a less loaded host",
        seconds(all.sum())
    )
}

/// Says of operations that a majority did not serve them while faults lasted that left it alone.
fn not_served_under_faults(
    run: &Run<'_>,
    stops: &[ServiceStop],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let bound_ns = expectations.recovery_bound_ns;
    let findings = unserved_majority::findings(run, stops, bound_ns);
    let reason = format!(
        "while faults lasted that left a majority alone, it did not serve {} for longer than {}",
        count(findings.len(), "kind of operation"),
        words::time(bound_ns)
    );
    (!findings.is_empty()).then(|| violated(ID, reason, findings))
}

/// Says of operations in another history that one kind of them was not served.
pub(crate) fn not_served_elsewhere(
    run: &Run<'_>,
    stops: &[ServiceStop],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    if stops.iter().any(|stop| !stop.majority.is_empty()) {
        return not_served_under_faults(run, stops, expectations);
    }
    // If the whole cluster had no service, its nodes are not reported one by one.
    let is_told = |kind: ServiceKind, stop: &ServiceStop| {
        let anywhere = Scope::Kind(ServiceKind { node: None, ..kind });
        let told = (anywhere, &stop.command);
        kind.node.is_some() && stops.iter().any(|stop| (stop.scope, &stop.command) == told)
    };
    let findings = stops.iter().filter_map(|stop| match stop.scope {
        Scope::Kind(kind)
            if !is_told(kind, stop)
                && !is_down_by_a_step(run, kind, stop)
                && !is_refused_by_design(stop, expectations) =>
        {
            Some(not_served(run, stop, kind, expectations))
        }
        _ => None,
    });
    let findings: Vec<_> = findings.collect();
    let reason = format!(
        "{} went without service for longer than {}",
        count(findings.len(), "kind of operation"),
        words::time(expectations.recovery_bound_ns)
    );
    (!findings.is_empty()).then(|| violated(ID, reason, findings))
}

/// Whether the missing service is that of changes at one node, in a store where only the leader takes them.
fn is_refused_by_design(stop: &ServiceStop, expectations: &Expectations) -> bool {
    let is_change_at_node =
        matches!(stop.scope, Scope::Kind(kind) if kind.changes && kind.node.is_some());
    is_change_at_node && expectations.changes_at_leader_only
}

/// Whether an operator's step touched the node since its last success, and it is not known to serve
/// behind it: it may have been removed, or have halted by right.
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

/// The outages by design that the verdict leaves out, in words.
fn by_design(events: &[Event]) -> String {
    let mut reasons = events.iter().filter_map(|event| match event {
        Event::Outage(outage) if outage.begins => Some(outage),
        _ => None,
    });
    match (reasons.next(), reasons.count()) {
        (None, _) => String::new(),
        (Some(first), others) => format!(
            "; nothing was asked of it during {} by design (at {}: {})",
            count(1 + others, "outage"),
            words::time(first.time_ns),
            first.reason
        ),
    }
}

/// Whether the operations of a workload succeed again in a calm.
enum Recovery {
    /// None has succeeded so far; these were tried, by the index of their invocations.
    Waiting(Vec<u64>),
    /// One succeeded after this many nanoseconds.
    After(u64),
    /// The calm was too short, or no operation was tried.
    Unknown,
    /// The bound went by, and these were tried.
    Never(Vec<u64>),
}

impl Default for Recovery {
    fn default() -> Self {
        Recovery::Waiting(Vec::new())
    }
}

impl Recovery {
    fn take(&mut self, event: &Event, calm: &Calm, workload: Workload, deadline_ns: u64) {
        let Recovery::Waiting(tried) = self else {
            return;
        };
        let now_ns = event.time_ns();
        if calm.until_ns.is_some_and(|until| now_ns > until) {
            *self = Recovery::Unknown;
        } else if now_ns > deadline_ns {
            *self = match std::mem::take(tried) {
                none if none.is_empty() => Recovery::Unknown,
                tried => Recovery::Never(tried),
            };
        } else if let Event::Op(op) = event
            && Workload::of(&op.action) == workload
        {
            match op.kind {
                Kind::Ok => *self = Recovery::After(now_ns - calm.since_ns.min(now_ns)),
                Kind::Invoke => tried.push(op.index),
                Kind::Fail | Kind::Info => {}
            }
        }
    }
}

/// Times without service; one that outlasts several faults is told once.
#[derive(Default)]
struct Outages {
    /// What had no service, and when an operation had succeeded last.
    told: Vec<(Scope, Option<u64>)>,
    findings: Vec<Finding>,
}

impl Outages {
    /// Whether the reason that a service was missed for is told.
    fn covers(&self, kind: ServiceKind) -> bool {
        self.told.iter().any(|(scope, _)| match scope {
            Scope::Workload(workload) => workload.name() == kind.workload,
            Scope::Node(node) => Some(*node) == kind.node,
            Scope::Kind(told) => told.node.is_none() || told.node == kind.node,
        })
    }

    fn add(&mut self, scope: Scope, last_ns: Option<u64>, finding: impl FnOnce() -> Finding) {
        let which = (scope, last_ns);
        if !self.told.contains(&which) {
            self.told.push(which);
            self.findings.push(finding());
        }
    }
}

fn not_recovered(
    run: &Run<'_>,
    calm: &Calm,
    workload: Workload,
    tried: &[u64],
    expectations: &Expectations,
) -> Finding {
    let last_ns = calm.last_ns[workload as usize];
    let cause = last_ns.and_then(|last| cause::between(run, last, calm.since_ns));
    let bound = words::time(calm.recovers_within_ns(expectations.recovery_bound_ns));
    let (name, since) = (workload.name(), words::time(calm.since_ns));
    let tries = format!("though no fault was active; {} were tried", tried.len());
    let explanation = match (cause, last_ns) {
        (Some(Cause { fault, words }), Some(last)) if fault.is_none() || fault != calm.fault => {
            format!(
                "no {name} operation succeeded after {}, when {words}; nor for {bound} after {} at \
                 {since}, {tries}",
                words::time(last),
                calm.what,
            )
        }
        _ => format!(
            "after {} at {since}, no {name} operation succeeded for {bound}, {tries}",
            calm.what
        ),
    };
    unavailable(last_ns.unwrap_or(calm.since_ns), tried, explanation)
}

/// Service that has ended in the middle of a calm.
fn ended(run: &Run<'_>, stop: &ServiceStop, expectations: &Expectations) -> Finding {
    let (since, bound) = (
        words::time(stop.since_ns),
        words::time(expectations.recovery_bound_ns),
    );
    let cause = cause::between(run, stop.since_ns, stop.until_ns);
    let when = cause.map_or_else(
        || "nothing was done to the cluster".to_owned(),
        |cause| cause.words,
    );
    let scope = match stop.scope {
        Scope::Workload(workload) => format!("no {} operation succeeded", workload.name()),
        Scope::Node(node) => format!("no operation at {} succeeded", words::node(node)),
        Scope::Kind(kind) => format!("no {kind} succeeded"),
    };
    let explanation = format!(
        "{scope} for {bound} after {since}, when {when}; no fault was active, and {} were tried",
        stop.tried.count
    );
    let mut finding = unavailable(stop.since_ns, &stop.tried.first, explanation);
    if let Scope::Node(node) = stop.scope {
        finding.location = Location::of_node(node);
    }
    finding
}

/// A kind of operation that had no success for longer than the bound, the calms added up.
fn not_served(
    run: &Run<'_>,
    stop: &ServiceStop,
    kind: ServiceKind,
    expectations: &Expectations,
) -> Finding {
    let since = match stop.since_ns {
        0 => "since the run began".to_owned(),
        last_ns => {
            let cause = cause::between(run, last_ns, stop.until_ns);
            let cause = cause.map_or_else(String::new, |cause| format!(", when {}", cause.words));
            format!("after {}{cause}", words::time(last_ns))
        }
    };
    let what = match &stop.command {
        Some(command) => format!("{command} ({kind})"),
        None => kind.to_string(),
    };
    let explanation = format!(
        "no {what} succeeded {since}; until {} that was more than {} without an active \
         fault, and {} were tried",
        words::time(stop.until_ns),
        words::time(expectations.recovery_bound_ns),
        stop.tried.count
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

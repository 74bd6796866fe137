//! Measures gaps against the requirements, and groups those that exceed the recovery bound into outages.
//!
//! - Only the time in which the store must serve counts. The timer restarts when a fault, step or exit disrupts the
//!   leader or the majority, so a failover may take one bound.
//! - Fault-free time also adds up across faults, so frequent faults cannot hide an outage. The first bound after a
//!   fault on a majority is not added. Likewise, time during faults adds up until a request succeeds during one, except
//!   for failovers.
//!
//! CPU starvation does not count toward the bound. It does not excuse an outage that never ends, lasts 45 s and twice
//! the bound, and consists mostly of rejections. Nor does it excuse `not-leader` errors while the probe succeeds on
//! every node.

use std::cmp::Reverse;
use std::ops::Range;

use keyquake_record::Verdict;

use super::errors::ErrorTally;
use super::gaps::{Gap, Source};
use super::requirements::{Activity, Demand, Period, Requirements};
use super::times::Times;

/// How long a store must reject requests, without ever recovering, before CPU starvation no longer explains it.
const REJECTED_FOR_GOOD_NS: u64 = 45_000_000_000;

/// A gap, and how much of it counts toward the recovery bound.
pub(super) struct MeasuredGap<'a> {
    pub gap: &'a Gap,
    /// The times at which requests failed although the store had to serve them.
    pub required: Times,
    pub counted_ns: u64,
    /// The period in which the gap exceeded the bound, or came closest to it.
    pub period: &'a Period,
    /// Whether the gap exceeds the bound only because of the time during faults.
    pub needs_fault: bool,
    /// Inconclusive if the gap exceeds the bound only because of the time during CPU starvation.
    pub verdict: Verdict,
}

/// Gaps of the same nodes that coincide. The first one exceeds the recovery bound.
pub(super) struct Outage<'a> {
    pub first: &'a MeasuredGap<'a>,
    /// All gaps, including the first.
    pub gaps: Vec<&'a Gap>,
}

/// Counts the required time of a gap in three ways. None of them may exceed the recovery bound.
#[derive(Default)]
struct Timers {
    /// The time since the recovery bound last started.
    uninterrupted_ns: u64,
    /// Sums across disruptions, which catch outages in runs whose periods are all shorter than the bound.
    fault_free_ns: u64,
    during_faults_ns: u64,
    highest_ns: u64,
}

impl Timers {
    /// Adds the time in one period, of which `summed_ns` is not needed for recovery.
    fn add(&mut self, activity: Activity, restarts: bool, all_ns: u64, summed_ns: u64) {
        self.uninterrupted_ns = all_ns + if restarts { 0 } else { self.uninterrupted_ns };
        match activity {
            Activity::Idle => self.fault_free_ns += summed_ns,
            Activity::Fault => self.during_faults_ns += summed_ns,
            Activity::Step => {}
        }
        let sum_ns = self.fault_free_ns.max(self.during_faults_ns);
        self.highest_ns = self.highest_ns.max(self.uninterrupted_ns).max(sum_ns);
    }
}

/// Returns `None` if the store did not have to serve at any time during the gap. `healthy` is the time in which the probe
/// succeeded on every node.
pub(super) fn measure<'a>(
    gap: &'a Gap,
    requirements: &'a Requirements,
    healthy: &Times,
) -> Option<MeasuredGap<'a>> {
    let requirements = requirements.of(gap.source.is_register());
    let (attempted, bound_ns) = (&gap.attempts.times, requirements.bound_ns);
    let unstarved = if gap.attempts.errors.are_redirects() {
        // CPU starvation can cause elections, but a node that serves the probe knows the leader.
        attempted.without(&requirements.starved.without(healthy))
    } else {
        attempted.without(&requirements.starved)
    };
    let (mut all, mut certain) = (Timers::default(), Timers::default());
    let (mut required, mut decisive) = (Times::default(), None);
    let overlaps = |period: &&Period| attempted.overlap_ns(period.time.clone()) > 0;
    for period in requirements.periods.iter().filter(overlaps) {
        let Some(start_ns) = period
            .bound_start_ns(gap.scope.node)
            .filter(|_| is_evidence(gap, period))
        else {
            continue;
        };
        // Every failover, and every restart of a majority, may take the whole bound, so they don't add up.
        let is_recovering = gap.time.start <= start_ns
            && (period.activity != Activity::Idle || period.follows_majority_fault);
        let summed_from_ns = start_ns.saturating_add(if is_recovering { bound_ns } else { 0 });
        let from = |ns: u64| ns.max(period.time.start)..period.time.end;
        let (restarts, before_ns) = (start_ns >= required.span().end, all.highest_ns);
        for (timers, times) in [(&mut all, attempted), (&mut certain, &unstarved)] {
            let [all_ns, summed_ns] =
                [start_ns, summed_from_ns].map(|ns| times.overlap_ns(from(ns)));
            timers.add(period.activity, restarts, all_ns, summed_ns);
        }
        attempted
            .within(from(start_ns))
            .for_each(|time| required.push(time));
        if all.highest_ns > before_ns && before_ns <= bound_ns {
            decisive = Some(period);
        }
    }
    let period = decisive?;
    let under_faults = requirements.times(|period| period.activity == Activity::Fault);
    // The probe records only its first error.
    let is_rejected_for_good = gap.time.end == u64::MAX
        && gap.source != Source::Probe
        && all.highest_ns > REJECTED_FOR_GOOD_NS.max(bound_ns.saturating_mul(2))
        && gap.attempts.errors.are_rejections();
    Some(MeasuredGap {
        gap,
        counted_ns: all.highest_ns,
        period,
        needs_fault: period.activity == Activity::Fault
            && required.without(&under_faults).total_ns() <= bound_ns,
        required,
        verdict: match (
            all.highest_ns > bound_ns,
            certain.highest_ns > bound_ns || is_rejected_for_good,
        ) {
            (_, true) => Verdict::Violated,
            (true, false) => Verdict::Inconclusive,
            (false, false) => Verdict::Valid,
        },
    })
}

/// Returns whether a gap's requests can show that the store did not meet the demand of a period.
fn is_evidence(gap: &Gap, period: &Period) -> bool {
    let nodes = &gap.attempts.nodes;
    let is_tried = |node: &u16| nodes.contains(node) && period.counts_requests_to(Some(*node));
    match &period.demand {
        _ if gap.source == Source::Probe => true,
        _ if gap.scope.only_during_faults && period.activity != Activity::Fault => false,
        _ if nodes.is_empty() => period.counts_requests_to(None),
        Demand::EachOf(members) => members.keys().any(is_tried),
        Demand::AnyOf(members) => members.keys().all(is_tried),
        Demand::Exempt => false,
    }
}

/// Returns the outages, earliest first. A gap is omitted only if outages contain it in both time and scope.
pub(super) fn outages<'a>(measured: &'a [MeasuredGap<'a>], bound_ns: u64) -> Vec<Outage<'a>> {
    // Clients notice the same outage at slightly different times, because of their timeouts and retries. The
    // tolerance is less than the bound, so the part that lies outside is never a violation of its own.
    let tolerance_ns = bound_ns / 2;
    let lies_in = |one: &MeasuredGap<'_>, times: &[Range<u64>]| {
        one.required
            .without(&times.iter().cloned().collect())
            .total_ns()
            <= tolerance_ns
    };
    let mut sorted = Vec::from_iter(measured.iter().filter(|one| one.counted_ns > tolerance_ns));
    sorted.sort_by_key(|one| {
        (
            Reverse(one.verdict),
            one.gap.scope.extent(),
            &one.gap.source,
        )
    });
    let mut outages: Vec<Outage<'_>> = Vec::new();
    for &first in sorted.iter().filter(|one| one.verdict != Verdict::Valid) {
        let Gap {
            source,
            scope,
            time,
            ..
        } = first.gap;
        let reported = outages.iter().flat_map(|outage| &outage.gaps);
        let wider = reported.filter(|gap| gap.source == *source && gap.scope.contains(scope));
        if lies_in(first, &Vec::from_iter(wider.map(|gap| gap.time.clone()))) {
            continue;
        }
        let coinciding = sorted.iter().filter(|other| {
            other.gap.scope.extent() == scope.extent()
                && lies_in(other, std::slice::from_ref(time))
                && lies_in(first, std::slice::from_ref(&other.gap.time))
        });
        let gaps = coinciding.map(|other| other.gap).collect();
        outages.push(Outage { first, gaps });
    }
    outages.sort_by_key(|outage| outage.first.required.span().start);
    outages
}

impl MeasuredGap<'_> {
    /// Returns whether the last requests of the run failed after the bound had expired. If the clients were idle for
    /// most of that time, the gap is no violation, but nothing shows that the store recovered either.
    pub fn is_unresolved(&self, requirements: &Requirements) -> bool {
        let (gap, last_ns) = (self.gap, self.required.span().end);
        let requirements = requirements.of(gap.source.is_register());
        let period = requirements.at(last_ns.saturating_sub(1));
        let is_late = |start_ns: u64| {
            let since_ns = start_ns.max(gap.attempts.times.span().start);
            last_ns.saturating_sub(since_ns) > requirements.bound_ns
        };
        gap.time.end == u64::MAX
            && gap.source != Source::Probe
            && !gap.scope.only_during_faults
            && gap.scope.command.is_none()
            && period.bound_start_ns(gap.scope.node).is_some_and(is_late)
    }
}

impl Outage<'_> {
    pub fn errors(&self) -> ErrorTally {
        let mut errors = ErrorTally::default();
        self.gaps
            .iter()
            .for_each(|gap| errors.merge(&gap.attempts.errors));
        errors
    }
}

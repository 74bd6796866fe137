//! States what a verdict on availability does not cover.

use elle_rs::history::Event;
use keyquake_record::counted;

use super::gaps::{Gap, Source};
use super::requirements::{Activity, Requirements};
use super::times::Times;
use crate::expectations::Expectations;
use crate::run::{Run, percent, seconds};

/// `has_others` is whether the run has workloads other than registers.
pub(super) fn of(
    run: &Run<'_>,
    required: &Requirements,
    gaps: &[Gap],
    has_others: bool,
    expectations: &Expectations,
) -> Vec<String> {
    let mut all = Vec::from_iter(time(run, required, gaps));
    let of_registers_only = required
        .counted(None)
        .without(&required.of(false).counted(None));
    if has_others && of_registers_only.total_ns() > 0 {
        all.push(format!(
            "service of lists and streams for {} (a fault may have impaired their leader, which is unknown)",
            seconds(of_registers_only.total_ns())
        ));
    }
    let mut by_design = run.events.iter().filter_map(|event| match event {
        Event::Outage(outage) if outage.begins => Some(outage),
        _ => None,
    });
    if let Some(first) = by_design.next() {
        all.push(format!(
            "{} that the plan is expected to cause (first at {}: {})",
            counted(1 + by_design.count(), "outage"),
            seconds(first.time_ns),
            first.reason
        ));
    }
    if run.observed.probes.is_none()
        && required
            .periods
            .iter()
            .any(|one| one.activity == Activity::Step)
    {
        all.push("service during operator steps (the run had no probe)".to_owned());
    }
    if expectations.members.is_some_and(|members| members >= 3) && !tests_failover(run, required) {
        all.push("failover (the leader was never away for the recovery bound)".to_owned());
    }
    all
}

/// Describes the time in which an outage would not have counted.
fn time(run: &Run<'_>, required: &Requirements, gaps: &[Gap]) -> Option<String> {
    let main = run.timeline.main_ns?..run.timeline.final_ns.unwrap_or(run.stats.duration_ns);
    let all = Times::from_iter([main.clone()]);
    let due = required.times(|period| period.members().is_some());
    let reconnected = required.counted(None);
    let unchecked = all.without(&reconnected.without(&required.starved));
    let parts = [
        (all.without(&due), "without a majority that had to serve"),
        (due.without(&reconnected), "of reconnect backoff"),
        (
            reconnected.without(&all.without(&required.starved)),
            "of CPU starvation",
        ),
    ];
    let parts = Vec::from_iter(parts.iter().filter_map(|(times, reason)| {
        let ns = times.overlap_ns(main.clone());
        (ns > 0).then(|| format!("{} {reason}", seconds(ns)))
    }));
    let downtime_ns: u64 = gaps
        .iter()
        .filter(|gap| gap.source == Source::Probe && gap.scope.writes && gap.scope.node.is_none())
        .map(|gap| unchecked.overlap_ns(gap.time.clone()))
        .sum();
    let downtime = match downtime_ns {
        0 => String::new(),
        ns => format!(", including {} of downtime", seconds(ns)),
    };
    let share = percent(unchecked.total_ns(), all.total_ns());
    (!parts.is_empty())
        .then(|| format!("{share} of the run's time ({}){downtime}", parts.join(", ")))
}

/// Returns whether the other nodes had to serve without the leader for longer than the bound.
fn tests_failover(run: &Run<'_>, required: &Requirements) -> bool {
    let leaders = &run.observed.leaders;
    required.periods.iter().any(|period| {
        let next = leaders.partition_point(|leader| leader.since_ns <= period.time.start);
        let is_absent = |node| period.members().is_some_and(|all| !all.contains_key(&node));
        let is_long = |start_ns: u64| start_ns.saturating_add(required.bound_ns) < period.time.end;
        period.activity == Activity::Fault
            && leaders[..next]
                .last()
                .is_some_and(|leader| is_absent(leader.node))
            && period.bound_start_ns(None).is_some_and(is_long)
    })
}

//! Finds the likely cause of an outage, from what happened to the cluster around the last successful operation.

use std::ops::RangeInclusive;

use elle_rs::history::{FaultStep, words};
use keyquake_record::{FaultInterval, Timeline, fault_number};
use keyquake_rollout::Outcome;

use crate::run::seconds;

/// The maximum time between the last successful operation and the cause of an outage. An exit may be recorded shortly
/// before the last responses arrive, or shortly after.
const NEAR_NS: u64 = 2_000_000_000;

/// Returns the likely cause of an outage of a node or the cluster, as a clause that completes "It started when …".
/// `last_ns` is the time of the last success. An observed exit or halt takes precedence over a fault or step.
pub(super) fn near(timeline: &Timeline, node: Option<u16>, last_ns: u64) -> Option<String> {
    let start = last_ns.saturating_sub(NEAR_NS)..=last_ns.saturating_add(NEAR_NS);
    first_exit(timeline, node, &start).or_else(|| active_fault(timeline, last_ns, *start.end()))
}

/// Returns the first exit or halt in the given period. If there are several, prefers an admin call that halts every
/// node, then a process exit, and then the halt of an individual member.
fn first_exit(
    timeline: &Timeline,
    node: Option<u16>,
    period: &RangeInclusive<u64>,
) -> Option<String> {
    let is_affected = |other: u16| node.is_none_or(|node| node == other);
    let halt = |is_call: bool| {
        let halt = timeline.outcomes.iter().find(|outcome| {
            // A halt is recorded late, so it may have happened at any time during its step.
            let step = timeline.faults.get(&outcome.event.fault);
            matches!(outcome.observed, Some(Outcome::Halts(_)))
                && outcome.event.node.is_none() == is_call
                && outcome.event.node.is_none_or(is_affected)
                && step.map_or(outcome.event.time_ns, FaultInterval::start_ns) <= *period.end()
                && *period.start() <= outcome.event.time_ns
        });
        let event = &halt?.event;
        Some(format!(
            "{} (step {} of the plan) had the outcome `{}`, recorded at {}: {}",
            event.subject,
            fault_number(event.fault),
            event.observed,
            seconds(event.time_ns),
            shorten(&event.evidence)
        ))
    };
    let exit = || {
        let mut exits = timeline.exits.iter();
        let (exit, facts) =
            exits.find(|(exit, _)| is_affected(exit.node) && period.contains(&exit.time_ns))?;
        let (node, at) = (words::node(exit.node), seconds(exit.time_ns));
        let why = facts.log_line.as_ref().map(|line| format!(": {line}"));
        Some(format!(
            "{node} {} at {at}{}",
            facts.description,
            why.unwrap_or_default()
        ))
    };
    halt(true).or_else(exit).or_else(|| halt(false))
}

/// Truncates a long message from the store. The step's outcome keeps the full text.
fn shorten(evidence: &str) -> String {
    const LONGEST: usize = 300;
    match evidence.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &evidence[..end]),
        None => evidence.to_owned(),
    }
}

/// Returns the most recent fault or step that was active at `last_ns`, the time of the last successful operation. If
/// there is none, returns the first one that started by `latest_ns`.
fn active_fault(timeline: &Timeline, last_ns: u64, latest_ns: u64) -> Option<String> {
    let unhealed = timeline.faults.values().filter(|fault| {
        fault.start_ns() <= latest_ns
            && fault
                .time_of(FaultStep::Healed)
                .is_none_or(|healed_ns| healed_ns > last_ns)
            && fault.at(FaultStep::Armed).is_some()
    });
    let fault = unhealed.min_by_key(|fault| {
        (
            fault.start_ns() > last_ns,
            fault.start_ns().abs_diff(last_ns),
        )
    })?;
    let (number, name, at) = (
        fault_number(fault.position),
        &fault.title,
        seconds(fault.start_ns()),
    );
    let description = if fault.start_ns() > last_ns {
        format!("fault {number} ({name}) was about to start (at {at})")
    } else {
        format!("fault {number} ({name}) was active (started at {at})")
    };
    Some(description)
}

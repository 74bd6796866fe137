//! Finds the likely cause of an outage, from what happened to the cluster around the last successful operation.

use std::ops::RangeInclusive;

use elle_rs::history::{Event, FaultStep, words};
use keyquake_record::{Timeline, fault_number};
use keyquake_rollout::Outcome;

use crate::run::{Run, seconds};

/// How far before the last successful operation to look for node exits. An exit may be recorded shortly before the last
/// responses arrive.
const EXIT_LOOKBACK_NS: u64 = 2_000_000_000;
/// How far before the last successful operation to look for the start of a fault.
const FAULT_LOOKBACK_NS: u64 = 60_000_000_000;

/// The most likely cause of an outage.
pub(crate) struct Cause {
    /// The fault or step that caused the outage, if known.
    pub fault: Option<u32>,
    /// Describes the cause in a clause that completes the sentence "The outage started when …".
    pub description: String,
}

/// Returns the likely cause of an outage that lasted from the successful operation at `last_ns` until at least
/// `until_ns`. An observed exit or halt takes precedence over a fault or step.
pub(crate) fn between(run: &Run<'_>, last_ns: u64, until_ns: u64) -> Option<Cause> {
    let from_ns = last_ns.saturating_sub(FAULT_LOOKBACK_NS);
    let from = run
        .events
        .partition_point(|event| event.time_ns() < from_ns);
    let events = run.events[from..]
        .iter()
        .take_while(|event| event.time_ns() <= until_ns);
    let recent = last_ns.saturating_sub(EXIT_LOOKBACK_NS)..=until_ns;
    first_exit(run.timeline, &recent).or_else(|| active_fault(events, last_ns))
}

/// Returns the first exit or halt in the given period. If there are several, prefers an admin call that halts every
/// node, then a process exit, and then the halt of an individual member.
fn first_exit(timeline: &Timeline, period: &RangeInclusive<u64>) -> Option<Cause> {
    let halt = |is_call: bool| {
        let halt = timeline.outcomes.iter().find(|outcome| {
            matches!(outcome.observed, Some(Outcome::Halts(_)))
                && outcome.event.node.is_none() == is_call
                && period.contains(&outcome.event.time_ns)
        });
        let event = &halt?.event;
        Some(Cause {
            fault: Some(event.fault),
            description: format!(
                "{} (step {} of the plan) had the outcome `{}`, recorded at {}: {}",
                event.subject,
                fault_number(event.fault),
                event.observed,
                seconds(event.time_ns),
                shorten(&event.evidence)
            ),
        })
    };
    let exit = || {
        let mut exits = timeline.exits.iter();
        let (exit, facts) = exits.find(|(exit, _)| period.contains(&exit.time_ns))?;
        let (node, at) = (words::node(exit.node), seconds(exit.time_ns));
        let why = facts.log_line.as_ref().map(|line| format!(": {line}"));
        Some(Cause {
            fault: None,
            description: format!(
                "{node} {} at {at}{}",
                facts.description,
                why.unwrap_or_default()
            ),
        })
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
/// there is none, returns the first one that started later.
fn active_fault<'a>(events: impl Iterator<Item = &'a Event>, last_ns: u64) -> Option<Cause> {
    let mut active = None;
    for event in events {
        let Event::Fault(fault) = event else { continue };
        let is_over = fault.time_ns > last_ns;
        match fault.step {
            _ if is_over && active.is_some() => break,
            FaultStep::Armed => active = Some(fault),
            FaultStep::Healed if !is_over => {
                active = active.filter(|other| other.fault != fault.fault);
            }
            _ => {}
        }
    }
    let fault = active?;
    let (number, name, at) = (
        fault_number(fault.fault),
        &fault.name,
        seconds(fault.time_ns),
    );
    let description = if fault.time_ns > last_ns {
        format!("fault {number} ({name}) was about to start (at {at})")
    } else {
        format!("fault {number} ({name}) was active (started at {at})")
    };
    Some(Cause {
        fault: Some(fault.fault),
        description,
    })
}

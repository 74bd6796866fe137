//! What ended the service: what happened to the cluster at the time of the last success.

use std::ops::RangeInclusive;

use elle_rs::history::{Event, FaultStep, words};
use keyquake_record::Timeline;
use keyquake_rollout::Outcome;

use crate::run::Run;

/// What ends processes may be recorded a little before the last answers arrive.
const ENDS_BEFORE_NS: u64 = 2_000_000_000;
/// A fault that was begun earlier than this is not looked for.
const BEGUN_BEFORE_NS: u64 = 60_000_000_000;

/// The most likely reason why the service ended.
pub(crate) struct Cause {
    /// The fault or step it came of, if that is known.
    pub fault: Option<u32>,
    /// The event in words, as a clause behind "when".
    pub words: String,
}

/// What ended the service between the last success and a moment at which nothing had succeeded since.
/// What was seen to end processes outweighs what was only done to the cluster.
pub(crate) fn between(run: &Run<'_>, last_ns: u64, until_ns: u64) -> Option<Cause> {
    let from_ns = last_ns.saturating_sub(BEGUN_BEFORE_NS);
    let from = run
        .events
        .partition_point(|event| event.time_ns() < from_ns);
    let events = run.events[from..].iter();
    let events = events.take_while(|event| event.time_ns() <= until_ns);
    let recent = last_ns.saturating_sub(ENDS_BEFORE_NS)..=until_ns;
    first_exit(run.timeline, &recent).or_else(|| fault_under_way(events, last_ns))
}

/// Returns the first process that exited or halted in this period. A call that halts every node takes precedence over
/// exits, and these over the members that the call halted.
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
            words: format!(
                "{} (step {} of the plan) came to `{}`, known at {}: {}",
                event.subject,
                event.fault,
                event.observed,
                words::time(event.time_ns),
                shorten(&event.evidence)
            ),
        })
    };
    let exit = || {
        let mut exits = timeline.exits.iter();
        let (exit, facts) = exits.find(|(exit, _)| period.contains(&exit.time_ns))?;
        let (node, at) = (words::node(exit.node), words::time(exit.time_ns));
        let why = facts.log_line.as_ref().map(|line| format!(": {line}"));
        Some(Cause {
            fault: None,
            words: format!(
                "{node} {} at {at}{}",
                facts.description,
                why.unwrap_or_default()
            ),
        })
    };
    halt(true).or_else(exit).or_else(|| halt(false))
}

/// The beginning of what a store said at length; all of it stands with the outcome itself.
fn shorten(evidence: &str) -> String {
    const LONGEST: usize = 300;
    match evidence.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &evidence[..end]),
        None => evidence.to_owned(),
    }
}

/// The last fault or step that was under way at the last success, else the first one after it.
fn fault_under_way<'a>(events: impl Iterator<Item = &'a Event>, last_ns: u64) -> Option<Cause> {
    let mut under_way = None;
    for event in events {
        let Event::Fault(fault) = event else { continue };
        let is_over = fault.time_ns > last_ns;
        match fault.step {
            _ if is_over && under_way.is_some() => break,
            FaultStep::Armed => under_way = Some(fault),
            FaultStep::Healed if !is_over => {
                under_way = under_way.filter(|other| other.fault != fault.fault);
            }
            _ => {}
        }
    }
    under_way.map(|fault| Cause {
        fault: Some(fault.fault),
        words: format!(
            "fault {} ({}), begun at {}, was under way",
            fault.fault,
            fault.name,
            words::time(fault.time_ns)
        ),
    })
}

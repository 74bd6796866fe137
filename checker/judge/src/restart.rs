//! ROL-RESTART: nodes stay up unless a fault ends them, and a killed node, started again with
//! the same flags, serves.

use elle_rs::history::{ExitEvent, FaultEvent, FaultStep, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{ExitFacts, StepOutcome};

use crate::expectations::EndingFaults;
use crate::finding::Finding;
use crate::judgement::InvariantVerdict;
use crate::rollout::Tally;
use crate::run::{Run, count, inconclusive, valid, violated};

const ID: Invariant = Invariant::RolRestart;

pub(crate) fn judge(run: &Run<'_>, ending_faults: &EndingFaults) -> Option<InvariantVerdict> {
    if run.events.is_empty() {
        return None;
    }
    let started = Tally::of(run, ID.as_str());
    let mut findings = started.findings;
    let mut restarts = started.met;
    let timeline = run.timeline;
    let (lost, exits): (Vec<_>, Vec<_>) = timeline
        .exits
        .iter()
        .partition(|(_, facts)| facts.status_lost);
    let lost = lost.len();
    let mut failures = Vec::from_iter(exits.into_iter().map(exited));
    for (number, fault) in &timeline.faults {
        let kind = fault.facts.kind.as_str();
        // A node that is expected to halt or to be rejected after the fault counts as healed, but does not serve.
        let stays_down = |outcome: &StepOutcome| {
            outcome.event.fault == *number
                && outcome.event.node.is_some()
                && outcome.is_halt_or_rejection()
        };
        if fault.at(FaultStep::Healed).is_some()
            && ending_faults.always.contains(&kind)
            && !timeline.outcomes.iter().any(stays_down)
        {
            // A power loss may stop all nodes.
            restarts += fault.nodes.len().max(1);
        }
        let failed = fault
            .at(FaultStep::HealFailed)
            .filter(|_| ending_faults.may_end(kind));
        failures.extend(failed.map(failed_restart));
    }
    failures.sort_by_key(|finding| finding.time_ns);
    findings.extend(failures);
    Some(match findings.len() {
        0 if started.unknown > 0 => inconclusive(
            ID,
            format!(
                "the outcome of {} is unknown",
                count(started.unknown, "restart")
            ),
        ),
        0 if lost > 0 => inconclusive(
            ID,
            format!(
                "{} ended in an unknown way: the exit status was lost, as it is when another program removes \
                 a node's container; let keyquake alone end the nodes, and run it again",
                count(lost, "node")
            ),
        ),
        0 => valid(
            ID,
            format!(
                "no node ended by itself; {} served",
                count(restarts, "restart")
            ),
        ),
        n => violated(
            ID,
            format!(
                "{}, beside {} that served",
                count(n, "failure"),
                count(restarts, "restart")
            ),
            findings,
        ),
    })
}

fn exited((exit, facts): &(ExitEvent, ExitFacts)) -> Finding {
    let reason = match &facts.log_line {
        Some(line) => format!(". Its log says: {line}"),
        None => "; its log gives no reason".to_owned(),
    };
    let explanation = format!(
        "{} {} at {}, and no fault had ended it{reason}",
        words::node(exit.node),
        facts.description,
        words::time(exit.time_ns)
    );
    Finding {
        time_ns: Some(exit.time_ns),
        said: facts.log_line.clone(),
        ..Finding::of_node(Anomaly::Exit, Some(exit.node), explanation)
    }
}

fn failed_restart(event: &FaultEvent) -> Finding {
    let explanation = format!(
        "after {} (fault {}) the node did not come back by {}: {}",
        event.name,
        event.fault,
        words::time(event.time_ns),
        event.evidence
    );
    let node = event.nodes.first().filter(|_| event.nodes.len() == 1);
    Finding {
        time_ns: Some(event.time_ns),
        ..Finding::of_node(Anomaly::FailedRestart, node.copied(), explanation)
    }
}

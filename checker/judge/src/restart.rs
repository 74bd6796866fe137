//! ROL-RESTART: nodes stay up unless a fault terminates them, and a killed node serves again after a restart with the
//! same flags.

use elle_rs::history::{ExitEvent, FaultEvent, FaultStep, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{
    ExitFacts, FailedProcess, FaultFacts, InvariantVerdict, StepOutcome, SubjectKind, Timeline,
    UnrecoveredNode, Violation, counted, fault_number,
};
use keyquake_rollout::Outcome;

use crate::availability::too_busy;
use crate::expectations::Expectations;
use crate::rollout::Tally;
use crate::run::{Run, inconclusive, seconds, unexercised, valid, violated};

const ID: Invariant = Invariant::RolRestart;

pub(crate) fn check(run: &Run<'_>, expectations: &Expectations) -> Option<InvariantVerdict> {
    let terminating_faults = &expectations.terminating_faults;
    if run.events.is_empty() {
        return None;
    }
    let started = Tally::of(run, ID.as_str(), 0);
    let mut findings = started.findings;
    let mut restarts = started.exercised;
    let timeline = run.timeline;
    let (lost, exits): (Vec<_>, Vec<_>) = timeline
        .exits
        .iter()
        .partition(|(_, facts)| facts.status_lost);
    let lost = lost.len();
    let mut failures = Vec::from_iter(exits.into_iter().map(exited));
    let mut starved = 0_usize;
    for (number, fault) in &timeline.faults {
        let kind = fault.facts.kind.as_str();
        // A fault is also recorded as healed if its node halts or refuses to start as expected. Don't count that as a
        // restart.
        let stays_down = |outcome: &StepOutcome| {
            outcome.event.fault == *number
                && outcome.event.node.is_some()
                && outcome.is_halt_or_rejection()
        };
        // Don't count a restart for a node with damaged files either, because it may stay down after the fault is
        // healed.
        let is_damaged = |node: &u16| {
            let since_ns = expectations.damaged_nodes.get(node);
            since_ns.is_some_and(|since_ns| *since_ns <= fault.start_ns())
        };
        if fault.at(FaultStep::Healed).is_some()
            && fault.at(FaultStep::Effective).is_some()
            && !fault.nodes.iter().any(is_damaged)
            && terminating_faults.always.contains(&kind)
            && !timeline.outcomes.iter().any(stays_down)
        {
            // A fault that lists no nodes, such as a cluster-wide power loss, counts as one restart.
            restarts += fault.nodes.len().max(1);
        }
        let failed = fault
            .at(FaultStep::HealFailed)
            .filter(|_| terminating_faults.may_terminate(kind) && !fault.facts.undo_failed);
        // Starvation can delay a node, but does not make it exit.
        let has_exit =
            fault.facts.failed_start.is_some() || fault.facts.unrecovered.iter().any(has_exited);
        if failed.is_some_and(|event| !has_exit && is_starved_timeout(fault.start_ns(), event, run))
        {
            starved += 1;
        } else if let Some(event) = failed {
            failures.extend(failed_heal(event, &fault.facts));
        }
    }
    let hidden = run
        .observed
        .failed_processes
        .iter()
        .filter(|process| is_hidden_by_step(process, timeline, expectations));
    failures.extend(hidden.map(exited_during_step));
    failures.extend(unpredicted_halts(timeline));
    failures.sort_by_key(|violation| violation.time_ns);
    findings.extend(failures);
    let unchecked = unchecked_failures(timeline);
    let exercised = (restarts + findings.len()) as u64;
    let verdict = match findings.len() {
        0 if started.unknown > 0 => inconclusive(
            ID,
            format!(
                "The outcome of {} is unknown",
                counted(started.unknown, "restart")
            ),
        ),
        0 if starved > 0 => {
            let found = format!("{} timed out", counted(starved, "restart"));
            inconclusive(ID, too_busy(&found, &run.observed.starved[..].into()))
        }
        0 if unchecked > 0 => inconclusive(
            ID,
            format!(
                "{} failed after an operator step with an unknown or unexpected outcome, so keyquake cannot determine whether the \
                 failure was expected",
                counted(unchecked, "node start")
            ),
        ),
        0 if lost > 0 => inconclusive(
            ID,
            format!(
                "The exit status of {} was lost. This happens if another program removes a node's container; \
                 repeat the run, and let only keyquake stop the nodes",
                counted(lost, "node")
            ),
        ),
        0 if restarts == 0 => {
            unexercised(ID, "No node was restarted, and none exited unexpectedly")
        }
        0 => valid(
            ID,
            format!(
                "No unexpected exits; {}",
                counted(restarts, "successful restart")
            ),
        ),
        n => violated(
            ID,
            format!(
                "{}, {}",
                counted(n, "failure"),
                counted(restarts, "successful restart")
            ),
            findings,
        ),
    };
    let mut verdict = verdict.exercised_by(exercised).skipping(&started.skips);
    let cut_short = timeline
        .faults
        .values()
        .filter(|step| step.facts.has_untested_points);
    verdict.unchecked.extend(cut_short.map(|step| {
        let (number, crashes) = (fault_number(step.position), step.facts.crash_points.len());
        format!("the later file operations of step {number} (it stopped after {crashes} crashes)")
    }));
    Some(verdict)
}

/// Checks whether CPU starvation can explain a failed heal. That is the case if no process exited with an error since
/// the fault started at `start_ns`, and nodes were starved for most of that time.
fn is_starved_timeout(start_ns: u64, failed: &FaultEvent, run: &Run<'_>) -> bool {
    let end_ns = failed.time_ns;
    // Include later exits, because the log may record an exit only after the heal has failed.
    let has_failed =
        |process: &FailedProcess| process.started_ns <= end_ns && start_ns <= process.exited_ns;
    let overlaps = run.observed.starved.iter().map(|time| {
        time.until_ns
            .min(end_ns)
            .saturating_sub(time.from_ns.max(start_ns))
    });
    !run.observed.failed_processes.iter().any(has_failed)
        && overlaps.sum::<u64>() > end_ns.saturating_sub(start_ns) / 2
}

/// Reports the calls that halted the replicas after an earlier violation.
///
/// The rollout model allows any outcome of a call to a node that a violation has affected. But no state justifies committing
/// an entry that cannot be applied, and the earlier violation must not hide that bug.
fn unpredicted_halts(timeline: &Timeline) -> impl Iterator<Item = Violation> {
    let is_unpredicted_halt = |one: &&StepOutcome| {
        matches!(one.facts.subject.kind, SubjectKind::Call { .. })
            && matches!(one.observed, Some(Outcome::Halts(_)))
            && one
                .expected
                .as_ref()
                .is_some_and(|all| all.contains(&Outcome::Any))
    };
    let since_violation = timeline
        .outcomes
        .iter()
        .skip_while(|one| !one.is_violation());
    since_violation.filter(is_unpredicted_halt).map(|one| {
        let event = &one.event;
        let explanation = format!(
            "{} (step {} of the plan, at {}) caused a halt; {}",
            event.subject,
            fault_number(event.fault),
            seconds(event.time_ns),
            event.evidence
        );
        Violation {
            time_ns: Some(event.time_ns),
            said: one.facts.log_line.clone(),
            ..Violation::of_node(Anomaly::Exit, event.node, explanation)
        }
    })
}

/// Counts the failed starts for which the rollout model predicted no outcome, because the model had lost track of the
/// node's state.
fn unchecked_failures(timeline: &Timeline) -> usize {
    let since_unknown = timeline
        .outcomes
        .iter()
        .skip_while(|one| one.is_allowed() == Some(true) || one.facts.skipped.is_some());
    let is_unchecked = |one: &&StepOutcome| {
        one.event.invariant == ID && one.expected.as_deref() == Some(&[Outcome::Any])
    };
    since_unknown
        .filter(is_unchecked)
        .filter(|one| one.is_halt_or_rejection())
        .count()
}

/// Returns whether a member exited with an error while an operator step was removing or replacing it. The history does
/// not report such an exit as unexpected, because the step stops the node anyway.
fn is_hidden_by_step(
    process: &FailedProcess,
    timeline: &Timeline,
    expectations: &Expectations,
) -> bool {
    let mut steps = timeline.faults.values().filter(|step| {
        expectations
            .member_changes
            .get(&step.position)
            .is_some_and(|change| change.node == process.node)
    });
    let Some(end_ns) = steps.find_map(|step| {
        let end_ns = step.end_ns().unwrap_or(u64::MAX);
        (process.started_ns < step.start_ns()
            && (step.start_ns()..=end_ns).contains(&process.exited_ns))
        .then_some(end_ns)
    }) else {
        return false;
    };
    let is_reported = timeline.exits.iter().any(|(exit, _)| {
        exit.node == process.node && (process.started_ns..=end_ns).contains(&exit.time_ns)
    });
    // Processes are polled, so the exit of a failed start may be recorded only after the next step has started.
    let is_allowed_by_start = timeline.outcomes.iter().any(|one| {
        one.facts.subject.kind == SubjectKind::Start
            && one.event.node == Some(process.node)
            && (one.is_halt_or_rejection() || one.facts.may_exit)
            && (process.started_ns..=process.exited_ns).contains(&one.event.time_ns)
    });
    // After an admin call that halts replicas, any node may exit at any time.
    let may_halt = timeline
        .outcomes
        .iter()
        .any(|one| one.event.time_ns <= end_ns && matches!(one.observed, Some(Outcome::Halts(_))));
    !is_reported && !is_allowed_by_start && !may_halt
}

fn exited_during_step(process: &FailedProcess) -> Violation {
    let explanation = format!(
        "{} exited with code {} at {}, while an operator step was changing its membership",
        words::node(process.node),
        process.code,
        seconds(process.exited_ns)
    );
    Violation {
        time_ns: Some(process.exited_ns),
        said: process.log_line.clone(),
        ..Violation::of_node(Anomaly::Exit, Some(process.node), explanation)
    }
}

fn exited((exit, facts): &(ExitEvent, ExitFacts)) -> Violation {
    let reason = match &facts.log_line {
        Some(line) => format!(". Log: {line}"),
        None if facts.is_external_signal => {
            ". Check whether another process or the OOM killer sent the signal".to_owned()
        }
        None => ". Its log does not show why".to_owned(),
    };
    let explanation = format!(
        "{} {} at {}, although no fault had terminated it{reason}",
        words::node(exit.node),
        facts.description,
        seconds(exit.time_ns)
    );
    Violation {
        time_ns: Some(exit.time_ns),
        said: facts.log_line.clone(),
        ..Violation::of_node(Anomaly::Exit, Some(exit.node), explanation)
    }
}

fn has_exited(node: &UnrecoveredNode) -> bool {
    matches!(node, UnrecoveredNode::Exited { .. })
}

/// Returns one violation for each node that did not recover from a fault.
fn failed_heal(event: &FaultEvent, facts: &FaultFacts) -> Vec<Violation> {
    if facts.unrecovered.is_empty() {
        let (exited, log_line) = facts.failed_start.clone().unzip();
        let only_target = event.nodes.first().filter(|_| event.nodes.len() == 1);
        return vec![failed_restart(
            event,
            exited.or(only_target.copied()),
            log_line,
        )];
    }
    let findings = facts.unrecovered.iter().map(|one| match one {
        UnrecoveredNode::Exited { node, log_line } => {
            failed_restart(event, Some(*node), log_line.clone())
        }
        UnrecoveredNode::Running { node, error } => running_unserved(event, *node, error),
    });
    findings.collect()
}

fn running_unserved(event: &FaultEvent, node: u16, error: &str) -> Violation {
    let explanation = format!(
        "after {} (fault {}), {} is running, but still did not serve clients at {}: {error}",
        event.name,
        fault_number(event.fault),
        words::node(node),
        seconds(event.time_ns)
    );
    Violation {
        time_ns: Some(event.time_ns),
        ..Violation::of_node(Anomaly::MemberUnserved, Some(node), explanation)
    }
}

fn failed_restart(event: &FaultEvent, node: Option<u16>, log_line: Option<String>) -> Violation {
    let explanation = format!(
        "after {} (fault {}), the node had not recovered by {}: {}",
        event.name,
        fault_number(event.fault),
        seconds(event.time_ns),
        event.evidence
    );
    Violation {
        time_ns: Some(event.time_ns),
        said: log_line,
        ..Violation::of_node(Anomaly::FailedRestart, node, explanation)
    }
}

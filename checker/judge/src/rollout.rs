//! ROL-*: each operator step has one of its allowed outcomes (`docs/encryption.md`).
//!
//! The history records the allowed outcomes and the observed outcome of each step. This module checks that the observed
//! outcome is among the allowed ones.

use elle_rs::history::{ExitEvent, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{
    FaultInterval, FindingFacts, InvariantVerdict, NodeStart, Skip, Skips, StarvedTime,
    StepOutcome, StepSubject, SubjectKind, Violation, counted, fault_number,
};
use keyquake_rollout::Outcome;

use crate::run::{Run, inconclusive, seconds, unexercised, valid, violated};
use crate::step_subjects::{exercises, missing_subject};

/// The errors with which a store rejects a step if a member or the KMS does not respond in time.
const TIMEOUTS: [&str; 2] = [UNREACHABLE, "kms-unavailable"];
const UNREACHABLE: &str = "member-unreachable";
/// How long after a halt its event may be recorded, because the process is given time to exit.
const HALT_RECORDED_WITHIN_NS: u64 = 5_000_000_000;
/// How long a member may still appear unreachable after a period of CPU starvation, while its connections recover.
const RECONNECT_NS: u64 = 2_000_000_000;

/// Returns one verdict for each invariant that a step tested, in order of first appearance.
pub(crate) fn check(run: &Run<'_>, max_backoff_ns: u64) -> Vec<InvariantVerdict> {
    let mut ids: Vec<&str> = Vec::new();
    for outcome in &run.timeline.outcomes {
        let id = outcome.event.invariant.as_str();
        // Skip ROL-RESTART, which the `restart` module checks together with unexpected exits.
        if id != Invariant::RolRestart && !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids.into_iter()
        .map(|id| one(run, id, max_backoff_ns))
        .collect()
}

fn one(run: &Run<'_>, id: &str, max_backoff_ns: u64) -> InvariantVerdict {
    let tally = Tally::of(run, id, max_backoff_ns);
    let outcomes = counted(
        tally.allowed + tally.unknown + tally.findings.len(),
        "outcome",
    );
    let exercised = (tally.exercised + tally.findings.len()) as u64;
    let verdict = match (tally.findings.len(), tally.unknown) {
        (0, 0) if exercised == 0 => unexercised(id, missing_subject(id)),
        (0, 0) => valid(id, format!("{outcomes} as expected: {}", tally.describe())),
        (0, unknown) if unknown == tally.starved => inconclusive(
            id,
            format!(
                "{unknown} of {outcomes} reported an unreachable member or KMS while the host was overloaded, so the \
                 store may not be at fault. Repeat the run on a less loaded host"
            ),
        ),
        (0, unknown) => inconclusive(
            id,
            format!("Could not determine {unknown} of {outcomes}; see the list of faults"),
        ),
        (unmet, _) => {
            let reason = format!("{unmet} of {outcomes} differed from the expected result");
            violated(id, reason, tally.findings)
        }
    };
    verdict.exercised_by(exercised).skipping(&tally.skips)
}

/// The counts and violations for the step outcomes that test one invariant.
#[derive(Default)]
pub(crate) struct Tally {
    allowed: usize,
    /// How many of the allowed outcomes concern the invariant's subject.
    pub exercised: usize,
    pub unknown: usize,
    /// How many of the unknown outcomes are rejections that CPU starvation can explain.
    starved: usize,
    pub findings: Vec<Violation>,
    pub skips: Skips,
    seen: Vec<(String, usize)>,
}

impl Tally {
    pub(crate) fn of(run: &Run<'_>, id: &str, max_backoff_ns: u64) -> Tally {
        let mut tally = Tally::default();
        let outcomes = run.timeline.outcomes.iter().enumerate();
        for (position, outcome) in outcomes.filter(|(_, outcome)| outcome.event.invariant == id) {
            if let Some(skip) = skip(run, outcome, max_backoff_ns) {
                tally.skips.add(skip, 1);
                continue;
            }
            match outcome.is_allowed() {
                Some(true) => {
                    tally.allowed += 1;
                    tally.exercised +=
                        usize::from(exercises(outcome, &run.timeline.outcomes[..position]));
                    tally.count(&outcome.event.observed);
                }
                Some(false) if is_starved_rejection(run, outcome) => {
                    tally.unknown += 1;
                    tally.starved += 1;
                }
                Some(false) => tally.findings.push(unexpected(outcome)),
                None => tally.unknown += 1,
            }
        }
        tally
    }

    fn count(&mut self, observed: &str) {
        match self
            .seen
            .iter_mut()
            .find(|(outcome, _)| outcome == observed)
        {
            Some((_, times)) => *times += 1,
            None => self.seen.push((observed.to_owned(), 1)),
        }
    }

    /// Formats the counts, as in "3 serves, 1 refused ErrKEKMismatch".
    fn describe(&self) -> String {
        let format_count =
            |(format_count, times): &(String, usize)| format!("{times} {format_count}");
        self.seen
            .iter()
            .map(format_count)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Returns why an outcome is neither a violation nor evidence for its invariant.
fn skip(run: &Run<'_>, outcome: &StepOutcome, max_backoff_ns: u64) -> Option<Skip> {
    let allows_any = (outcome.expected.iter().flatten()).any(|one| *one == Outcome::Any);
    let is_start_or_call = outcome.facts.subject.kind != SubjectKind::Other;
    match (outcome.facts.skipped, outcome.is_allowed()) {
        (_, Some(false)) => why_unreachable(run, outcome, max_backoff_ns),
        (Some(Skip::UnknownNodeState), None) => None,
        (None, Some(true)) if allows_any && is_start_or_call => Some(Skip::UnspecifiedOutcome),
        (skip, _) => skip,
    }
}

/// Explains a step that was rejected for an unreachable member, although the rollout model counts every running process
/// as reachable. A member may have halted, or its peers may not have reconnected since its restart.
fn why_unreachable(run: &Run<'_>, outcome: &StepOutcome, max_backoff_ns: u64) -> Option<Skip> {
    let (start_ns, end_ns) = (step_start_ns(run, outcome), outcome.event.time_ns);
    let is_down = |(exit, _): &(ExitEvent, _)| {
        let mut starts = run.observed.starts.iter();
        exit.time_ns <= end_ns.saturating_add(HALT_RECORDED_WITHIN_NS)
            && !starts.any(|start| {
                start.node == exit.node && (exit.time_ns..start_ns).contains(&start.from_ns)
            })
    };
    let ready = || run.observed.starts.iter().filter(|one| one.was_ready);
    let is_reconnecting = |start: &NodeStart| {
        let exits = ready()
            .filter(|one| one.node == start.node)
            .filter_map(|one| one.until_ns);
        let exit_ns = exits.filter(|exit_ns| *exit_ns <= start.from_ns).max();
        let backoff_ns = exit_ns
            .map_or(0, |exit_ns| start.from_ns - exit_ns)
            .min(max_backoff_ns);
        (start.from_ns..start.from_ns + backoff_ns).contains(&start_ns)
    };
    if !matches!(&outcome.observed, Some(Outcome::Refused(Some(name))) if name == UNREACHABLE) {
        None
    } else if run.timeline.exits.iter().any(is_down) {
        Some(Skip::FailedMember)
    } else {
        ready()
            .any(is_reconnecting)
            .then_some(Skip::ReconnectingMember)
    }
}

fn step_start_ns(run: &Run<'_>, outcome: &StepOutcome) -> u64 {
    let step = run.timeline.faults.get(&outcome.event.fault);
    step.map_or(outcome.event.time_ns, FaultInterval::start_ns)
}

/// Checks whether a step was rejected because of a timeout while nodes were starved of CPU time. The KMS shares the
/// host with the nodes.
fn is_starved_rejection(run: &Run<'_>, outcome: &StepOutcome) -> bool {
    let (start_ns, end_ns) = (step_start_ns(run, outcome), outcome.event.time_ns);
    let overlaps = |time: &StarvedTime| {
        time.from_ns <= end_ns && start_ns <= time.until_ns.saturating_add(RECONNECT_NS)
    };
    matches!(&outcome.observed, Some(Outcome::Refused(Some(name))) if TIMEOUTS.contains(&name.as_str()))
        && run.observed.starved.iter().any(overlaps)
}

fn unexpected(outcome: &StepOutcome) -> Violation {
    let event = &outcome.event;
    let facts = outcome.observed.clone().map(|observed| FindingFacts::Step {
        subject: outcome.facts.subject.clone(),
        observed,
    });
    let explanation = format!(
        "{} (step {} of the plan, at {}): it should {} ({}), but the outcome was `{}`; {}",
        step_subject(outcome),
        fault_number(event.fault),
        seconds(event.time_ns),
        intended_outcome(outcome),
        event.because,
        event.observed,
        event.evidence
    );
    Violation {
        time_ns: Some(event.time_ns),
        said: outcome.facts.log_line.clone(),
        about: facts.as_ref().map(FindingFacts::key),
        facts,
        ..Violation::of_node(Anomaly::UnexpectedOutcome, event.node, explanation)
    }
}

/// Names what an outcome refers to. The stored subject of an affected member is a frozen key that is unfit for display.
pub fn step_subject(step: &StepOutcome) -> String {
    let node = step.event.node.map(|node| words::node(node).to_string());
    node.filter(|node| step.facts.subject == StepSubject::affected_member(node))
        .unwrap_or_else(|| step.event.subject.clone())
}

/// Describes what a step should have done, in a phrase that follows "should", such as "be rejected with key-active".
///
/// Of a long list of allowed outcomes, only the first is intended. The others merely tolerate faults and leader changes.
pub fn intended_outcome(step: &StepOutcome) -> String {
    let phrase = |outcome: &Outcome| match outcome {
        Outcome::Refused(Some(error)) => format!("be rejected with {error}"),
        Outcome::Refused(None) => "be rejected".to_owned(),
        Outcome::Halts(Some(error)) => format!("halt with {error}"),
        Outcome::Halts(None) => "halt".to_owned(),
        Outcome::Serves if step.facts.subject.kind == SubjectKind::Start => "succeed".to_owned(),
        Outcome::Serves => "serve requests".to_owned(),
        Outcome::Failed => "fail".to_owned(),
        other => format!("be {other}"),
    };
    match step.expected.as_deref().unwrap_or_default() {
        [] => "have a different outcome".to_owned(),
        [first, second] => format!("{} or {}", phrase(first), phrase(second)),
        [first, ..] => phrase(first),
    }
}

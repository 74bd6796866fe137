//! ROL-*: each operator step has one of its allowed outcomes (`docs/encryption.md`).
//!
//! The history records the allowed outcomes and the observed outcome of each step. This module checks that the observed
//! outcome is among the allowed ones.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{FindingFacts, StepOutcome, counted, fault_number};

use crate::finding::Finding;
use crate::judgement::InvariantVerdict;
use crate::run::{Run, inconclusive, seconds, valid, violated};

/// Returns one verdict for each invariant that a step tested, in order of first appearance.
pub(crate) fn check(run: &Run<'_>) -> Vec<InvariantVerdict> {
    let mut ids: Vec<&str> = Vec::new();
    for outcome in &run.timeline.outcomes {
        let id = outcome.event.invariant.as_str();
        // Skip ROL-RESTART, which the `restart` module checks together with unexpected exits.
        if id != Invariant::RolRestart && !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids.into_iter().map(|id| one(run, id)).collect()
}

fn one(run: &Run<'_>, id: &str) -> InvariantVerdict {
    let tally = Tally::of(run, id);
    let outcomes = counted(
        tally.allowed + tally.unknown + tally.findings.len(),
        "outcome",
    );
    match (tally.findings.len(), tally.unknown) {
        (0, 0) => valid(id, format!("{outcomes} as expected: {}", tally.describe())),
        (0, unknown) => inconclusive(
            id,
            format!("Could not determine {unknown} of {outcomes}; see the list of faults"),
        ),
        (unmet, _) => {
            let reason = format!("{unmet} of {outcomes} differed from the expected result");
            violated(id, reason, tally.findings)
        }
    }
}

/// The counts and findings for the step outcomes that test one invariant.
#[derive(Default)]
pub(crate) struct Tally {
    pub allowed: usize,
    pub unknown: usize,
    pub findings: Vec<Finding>,
    seen: Vec<(String, usize)>,
}

impl Tally {
    pub(crate) fn of(run: &Run<'_>, id: &str) -> Tally {
        let mut tally = Tally::default();
        let outcomes = run.timeline.outcomes.iter();
        for outcome in outcomes.filter(|outcome| outcome.event.invariant == id) {
            match outcome.is_allowed() {
                Some(true) => {
                    tally.allowed += 1;
                    tally.count(&outcome.event.observed);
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

fn unexpected(outcome: &StepOutcome) -> Finding {
    let event = &outcome.event;
    let facts = outcome.observed.clone().map(|observed| FindingFacts::Step {
        subject: outcome.facts.subject.clone(),
        observed,
    });
    let explanation = format!(
        "{} (step {} of the plan, at {}): expected {} ({}), but observed {}; {}",
        event.subject,
        fault_number(event.fault),
        seconds(event.time_ns),
        alternatives(&event.expected),
        event.because,
        event.observed,
        event.evidence
    );
    Finding {
        time_ns: Some(event.time_ns),
        said: outcome.facts.log_line.clone(),
        about: facts.as_ref().map(FindingFacts::key),
        facts,
        ..Finding::of_node(Anomaly::UnexpectedOutcome, event.node, explanation)
    }
}

/// Formats the allowed outcomes of a step, starting with the intended one. The others are allowed only in special
/// circumstances, so a long list is shortened to its first two outcomes and a count.
fn alternatives(expected: &[String]) -> String {
    match expected {
        [first, second, others @ ..] if others.len() > 1 => {
            format!("{first}, {second} or one of {} others", others.len())
        }
        few => few.join(" or "),
    }
}

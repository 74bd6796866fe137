//! ROL-*: whether the operator's steps came to what they must (`docs/encryption.md`).
//!
//! The history has the allowed and the observed outcome of each step. They are compared again here.

use elle_rs::history::words;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{FindingFacts, StepOutcome};

use crate::finding::Finding;
use crate::judgement::InvariantVerdict;
use crate::run::{Run, count, inconclusive, valid, violated};

/// One verdict per invariant that some step was about, in the order they came.
pub(crate) fn judge(run: &Run<'_>) -> Vec<InvariantVerdict> {
    let mut ids: Vec<&str> = Vec::new();
    for outcome in &run.timeline.outcomes {
        let id = outcome.event.invariant.as_str();
        // `restart` checks this invariant together with unexpected exits.
        if id != Invariant::RolRestart && !ids.contains(&id) {
            ids.push(id);
        }
    }
    ids.into_iter().map(|id| one(run, id)).collect()
}

fn one(run: &Run<'_>, id: &str) -> InvariantVerdict {
    let tally = Tally::of(run, id);
    let outcomes = count(tally.met + tally.unknown + tally.findings.len(), "outcome");
    match (tally.findings.len(), tally.unknown) {
        (0, 0) => valid(
            id,
            format!("{outcomes}, each one that may be: {}", tally.describe()),
        ),
        (0, unknown) => inconclusive(
            id,
            format!("of {outcomes}, {unknown} are unknown; see the faults"),
        ),
        (unmet, _) => {
            let reason = format!("{unmet} of {outcomes} other than they must be");
            violated(id, reason, tally.findings)
        }
    }
}

/// The outcomes that one invariant is about.
#[derive(Default)]
pub(crate) struct Tally {
    pub met: usize,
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
                    tally.met += 1;
                    tally.count(&outcome.event.observed);
                }
                Some(false) => tally.findings.push(unexpected(outcome)),
                None => tally.unknown += 1,
            }
        }
        tally
    }

    fn count(&mut self, observed: &str) {
        match self.seen.iter_mut().find(|(word, _)| word == observed) {
            Some((_, times)) => *times += 1,
            None => self.seen.push((observed.to_owned(), 1)),
        }
    }

    /// "3 serves, 1 refused ErrKEKMismatch".
    fn describe(&self) -> String {
        let word = |(word, times): &(String, usize)| format!("{times} {word}");
        self.seen.iter().map(word).collect::<Vec<_>>().join(", ")
    }
}

fn unexpected(outcome: &StepOutcome) -> Finding {
    let event = &outcome.event;
    let facts = outcome.observed.clone().map(|observed| FindingFacts::Step {
        subject: outcome.facts.subject.clone(),
        observed,
    });
    let explanation = format!(
        "at {}, step {} of the plan, {}: {}, and must be {} ({}); {}",
        words::time(event.time_ns),
        event.fault,
        event.subject,
        event.observed,
        alternatives(&event.expected),
        event.because,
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

/// What a step may come to: what it is for stands first, and what circumstances allow is only counted.
fn alternatives(expected: &[String]) -> String {
    match expected {
        [first, second, others @ ..] if others.len() > 1 => {
            format!("{first}, {second} or one of {} others", others.len())
        }
        few => few.join(" or "),
    }
}

//! Names the unexpected outcomes of operator steps.

use keyquake_invariants::Anomaly;
use keyquake_judge::{Severity, Violation};
use keyquake_record::{FindingFacts, StepSubject, SubjectKind};
use keyquake_rollout::Outcome;

use super::{Kind, Name, exits};
use crate::anomalies;
use crate::context::FindingContext;

/// Returns the name of an unexpected outcome.
pub fn name(invariant: &str, violation: &Violation, context: &FindingContext) -> Option<Name> {
    let (subject, observed) = outcome(violation)?;
    let expected = expected(violation, context);
    let is_start = subject.kind == SubjectKind::Start;
    if let Some(reason) = failed_start(violation, context) {
        return Some(exits::by_error(violation).unwrap_or_else(|| exits::by_outcome(&reason)));
    }
    let (result, predicate) = mismatch(expected, &observed);
    let key = without_nodes(&subject.key);
    // If a start should have been rejected, the bug is the missing guard, no matter how the node fails afterwards.
    let is_halt = matches!(observed, Outcome::Halts(_))
        && !is_start
        && !matches!(expected, Some(Outcome::Halts(_)));
    if let Some(name) = exits::by_error(violation).filter(|_| is_halt) {
        return Some(name);
    }
    let must_be_rejected = matches!(expected, Some(Outcome::Refused(_)));
    let step = match &subject.kind {
        // It makes no difference whether the call was sent once, twice or concurrently.
        SubjectKind::Call { call } => call,
        // Voters and learners pass through the same admission check.
        _ if must_be_rejected && key == "add-voter" => "add-learner",
        _ => &key,
    };
    let is = |subject: fn(&str) -> StepSubject| without_nodes(&subject("n1").key) == step;
    let title = match &subject.kind {
        SubjectKind::Call { .. } => format!("`{step}` {predicate}"),
        SubjectKind::Start => format!("Node {step} {predicate}"),
        _ if is(StepSubject::disk_after_start) => {
            "A node modifies its files although it refuses to start".to_owned()
        }
        _ if is(StepSubject::affected_member) => format!("A member {predicate} after a step"),
        _ if is(StepSubject::without_kms) => format!("A node without the KMS {predicate}"),
        _ if is(StepSubject::halt_index) => {
            format!("The applied index of a halted node {predicate}")
        }
        _ if must_be_rejected && step == "add-learner" => format!("A new member {predicate}"),
        _ if observed == Outcome::Changed => format!("Unexpected change of the {step}"),
        SubjectKind::Other => format!("Step `{step}` {predicate}"),
    };
    let name = Name {
        kind: Kind::Step,
        signature: format!("{invariant}: {step}: {result}"),
        title: format!(
            "{title} ({})",
            keyquake_invariants::name(invariant).unwrap_or(invariant)
        ),
        severity: if is_halt && !must_be_rejected {
            Severity::Availability
        } else {
            anomalies::name(invariant, &violation.anomaly).severity
        },
    };
    Some(name)
}

/// Returns the intended outcome of the step that a finding refers to.
pub fn expected<'a>(violation: &Violation, context: &'a FindingContext) -> Option<&'a Outcome> {
    context.expected_at(violation.time_ns?)
}

/// If a node should have started but did not, returns the name of its error, or else its outcome.
pub fn failed_start(violation: &Violation, context: &FindingContext) -> Option<String> {
    let (_, observed) =
        outcome(violation).filter(|(subject, _)| subject.kind == SubjectKind::Start)?;
    match (expected(violation, context), observed) {
        (Some(Outcome::Refused(_) | Outcome::Halts(_)), _) | (_, Outcome::Serves) => None,
        (_, Outcome::Refused(Some(error)) | Outcome::Halts(Some(error))) => Some(error),
        (_, other) => Some(other.to_string()),
    }
}

/// Describes a wrong outcome, for the signature and for the title. A step that should have been rejected can fail in
/// many different ways, so it is described by the expected outcome rather than the observed one.
pub fn mismatch(expected: Option<&Outcome>, observed: &Outcome) -> (String, String) {
    match expected {
        Some(Outcome::Refused(error)) => (
            with("not refused", " ", error.as_deref()),
            with("is not rejected", " with ", error.as_deref()),
        ),
        Some(Outcome::Halts(error)) => (
            with("not halted", " ", error.as_deref()),
            with("does not halt", " with ", error.as_deref()),
        ),
        _ => (observed.to_string(), predicate(observed)),
    }
}

/// If a finding is an unexpected outcome, returns its subject and the observed outcome.
pub fn outcome(violation: &Violation) -> Option<(StepSubject, Outcome)> {
    match violation.circumstances() {
        Some(FindingFacts::Step { subject, observed })
            if violation.anomaly == Anomaly::UnexpectedOutcome =>
        {
            Some((subject, observed))
        }
        _ => None,
    }
}

/// Returns whether a node started even though a startup guard should have stopped it.
pub fn missed_guard(violation: &Violation, context: &FindingContext) -> bool {
    let expected = expected(violation, context);
    matches!(expected, Some(Outcome::Refused(_)))
        && matches!(outcome(violation), Some((subject, Outcome::Serves | Outcome::Halts(_))) if subject.kind == SubjectKind::Start)
}

fn predicate(observed: &Outcome) -> String {
    match observed {
        Outcome::Refused(error) => with("is wrongly rejected", " with ", error.as_deref()),
        // Without an error, it is only known that the node does not serve.
        Outcome::Halts(None) => "ends in a halt or a hang".to_owned(),
        Outcome::Halts(Some(error)) => format!("ends in a halt with {error}"),
        Outcome::Serves => "serves although it must not".to_owned(),
        other => format!("is wrongly {other}"),
    }
}

fn with(text: &str, separator: &str, error: Option<&str>) -> String {
    error.map_or_else(
        || text.to_owned(),
        |error| format!("{text}{separator}{error}"),
    )
}

/// Returns the subject of a step without node names and numbers. For example, `start of n3` becomes `start`.
pub fn without_nodes(subject: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in subject.split_whitespace() {
        if !word.contains(|ch: char| ch.is_ascii_digit()) {
            words.push(word);
        } else if words.is_empty() {
            words.push("node");
        } else if matches!(words.last(), Some(&("at" | "of"))) {
            words.pop();
        }
    }
    words.join(" ")
}

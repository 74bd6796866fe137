//! Narrows the names that any bug can have, such as that of a node that does not serve, by the store's own error or
//! state. Otherwise, accepting one such bug would accept all others.

use std::cell::LazyCell;
use std::path::Path;

use keyquake_invariants::Anomaly;
use keyquake_judge::{Judgement, Violation, majority_class};
use keyquake_record::{EvidenceIndex, REACTIVATED_KEY, REJECTION_CLASSES, node_position};
use keyquake_rollout::Outcome;

use super::{Defect, exits, steps};
use crate::append_flood::{APPEND_FLOOD, is_flooded};
use crate::context::FindingContext;
use crate::process_logs::{self, error_message};
use crate::start_errors::StartErrors;

/// Sets `start_error`, `error_class` or `mechanism` in the violations that have a catch-all name. `logs` is the
/// directory of the nodes' logs.
pub fn add_store_errors(
    judgement: &mut Judgement,
    context: &FindingContext,
    evidence: Option<&EvidenceIndex>,
    logs: &Path,
) {
    let starts = evidence.map_or(&[][..], |evidence| &evidence.starts);
    // Logs can be large, so they are read only if a node has failed.
    let errors = LazyCell::new(|| {
        StartErrors::new(process_logs::read(logs), context.nodes.unwrap_or(0), starts)
    });
    let processes = LazyCell::new(|| process_logs::read(logs));
    for invariant in &mut judgement.invariants {
        for violation in &mut invariant.findings {
            let node = violation.location.node.as_deref().and_then(node_position);
            if is_unexplained_start(violation, context) {
                violation.start_error =
                    node.and_then(|node| errors.first_new(node, violation.time_ns));
            }
            if node.is_some()
                && violation.outage.is_some()
                && is_general_outage(violation)
                && is_flooded(violation, &processes)
            {
                violation.mechanism = Some(APPEND_FLOOD.to_owned());
            }
            if violation.error_class.is_none() {
                violation.error_class = error_class(violation, context, evidence);
            }
        }
    }
}

/// Returns whether a node may have failed to start, and no error identifies the failure yet.
fn is_unexplained_start(violation: &Violation, context: &FindingContext) -> bool {
    let is_unnamed_outcome = steps::failed_start(violation, context).is_some()
        && matches!(
            steps::outcome(violation),
            Some((_, Outcome::Halts(None) | Outcome::Refused(None)))
        );
    violation.anomaly == Anomaly::MemberUnserved
        || violation.said.is_none()
            && (violation.anomaly == Anomaly::FailedRestart || is_unnamed_outcome)
}

/// Returns the class of most errors of an outage.
fn error_class(
    violation: &Violation,
    context: &FindingContext,
    evidence: Option<&EvidenceIndex>,
) -> Option<String> {
    let node = violation.location.node.as_deref();
    let errors: Vec<&str> = match Anomaly::parse(&violation.anomaly)? {
        // Verdicts of earlier versions have only a few examples of the failed operations.
        Anomaly::Unavailable | Anomaly::MajorityUnserved => context
            .operations(violation)
            .filter_map(|one| one.error.as_deref())
            .collect(),
        // The final check of the members has no time.
        Anomaly::MemberUnserved if violation.time_ns.is_none() => {
            let mut members = evidence?.settled.as_ref()?.nodes.iter();
            let service = members
                .find(|one| Some(&*one.node) == node)?
                .service
                .as_ref()?;
            service
                .protocols
                .values()
                .filter_map(Option::as_deref)
                .collect()
        }
        _ => return None,
    };
    majority_class(errors.iter().map(|error| (error.split(':').next(), 1)))
}

/// Returns whether a violation is an outage of more than a single command, which would already be specific.
fn is_general_outage(violation: &Violation) -> bool {
    violation.is_any(&[
        Anomaly::Unavailable,
        Anomaly::MajorityUnserved,
        Anomaly::MemberUnserved,
    ]) && matches!(violation.about.as_deref(), None | Some("reads" | "writes"))
}

/// Returns the error class of an outage, unless any outage can have it, such as `timeout`.
fn specific_class(violation: &Violation) -> Option<&str> {
    let class = violation
        .error_class
        .as_deref()
        .filter(|_| is_general_outage(violation));
    class.filter(|class| match *class {
        // Every node of a cluster without a leader returns this error.
        "not-leader" => violation.location.node.is_some(),
        "missing-key" | "sealed" => true,
        "unknown" => false,
        other => REJECTION_CLASSES.contains(&other),
    })
}

/// Replaces a catch-all name if the violation has the store's error, or a known mechanism.
pub fn narrow(defect: &mut Defect<'_>) {
    // A symptom already has the name of its cause.
    if defect.is_symptom {
        return;
    }
    let (violation, name) = (defect.violation, &mut defect.name);
    let logged = violation.start_error.as_deref().and_then(error_message);
    let (signature, title) = match (logged, specific_class(violation)) {
        (Some(error), _) => exits::of_start_error(&error),
        (None, Some(class)) => (
            format!("{}: {class}", name.signature),
            format!("{}: `{class}` errors", name.title),
        ),
        _ if violation.mechanism.as_deref() == Some(REACTIVATED_KEY) => (
            format!("{}: {REACTIVATED_KEY}", name.signature),
            format!("{}: the key was reactivated", name.title),
        ),
        // Timing decides which requests fail, and whether a fault is still active.
        _ if violation.mechanism.as_deref() == Some(APPEND_FLOOD) => (
            format!("clients: a node does not serve: {APPEND_FLOOD}"),
            "A node does not serve while the leader sends a flood of log entries".to_owned(),
        ),
        (None, None) => return,
    };
    name.title = title;
    defect.catch_all = Some(std::mem::replace(&mut name.signature, signature));
}

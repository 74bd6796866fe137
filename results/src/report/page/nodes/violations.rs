//! When the violations of a run happened.

use keyquake_judge::{ObjectHistory, Verdict, Violation};

use super::shapes::{LaneMark, LaneSymbol};
use crate::invariant_label;
use crate::report::describe::{on_disk_by, rounded_seconds};
use crate::report::page::View;

/// Returns a mark for the first occurrence of each cause, or of each violated invariant if the verdict has no causes.
pub fn marks(view: &View) -> Vec<LaneMark> {
    let judgement = view.judgement;
    if judgement.causes.is_empty() {
        return (judgement.invariants.iter())
            .filter(|one| one.verdict == Verdict::Violated)
            .filter_map(|one| earliest(view, &one.id, one.findings.iter()))
            .collect();
    }
    let marks = judgement.causes.iter().filter_map(|cause| {
        let is_of_cause = |finding: &&Violation| {
            let node = finding.location.node.as_ref();
            finding.anomaly == cause.anomaly
                && node.is_none_or(|node| cause.nodes.is_empty() || cause.nodes.contains(node))
                && finding.time_ns.is_none_or(|ns| Some(ns) >= cause.time_ns)
        };
        let findings = judgement.invariant(&cause.invariant)?.findings.iter();
        // The marker belongs to the violation that the cause's explanation describes.
        let described = findings
            .clone()
            .filter(|one| one.explanation == cause.explanation);
        let mut mark = earliest(view, &cause.invariant, described)
            .or_else(|| earliest(view, &cause.invariant, findings.filter(is_of_cause)))?;
        if let Some(name) = &cause.name {
            mark.tooltip = format!("{name}. {}", mark.tooltip);
            let labels = mark
                .labels
                .iter()
                .map(|label| format!("{} {label}", name.id));
            mark.labels = labels.chain([name.id.clone()]).collect();
        }
        Some(mark)
    });
    marks.collect()
}

fn earliest<'a>(
    view: &View,
    invariant: &str,
    findings: impl Iterator<Item = &'a Violation>,
) -> Option<LaneMark> {
    let timed = findings.map(|finding| (time_of(view, finding), finding));
    let ((time_ns, when), finding) = timed.min_by_key(|((time_ns, _), _)| *time_ns)?;
    let what = match &finding.location.node {
        Some(node) => format!("{} on {node}", finding.anomaly),
        None => finding.anomaly.clone(),
    };
    let full = format!("{what}, {when} {}", rounded_seconds(time_ns));
    Some(LaneMark {
        time_ns,
        symbol: LaneSymbol::Violation,
        tooltip: format!("{} {full}", invariant_label(invariant)),
        labels: vec![full, what, finding.anomaly.clone()],
    })
}

/// Returns the time of a finding, and the words that introduce it. For a finding on disk, only the time at which the
/// file was copied is known.
fn time_of(view: &View, finding: &Violation) -> (u64, &'static str) {
    let (collected, evidence) = (view.collected, &view.sources.evidence);
    let is_of_objects = ObjectHistory::position(&collected.objects, finding).is_some();
    if let Some(time_ns) =
        on_disk_by(evidence, finding, collected.end_ns).filter(|_| !is_of_objects)
    {
        return (time_ns, "on disk by");
    }
    let invocations = collected
        .counterexample(finding)
        .into_iter()
        .map(|op| op.began_ns);
    match finding.time_ns.or(invocations.max()) {
        Some(time_ns) => (time_ns, "at"),
        None => (collected.end_ns, "by"),
    }
}

//! The part of a gate's report that compares findings with the previous release.

use keyquake_findings::{Circumstances, Severity};
use keyquake_trials::clock;
use serde::Serialize;

use super::previous::decision::{ComparisonResult, Decision, Occurrences, decisions};
use super::previous::samples::PlanSamples;
use crate::findings::known::KnownFindings;

/// A finding of the candidate build, compared with the previous release. If it was compared more than once, for
/// different violations or plans, this holds the worst result.
#[derive(Clone, Debug, Serialize)]
pub struct ComparedFinding {
    pub id: String,
    pub title: String,
    pub severity: Severity,
    pub observed: String,
    pub circumstances: Circumstances,
    pub result: ComparisonResult,
    pub is_accepted: bool,
    pub plan: String,
    /// A run of the candidate that shows the finding.
    pub run: String,
    pub candidate: Occurrences,
    pub previous: Occurrences,
    /// The reason why the comparison of the plan was abandoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Returns the compared findings: regressions first, and then by severity.
pub fn compared(plans: &[PlanSamples], known: &KnownFindings) -> Vec<ComparedFinding> {
    let today = clock::local().date();
    // Omit a finding if its comparison is undecided and host load may explain it, because a few trials on a busy host
    // are not enough evidence. A gate without a previous release ignores such findings too.
    let counts = |one: &Decision<'_>| one.result != ComparisonResult::Undecided || !one.may_be_load;
    let finding = |one: Decision<'_>| ComparedFinding {
        id: one.occurrence.signature.id(),
        title: one.occurrence.title(),
        severity: one.occurrence.severity(),
        observed: one.occurrence.explanation.clone(),
        circumstances: one.violation.circumstances.clone(),
        result: one.result,
        is_accepted: known.accepts(one.occurrence, &one.sample.occurrences, today),
        plan: one.plan.name.clone(),
        run: one.sample.run.clone(),
        candidate: one.candidate,
        previous: one.previous,
        failure: one.plan.failure.clone(),
    };
    let mut all: Vec<ComparedFinding> = decisions(plans)
        .into_iter()
        .filter(counts)
        .map(finding)
        .collect();
    all.sort_by_key(|one| (std::cmp::Reverse(one.result), one.severity, one.is_accepted));
    // Deduplicate accepted and unaccepted occurrences separately, so that an accepted one never hides an unaccepted
    // one.
    let mut seen = std::collections::BTreeSet::new();
    all.retain(|one| seen.insert((one.id.clone(), one.is_accepted)));
    all
}

impl ComparedFinding {
    /// Returns the finding's title, followed by the circumstances in which it occurred.
    pub fn headline(&self) -> String {
        let circumstances = self.circumstances.iter().map(|one| format!(", {one}"));
        format!("{}{}", self.title, String::from_iter(circumstances))
    }

    /// Returns whether the previous release has shown the finding only under a different plan.
    pub fn is_known_from_another_plan(&self) -> bool {
        self.previous.shown == 0 && self.result == ComparisonResult::PreExisting
    }

    /// Returns a sentence that states the evidence for the comparison's result.
    pub fn evidence(&self) -> String {
        let (candidate, previous) = (self.candidate, self.previous);
        let mut text = format!(
            "It appeared in {} of {} trials on the candidate, and in {} of {} on the previous release",
            candidate.shown, candidate.trials, previous.shown, previous.trials
        );
        if previous.shown > 0 && candidate.median_extent != previous.median_extent {
            text += &format!(
                " (median number of affected locations, writes or keys: {}, previously {})",
                candidate.median_extent, previous.median_extent
            );
        } else if self.is_known_from_another_plan() {
            text += ", where it has appeared only with a different plan";
        }
        text
    }
}

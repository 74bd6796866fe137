//! The part of a gate's report that compares findings with the previous release.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use keyquake_findings::{Circumstances, Severity};
use keyquake_results::counted;
use keyquake_trials::clock;
use serde::Serialize;

use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSample, PlanSamples};
use crate::compare::symptom::{ComparisonResult, Occurrences, SymptomComparison};
use crate::findings::damage::Damage;
use crate::findings::known::KnownFindings;
use crate::findings::waiver::Waiver;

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
    /// See [`SymptomComparison::is_new_harm`].
    pub is_new_harm: bool,
    /// Whether the finding is an outage that never ended.
    #[serde(skip)]
    is_lasting: bool,
    /// The worst damage of the finding under any plan.
    #[serde(skip)]
    pub damage: Option<Damage>,
    /// The waiver, if it decides the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiver: Option<Waiver>,
    /// Whether the previous release has a finding with this ID, although possibly with other symptoms.
    #[serde(skip)]
    pub has_old_id: bool,
    /// Whether the gate ended while more trials could still have changed the result.
    pub is_cut_short: bool,
    pub plan: String,
    /// The number of other plans under which the candidate has shown the violation.
    pub other_plans: usize,
    /// A run of the candidate that shows the finding.
    pub run: String,
    pub candidate: Occurrences,
    pub previous: Occurrences,
    /// The reason why the comparison was abandoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// Returns the compared findings: regressions first, and then by severity.
pub fn compared(evidence: &BuildEvidence, known: &KnownFindings) -> Vec<ComparedFinding> {
    let mut all = Vec::new();
    for plan in evidence.plans() {
        for one in &plan.comparisons {
            let plans = evidence
                .comparisons()
                .filter(|other| other.has_symptom_of(one));
            all.extend(ComparedFinding::of(
                &plan.samples,
                one,
                plans.count() - 1,
                known,
            ));
        }
    }
    // Each finding is listed once. An accepted occurrence must not hide one that blocks the release.
    all.sort_by_key(|one| {
        let is_excused =
            one.is_accepted && !one.is_new_harm && one.result != ComparisonResult::Regression;
        (
            is_excused,
            Reverse(one.result),
            one.severity,
            !one.is_new_harm,
            Reverse(one.previous.trials),
        )
    });
    let mut seen = BTreeSet::new();
    all.retain(|one| seen.insert(one.id.clone()));
    let previous = evidence
        .plans()
        .iter()
        .flat_map(|plan| &plan.samples.previous);
    let old_ids = BTreeSet::from_iter(
        previous
            .flat_map(BuildSample::violations)
            .map(|(found, _)| found.signature.id()),
    );
    for one in &mut all {
        let samples = evidence
            .plans()
            .iter()
            .flat_map(|plan| &plan.samples.candidate);
        let occurrences = samples.flat_map(|sample| &sample.occurrences);
        let own = occurrences.filter(|found| found.has_current_id(&one.id));
        one.has_old_id = old_ids.contains(&one.id);
        one.damage = own.map(Damage::of).max();
    }
    all
}

/// States how often a symptom appeared on each build.
pub fn frequencies(candidate: Occurrences, previous: Occurrences) -> String {
    let previous = match previous.trials {
        0 => "has not been checked".to_owned(),
        trials => format!("in {} of {trials}", previous.shown),
    };
    let trials = counted(candidate.trials, "trial");
    format!(
        "in {} of {trials} on the candidate, and {previous} on the previous release",
        candidate.shown
    )
}

impl ComparedFinding {
    /// Returns `None` if the comparison is not about a violation.
    fn of(
        plan: &PlanSamples,
        one: &SymptomComparison,
        other_plans: usize,
        known: &KnownFindings,
    ) -> Option<ComparedFinding> {
        let (violation, today) = (one.violation.as_ref()?, clock::local().date());
        let occurrences = plan.candidate.iter().flat_map(|sample| {
            let same = sample
                .violations()
                .filter(|(_, other)| other.is_same_symptom(violation));
            same.map(move |(found, _)| {
                (
                    known.accepts(found, &sample.occurrences, today),
                    sample,
                    found,
                )
            })
        });
        // Prefer the first run of this process. Cached runs may be gone, and later ones may have lost their data.
        let (is_accepted, sample, occurrence) =
            occurrences.min_by_key(|(is_accepted, sample, found)| {
                (
                    plan.waiver(found).is_some(),
                    *is_accepted,
                    sample.is_restored,
                )
            })?;
        Some(ComparedFinding {
            id: occurrence.signature.id(),
            title: occurrence.title.clone(),
            severity: occurrence.severity,
            observed: occurrence.explanation.clone(),
            circumstances: violation.circumstances.clone(),
            result: one.result,
            is_accepted,
            is_new_harm: one.is_new_harm(),
            damage: None,
            has_old_id: false,
            is_lasting: violation.is_fatal && occurrence.is_timing_related(),
            waiver: one
                .waiver
                .clone()
                .filter(|_| one.result == ComparisonResult::Waived),
            is_cut_short: one.next.is_some(),
            plan: plan.name.clone(),
            other_plans,
            run: sample.run.clone(),
            candidate: one.candidate,
            previous: one.previous,
            failure: one.failure.clone(),
        })
    }

    /// Returns the finding's title, followed by the circumstances in which it occurred.
    pub fn headline(&self) -> String {
        let circumstances = self.circumstances.iter().map(ToString::to_string);
        let details = circumstances
            .filter(|text| !self.title.contains(text))
            .chain(self.is_lasting.then(|| "without recovery".to_owned()));
        details.fold(self.title.clone(), |title, text| format!("{title}, {text}"))
    }

    /// Returns whether the previous release has shown the finding only under a different plan.
    pub fn is_known_from_another_plan(&self) -> bool {
        self.previous.shown == 0
            && self.previous.trials > 0
            && self.result == ComparisonResult::PreExisting
    }

    /// Returns a sentence that states the evidence for the comparison's result.
    pub fn evidence(&self) -> String {
        let (candidate, previous) = (self.candidate, self.previous);
        let mut text = format!(
            "Under the plan {}, it appeared {}",
            self.plan,
            frequencies(candidate, previous)
        );
        if previous.shown > 0 && candidate.median_extent != previous.median_extent {
            text += &format!(
                " (median number of affected locations, writes, keys or seconds: {}, previously {})",
                candidate.median_extent, previous.median_extent
            );
        } else if self.is_known_from_another_plan() {
            text += ", where it has appeared only with a different plan";
        }
        if self.other_plans > 0 {
            text += &format!(
                ". The candidate also showed it under {}",
                counted(self.other_plans, "other plan")
            );
        }
        text
    }
}

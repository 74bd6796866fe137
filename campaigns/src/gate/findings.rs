//! Splits the findings of a gate into accepted and open ones.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_judge::Verdict;
use keyquake_trials::clock;

use super::log::GateTrial;
use super::report::{AcceptedFinding, Problem, ProblemKind};
use crate::findings::known::{KnownFinding, KnownFindings};
use crate::findings::tracked::TrackedFinding;

/// The findings of all trials.
#[derive(Default)]
pub struct GateFindings {
    pub accepted: Vec<AcceptedFinding>,
    /// The IDs of the accepted findings of each trial.
    accepted_by_trial: BTreeMap<String, Vec<String>>,
    /// Trials with findings that are not accepted.
    open: BTreeSet<String>,
    /// The findings that are not accepted.
    pub problems: Vec<Problem>,
    /// The IDs of the findings that were accepted by an entry without `circumstances`, which applies in all
    /// circumstances.
    broad: BTreeSet<String>,
}

impl GateFindings {
    pub fn of(done: &[&GateTrial], known: &KnownFindings) -> Self {
        let today = clock::local().date();
        let mut found = GateFindings::default();
        for (finding, entry) in known.findings(done.iter().map(|one| &one.trial)) {
            match entry.filter(|known| !known.is_over(today)) {
                Some(known) => found.accept(finding, known),
                None => {
                    found.open.extend(finding.trials.iter().cloned());
                    found.problems.push(open_finding(&finding, entry));
                }
            }
        }
        found
    }

    /// Returns a problem for each violated trial that no finding explains.
    pub fn unexplained<'a>(
        &self,
        done: impl Iterator<Item = &'a GateTrial>,
    ) -> impl Iterator<Item = Problem> {
        let violated = done.filter(|result| result.trial.verdict == Some(Verdict::Violated));
        violated
            .filter(|result| {
                !self.open.contains(&result.trial.id)
                    && !self.accepted_by_trial.contains_key(&result.trial.id)
            })
            .map(|result| {
                let text = "the run has a violation that no finding explains; see its report";
                Problem::new(
                    ProblemKind::Finding,
                    &result.name,
                    text,
                    Some(&result.trial.id),
                )
            })
    }

    pub fn warning(&self) -> Option<String> {
        let ids = Vec::from_iter(self.broad.iter().map(String::as_str)).join(", ");
        (!ids.is_empty()).then(|| {
            format!(
                "These accepted findings have no `circumstances`, so other bugs with the same symptom are \
                 ignored too: {ids}. Delete their entries, and run `keyquake findings accept` again."
            )
        })
    }

    fn accept(&mut self, finding: TrackedFinding, known: &KnownFinding) {
        if known.circumstances.is_none() {
            self.broad.insert(known.id.clone());
        }
        for trial in finding.trials {
            let of_trial = self.accepted_by_trial.entry(trial).or_default();
            of_trial.push(finding.id.clone());
        }
        self.accepted.push(AcceptedFinding {
            id: finding.id,
            what: format!(
                "{} {}",
                finding.occurrence.invariant, finding.occurrence.anomaly
            ),
            because: known.because.clone(),
            until: known.until,
        });
    }

    /// Returns the findings of a trial, if all of them are accepted.
    pub fn accepted_of(&self, trial: &str) -> Vec<String> {
        let accepted = self
            .accepted_by_trial
            .get(trial)
            .filter(|_| !self.open.contains(trial));
        accepted.cloned().unwrap_or_default()
    }
}

fn open_finding(finding: &TrackedFinding, entry: Option<&KnownFinding>) -> Problem {
    let until = entry.and_then(|known| known.until);
    let passed = until.map(|until| format!("this finding was only accepted until {until}"));
    let but = passed.map_or(String::new(), |but| format!("{but}; "));
    let occurrence = &finding.occurrence;
    let text = format!(
        "{but}{} ({}). {} {}: {}",
        finding.title,
        finding.severity,
        keyquake_invariants::label(&occurrence.invariant),
        occurrence.anomaly,
        occurrence.explanation
    );
    let run = Some(&*finding.shortest);
    Problem::new(ProblemKind::Finding, &finding.id, text, run)
}

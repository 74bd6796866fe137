//! What a proof has shown: the findings that are gone, remain or are new, and what it did not test.

use std::collections::BTreeSet;

use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_plan::Frequency;
use keyquake_results::counted;
use keyquake_results::escape::markdown::inline;
use serde::Serialize;

use super::Proof;
use super::claim::{Claim, ClaimResult};
use crate::campaign::section::Section;
use crate::compare::samples::{BuildSample, BuildSide};
use crate::compare::symptom::{ComparisonResult, Occurrences, SymptomComparison};
use crate::repeat::rate::{ERROR, missed};

#[derive(Debug, Default, Serialize)]
pub struct ProofReport {
    pub finding: String,
    pub gone: Vec<ProofLine>,
    pub remains: Vec<ProofLine>,
    pub new: Vec<ProofLine>,
    pub undecided: Vec<ProofLine>,
    /// Why the finding is neither gone nor remains, or why its related plans prove nothing.
    #[serde(rename = "lacks")]
    pub gaps: Vec<String>,
    /// The names of the related plans that had a conclusive trial.
    pub related: Vec<String>,
    pub not_tested: Vec<String>,
}

/// A finding under one plan.
#[derive(Debug, Serialize)]
pub struct ProofLine {
    /// Empty if the symptom is that the plan does not complete.
    pub id: String,
    pub title: String,
    pub plan: String,
    pub previous: Occurrences,
    pub candidate: Occurrences,
    /// The ID of a run of the candidate that shows it, and its explanation.
    pub run: Option<String>,
    pub observed: Option<String>,
}

impl Proof {
    pub fn report(&self, id: &str) -> ProofReport {
        let mut report = ProofReport {
            finding: id.to_owned(),
            ..ProofReport::default()
        };
        let claims = Vec::from_iter(self.claims.iter().filter(|one| one.id == id));
        for claim in &claims {
            self.add_claim_to(&mut report, claim);
        }
        let plans = claims
            .iter()
            .flat_map(|one| one.compared_plans().chain([one.plan]));
        for at in BTreeSet::from_iter(plans) {
            self.add_symptoms_to(&mut report, at);
            if claims.iter().all(|one| one.plan != at) {
                self.add_related_to(&mut report, at);
            }
        }
        let has_related = claims
            .iter()
            .any(|one| one.related.as_ref().is_some_and(|all| !all.is_empty()));
        if has_related && report.related.is_empty() {
            report
                .gaps
                .push("no related plan had a conclusive trial".to_owned());
        } else if !has_related {
            report
                .not_tested
                .push("No plan of the gate's suite has run.".to_owned());
        }
        report
    }

    fn add_claim_to(&self, report: &mut ProofReport, claim: &Claim) {
        let plan = &self.plans[claim.plan];
        let [new, old] = BuildSide::BOTH.map(|side| claim.counts(plan, side));
        let counts = |side, shown, clean| Occurrences {
            shown,
            trials: shown + clean,
            ..self.occurrences(claim.plan, side, &claim.id)
        };
        let line = self.line(claim.plan, &claim.id).map(|line| ProofLine {
            candidate: counts(BuildSide::Candidate, new.shown, new.clean),
            previous: counts(BuildSide::Previous, old.shown, old.clean),
            ..line
        });
        match self.result_of(claim) {
            ClaimResult::Gone => {
                report.gone.extend(line);
                let bound = 100.0 * (1.0 - ERROR.powf(1.0 / new.clean as f64));
                report.not_tested.push(format!(
                    "{} may remain at a rate below {:.0} %; a higher --times lowers this bound.",
                    claim.id,
                    bound.ceil()
                ));
                if claim.related.is_none() {
                    report
                        .gaps
                        .push("the related plans have not run".to_owned());
                }
            }
            ClaimResult::Remains if new.shown > 0 => report.remains.extend(line),
            ClaimResult::Remains => {
                let shows =
                    |at: &usize| self.occurrences(*at, BuildSide::Candidate, &claim.id).shown > 0;
                let other = (0..self.plans.len()).find(shows);
                report
                    .remains
                    .extend(other.and_then(|at| self.line(at, &claim.id)));
            }
            ClaimResult::Open => report.gaps.push("the trials have not finished".to_owned()),
            ClaimResult::Undecidable(why) => report.gaps.push(why),
        }
        if let Some(reason) = new.blind.last() {
            let trials = counted(new.blind.len(), "trial");
            report.not_tested.push(format!(
                "{trials} of the reproducer did not count: {reason}"
            ));
        }
    }

    /// Adds the other findings of one plan.
    fn add_symptoms_to(&self, report: &mut ProofReport, at: usize) {
        let evidence = &self.evidence.plans()[at];
        let mut seen = BTreeSet::from([report.finding.clone()]);
        let mut comparisons = Vec::from_iter(&evidence.comparisons);
        comparisons.sort_by_key(|one| std::cmp::Reverse(one.result));
        for one in comparisons {
            let Some(line) = self
                .line_of(at, one)
                .filter(|line| seen.insert(line.id.clone()))
            else {
                continue;
            };
            match one.result {
                ComparisonResult::Regression => report.new.push(line),
                ComparisonResult::Undecided | ComparisonResult::Waived => {
                    report.undecided.push(line)
                }
                ComparisonResult::Rare => report.not_tested.push(format!(
                    "{} occurred under {}, but too rarely to compare.",
                    line.id, line.plan
                )),
                ComparisonResult::PreExisting if line.id.is_empty() => {}
                ComparisonResult::PreExisting => report.remains.push(line),
            }
        }
        for (found, _) in evidence
            .samples
            .previous
            .iter()
            .flat_map(BuildSample::violations)
        {
            let id = found.signature.id();
            let is_gone = |line: &ProofLine| {
                let before =
                    Frequency::new(line.previous.shown as u32, line.previous.trials as u32);
                before.is_some_and(|before| missed(before, line.candidate.trials as u32) < ERROR)
                    && self
                        .candidate_trials()
                        .all(|one| one.find_same(&line.id).is_none())
            };
            if self.result(&report.finding) == Some(ClaimResult::Gone) && seen.insert(id.clone()) {
                report.gone.extend(self.line(at, &id).filter(is_gone));
            }
        }
    }

    fn add_related_to(&self, report: &mut ProofReport, at: usize) {
        let samples = &self.evidence.plans()[at].samples;
        let name = &samples.name;
        let gap = samples
            .candidate
            .last()
            .and_then(|one| Some(&one.gap.as_ref()?.reason));
        match self.plans[at].failure.as_ref().or(gap) {
            _ if samples.conclusive() > 0 => report.related.push(name.clone()),
            Some(reason)
                if self.next_comparison(at).is_none() && self.plans[at].running == [0, 0] =>
            {
                report
                    .not_tested
                    .push(format!("The plan {name} was inconclusive: {reason}"));
            }
            _ => report
                .gaps
                .push(format!("the plan {name} has not finished")),
        }
    }

    /// Counts a finding in the trials that show it, or that checked everything.
    fn occurrences(&self, plan: usize, side: BuildSide, id: &str) -> Occurrences {
        let extents = self.plans[plan].of(side).iter().filter_map(|one| {
            let record = &one.record;
            let found = record
                .find_same(id)
                .map(|found| found.violations.iter().map(|one| one.extent.max(1)).sum());
            found.or((record.is_decided() && !record.is_incomplete).then_some(0))
        });
        Occurrences::of(&Vec::from_iter(extents))
    }

    fn line(&self, plan: usize, id: &str) -> Option<ProofLine> {
        let first = |side| {
            let mut all = self.plans[plan].of(side).iter();
            all.find_map(|one| Some((&one.record.id, one.record.find_same(id)?)))
        };
        let new = first(BuildSide::Candidate);
        let (_, example) = new.or_else(|| first(BuildSide::Previous))?;
        Some(ProofLine {
            id: id.to_owned(),
            title: example.title.clone(),
            plan: self.evidence.plans()[plan].samples.name.clone(),
            previous: self.occurrences(plan, BuildSide::Previous, id),
            candidate: self.occurrences(plan, BuildSide::Candidate, id),
            run: new.map(|(run, _)| run.clone()),
            observed: new.map(|(_, found)| found.explanation.clone()),
        })
    }

    fn line_of(&self, plan: usize, one: &SymptomComparison) -> Option<ProofLine> {
        let samples = &self.evidence.plans()[plan].samples;
        let shown = samples.candidate.iter().find_map(|sample| {
            let Some(violation) = &one.violation else {
                return sample.is_stopped().then_some((sample, None));
            };
            let (found, _) = sample
                .violations()
                .find(|(_, other)| other.is_same_symptom(violation))?;
            Some((sample, Some(found)))
        });
        let (sample, found): (_, Option<&FindingOccurrence>) = shown?;
        let reason = sample.gap.as_ref().map(|gap| &gap.reason);
        Some(ProofLine {
            id: found.map(|one| one.signature.id()).unwrap_or_default(),
            title: found
                .map_or("The plan does not complete", |one| &one.title)
                .to_owned(),
            plan: samples.name.clone(),
            previous: one.previous,
            candidate: one.candidate,
            run: Some(sample.run.clone()),
            observed: found.map(|one| &one.explanation).or(reason).cloned(),
        })
    }
}

impl ProofLine {
    fn name(&self) -> String {
        match self.id.as_str() {
            "" => format!("an incomplete run of {}", self.plan),
            id => format!("{id} under {}", self.plan),
        }
    }
}

impl ProofReport {
    /// Returns the lines that keep the fix from being proven.
    pub fn objections(&self) -> impl Iterator<Item = &ProofLine> {
        let own = self.remains.iter().filter(|line| line.id == self.finding);
        own.chain(&self.new).chain(&self.undecided)
    }

    /// Returns the verdict and its reason. It is valid only if the finding is gone, and nothing is new.
    pub fn verdict(&self) -> (Verdict, String) {
        let id = &self.finding;
        let is_own = |line: &ProofLine| line.id == *id;
        if self.remains.iter().any(is_own) {
            (Verdict::Violated, format!("{id} remains"))
        } else if let Some(line) = self.new.first() {
            (Verdict::Violated, format!("{} is new", line.name()))
        } else if let Some(gap) = self.gaps.first() {
            (Verdict::Inconclusive, gap.clone())
        } else if let Some(line) = self.undecided.first() {
            (Verdict::Inconclusive, format!("{} may be new", line.name()))
        } else if self.gone.iter().any(is_own) {
            (Verdict::Valid, format!("{id} is gone, and nothing is new"))
        } else {
            (Verdict::Inconclusive, "no trial has run".to_owned())
        }
    }

    /// `builds` describes the candidate and the previous build.
    pub fn markdown(&self, [candidate, previous]: &[String; 2]) -> String {
        let (verdict, reason) = self.verdict();
        let mut text = format!(
            "# Fix of {}\n\n**{verdict}: {}**\n\n- This build: {}\n- Previous build: {}\n",
            inline(&self.finding),
            inline(&reason),
            inline(candidate),
            inline(previous)
        );
        let lists = [
            ("New", &self.new),
            ("Undecided", &self.undecided),
            ("Gone", &self.gone),
            ("Remains", &self.remains),
        ];
        for (title, lines) in lists {
            let rows = lines.iter().map(|line| {
                let [old, new] =
                    [line.previous, line.candidate].map(|count| match count.median_extent {
                        0 | 1 => count.to_string(),
                        extent => format!("{count}, extent {extent}"),
                    });
                vec![
                    line.id.clone(),
                    line.title.clone(),
                    line.plan.clone(),
                    old,
                    new,
                ]
            });
            let heads = &["finding", "title", "plan", "previous build", "this build"];
            text += &Section::new(title, heads, rows).markdown();
        }
        let evidence = self.objections().filter_map(|line| {
            Some(format!(
                "{}, in run {}: {}",
                line.name(),
                line.run.as_ref()?,
                line.observed.as_ref()?
            ))
        });
        let related = (!self.related.is_empty()).then(|| self.related.join(", "));
        for (title, items) in [
            ("Evidence", Vec::from_iter(evidence)),
            ("Related plans", Vec::from_iter(related)),
            ("Not tested", self.not_tested.clone()),
        ] {
            if !items.is_empty() {
                text += &format!("\n## {title}\n\n");
                text.extend(items.iter().map(|item| format!("- {}\n", inline(item))));
            }
        }
        text
    }
}

//! The result of a gate: its verdict, and the problems that block a release.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::civil::Date;
use keyquake_judge::Verdict;
use keyquake_trials::{JobShard, clock};
use serde::Serialize;

use super::baseline::Baseline;
use super::compared::{ComparedFinding, compared};
use super::previous::decision::ComparisonResult;
use super::previous::samples::{BuildSample, PlanSamples};
use super::result::{GateResult, RANDOM};
use super::speed::Speed;
use crate::campaign::file::GateRules;
use crate::campaign::named::Untried;
use crate::findings::known::{KnownFinding, KnownFindings};
use crate::findings::tracked::TrackedFinding;

#[derive(Debug, Serialize)]
pub struct GateReport {
    /// The gate's verdict. The build can be released only if it is `Valid`.
    pub verdict: Verdict,
    pub began: Timestamp,
    pub ended: Timestamp,
    /// The command line that started the gate.
    pub command: String,
    /// The job and shard, if this report covers only one shard of the gate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
    /// The releases and digests of the tested builds.
    pub builds: BTreeSet<String>,
    pub problems: Vec<Problem>,
    /// The IDs of the accepted findings that occurred.
    pub accepted: Vec<String>,
    /// The entries of the known-findings file for the accepted findings that occurred.
    pub accepted_because: Vec<AcceptedFinding>,
    /// How each finding compares with the previous release, if one was given.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<ComparedFinding>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub trials: Vec<GateLine>,
}

/// The results of all trials of a gate.
#[derive(Clone, Copy, Default)]
pub struct GateTrials<'a> {
    pub done: &'a [GateResult],
    /// The name of each trial without a result, and the reason.
    pub missing: &'a [(String, String)],
    /// The comparison with the previous release, or `None` if no previous release was given.
    pub comparison: Option<GateComparison<'a>>,
}

#[derive(Clone, Copy)]
pub struct GateComparison<'a> {
    pub plans: &'a [PlanSamples],
    /// The advice to print if the comparison with the previous release needs more trials.
    pub advice: &'a str,
}

/// An accepted finding that occurred in the gate.
#[derive(Clone, Debug, Serialize)]
pub struct AcceptedFinding {
    pub id: String,
    /// The violated invariant and the anomaly.
    pub what: String,
    pub because: String,
    /// The last day on which the finding is accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Date>,
}

/// A problem that blocks a release.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The ID of a finding, or the name of a plan.
    pub name: String,
    pub text: String,
    /// The ID of the run that shows the problem.
    pub run: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// A finding is not accepted.
    Finding,
    /// A finding is new or worse than in the previous release.
    Regression,
    /// The comparison of a finding with the previous release needs more trials.
    Undecided,
    /// A plan in the gate file or in the baseline did not run.
    Missing,
    /// The store is slower than the baseline.
    Slower,
    /// A run is inconclusive, or no trial covered a value in the gate file.
    Inconclusive,
    /// The results of a shard are missing, or are for a different build.
    Shard,
}

impl Problem {
    pub fn new(
        kind: ProblemKind,
        name: &str,
        text: impl Into<String>,
        run: Option<&str>,
    ) -> Problem {
        Problem {
            kind,
            name: name.to_owned(),
            text: text.into(),
            run: run.map(str::to_owned),
        }
    }
}

impl ProblemKind {
    /// Returns whether problems of this kind are identified by a finding ID rather than a plan name.
    pub fn is_finding(self) -> bool {
        matches!(self, Self::Finding | Self::Regression | Self::Undecided)
    }

    pub fn verdict(self) -> Verdict {
        match self {
            ProblemKind::Finding
            | ProblemKind::Regression
            | ProblemKind::Missing
            | ProblemKind::Slower => Verdict::Violated,
            ProblemKind::Undecided | ProblemKind::Inconclusive | ProblemKind::Shard => {
                Verdict::Inconclusive
            }
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct GateLine {
    pub name: String,
    pub run: String,
    pub verdict: Option<Verdict>,
    /// The IDs of the trial's findings, if all of them are accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The seconds from the start of the cluster to the verdict.
    pub took_s: f64,
    pub speed: Option<Speed>,
    /// The performance of the last release.
    pub before: Option<Speed>,
    /// The hardware of the host on which the trial ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Whether the baseline was measured on different hardware, so that it cannot be compared.
    pub is_other_machine: bool,
}

impl GateReport {
    pub fn of(
        GateTrials {
            done,
            missing,
            comparison,
        }: GateTrials<'_>,
        rules: &GateRules,
        baseline: &Baseline,
        known: &KnownFindings,
        untried: &Untried,
        started: Timestamp,
    ) -> GateReport {
        let findings = GateFindings::of(done, known);
        let compared = comparison.map_or_else(Vec::new, |one| {
            compared(&with_uncompared(one.plans, done), known)
        });
        let mut problems = match comparison {
            None => findings.problems.clone(),
            Some(one) => Vec::from_iter(
                compared
                    .iter()
                    .filter_map(|finding| compared_problem(finding, rules, one.advice)),
            ),
        };
        // The gate stops comparing builds once it finds a regression. Other comparisons are then left undecided, which
        // is not worth reporting.
        if problems
            .iter()
            .any(|one| one.kind == ProblemKind::Regression)
        {
            problems.retain(|one| one.kind != ProblemKind::Undecided);
        }
        problems.extend(findings.unexplained(done));
        // A violation can end its trial early. If a violation already blocks the release, don't also report the
        // incomplete trial.
        let is_blocked = problems
            .iter()
            .any(|one| one.kind.verdict() == Verdict::Violated);
        let may_prove_nothing = |name: &str| {
            let mut allowed = rules.inconclusive.iter();
            allowed.any(|allowed| allowed.as_os_str() == name)
        };
        for (name, why) in missing {
            let text = format!("not run: {why}");
            problems.push(Problem::new(ProblemKind::Missing, name, text, None));
        }
        let was_named = |name: &str| {
            done.iter().any(|one| one.name == name) || missing.iter().any(|(one, _)| one == name)
        };
        for name in baseline.plans.keys().filter(|name| !was_named(name)) {
            let text =
                "the plan is in the baseline of the last release, but missing from the gate file";
            problems.push(Problem::new(ProblemKind::Missing, name, text, None));
        }
        for result in done {
            let GateResult {
                name, trial, speed, ..
            } = result;
            let mut add =
                |kind, text| problems.push(Problem::new(kind, name, text, Some(&trial.id)));
            let is_allowed =
                result.is_replaced || trial.verdict.is_some() && may_prove_nothing(name);
            if trial.verdict == Some(Verdict::Violated)
                && trial.is_incomplete
                && !is_allowed
                && !is_blocked
            {
                let text = "the trial ended early because of a known finding, so other bugs may have been missed; \
                     fix that finding, or list the plan in `inconclusive`";
                add(ProblemKind::Inconclusive, text.to_owned());
            }
            if !trial.is_decided() && !is_allowed {
                let why = trial
                    .note
                    .failed
                    .clone()
                    .or(trial.inconclusive_reason.clone())
                    .unwrap_or_else(|| "the trial is inconclusive".to_owned());
                add(ProblemKind::Inconclusive, why);
            }
            match (baseline.before(result), speed) {
                (Some(_), None) => {
                    let text = "failed to measure performance from the trial's history";
                    add(ProblemKind::Inconclusive, text.to_owned());
                }
                (Some(before), Some(now)) => {
                    let slower = now.slower_than(before, rules.slower);
                    slower
                        .into_iter()
                        .for_each(|text| add(ProblemKind::Slower, text));
                }
                (None, _) => {}
            }
        }
        for named in untried.all().filter(|_| !may_prove_nothing(RANDOM)) {
            let text = "no random trial covered this value; increase `random`, or remove the value from the gate file";
            let name = named.to_string();
            problems.push(Problem::new(ProblemKind::Inconclusive, &name, text, None));
        }
        if problems.is_empty()
            && !done
                .iter()
                .any(|one| one.trial.is_decided() && !one.trial.is_incomplete)
        {
            let (name, text) = ("all trials", "no trial was complete and conclusive");
            problems.push(Problem::new(ProblemKind::Inconclusive, name, text, None));
        }
        let line = |result: &GateResult| GateLine {
            name: result.name.clone(),
            run: result.trial.id.clone(),
            verdict: result.trial.verdict,
            accepted: findings.accepted_of(&result.trial.id),
            took_s: result.trial.phases.values().sum::<u64>() as f64 / 1e3,
            speed: result.speed,
            before: baseline.before(result).copied(),
            machine: result.trial.machine.clone(),
            is_other_machine: baseline.is_from_other_host(result),
        };
        let trials = done.iter().map(line).collect();
        let worst = problems.iter().map(|problem| problem.kind.verdict()).max();
        GateReport {
            verdict: worst.unwrap_or(Verdict::Valid),
            began: started,
            ended: clock::timestamp(),
            command: String::new(),
            part: None,
            builds: (done.iter())
                .flat_map(|one| one.trial.builds.iter().cloned())
                .collect(),
            problems,
            accepted: findings.accepted.iter().map(|one| one.id.clone()).collect(),
            warnings: Vec::from_iter(findings.warning()),
            accepted_because: findings.accepted,
            compared,
            trials,
        }
    }

    /// Adds a problem, and updates the verdict.
    pub fn add(&mut self, problem: Problem) {
        self.verdict = self.verdict.max(problem.kind.verdict());
        self.problems.push(problem);
    }

    /// Returns the baseline for the next release.
    pub fn baseline(&self) -> Baseline {
        let plans = || self.trials.iter().filter(|line| line.name != RANDOM);
        let speeds = plans().filter_map(|line| Some((line.name.clone(), line.speed?)));
        let hosts = plans().filter_map(|line| Some((line.name.clone(), line.machine.clone()?)));
        let builds = self.builds.iter().cloned().collect();
        Baseline::new(builds, speeds.collect(), hosts.collect())
    }
}

/// The findings of all trials.
#[derive(Default)]
struct GateFindings {
    accepted: Vec<AcceptedFinding>,
    /// The IDs of the accepted findings of each trial.
    accepted_by_trial: BTreeMap<String, Vec<String>>,
    /// Trials with findings that are not accepted.
    open: BTreeSet<String>,
    /// The findings that are not accepted.
    problems: Vec<Problem>,
    /// The IDs of the findings that were accepted by an entry without `circumstances`, which applies in all
    /// circumstances.
    broad: BTreeSet<String>,
}

impl GateFindings {
    fn of(done: &[GateResult], known: &KnownFindings) -> Self {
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
    fn unexplained(&self, done: &[GateResult]) -> impl Iterator<Item = Problem> {
        let violated = done
            .iter()
            .filter(|result| result.trial.verdict == Some(Verdict::Violated));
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

    fn warning(&self) -> Option<String> {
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
    fn accepted_of(&self, trial: &str) -> Vec<String> {
        let accepted = self
            .accepted_by_trial
            .get(trial)
            .filter(|_| !self.open.contains(trial));
        accepted.cloned().unwrap_or_default()
    }
}

/// Returns `plans` with the addition of any trials that have findings but were never compared with the previous
/// release, for example because their shard was killed.
fn with_uncompared(plans: &[PlanSamples], done: &[GateResult]) -> Vec<PlanSamples> {
    let mut plans = plans.to_vec();
    for result in done
        .iter()
        .filter(|result| !result.trial.occurrences.is_empty())
    {
        let mut samples = plans.iter().flat_map(|plan| &plan.candidate);
        if samples.any(|sample| sample.run == result.trial.id) {
            continue;
        }
        let sample = BuildSample::of(&result.trial);
        match plans.iter_mut().find(|plan| plan.plan == result.plan) {
            Some(plan) => plan.candidate.extend(sample),
            None => plans.push(PlanSamples {
                name: result.name.clone(),
                plan: result.plan.clone(),
                candidate: Vec::from_iter(sample),
                ..PlanSamples::default()
            }),
        }
    }
    plans
}

/// Returns the problem for a finding that was compared with the previous release, or `None` if the finding does not
/// block the release.
fn compared_problem(finding: &ComparedFinding, rules: &GateRules, advice: &str) -> Option<Problem> {
    let (kind, result, details) = match finding.result {
        ComparisonResult::Regression => (
            ProblemKind::Regression,
            "Regression",
            format!("Observed: {}", finding.observed),
        ),
        _ if finding.is_accepted => return None,
        ComparisonResult::Undecided => (
            ProblemKind::Undecided,
            "Undecided",
            finding.failure.clone().unwrap_or_else(|| advice.to_owned()),
        ),
        ComparisonResult::PreExisting if rules.block_pre_existing => (
            ProblemKind::Finding,
            "Pre-existing",
            "It is not accepted, and `block-pre-existing` is set".to_owned(),
        ),
        ComparisonResult::PreExisting => return None,
    };
    let text = format!(
        "{result}: {} ({}). {}. {details}",
        finding.headline(),
        finding.severity,
        finding.evidence()
    );
    Some(Problem::new(kind, &finding.id, text, Some(&finding.run)))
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

#[cfg(test)]
mod tests;

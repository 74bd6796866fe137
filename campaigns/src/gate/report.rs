//! The result of a gate, as `--json` prints it.

use std::collections::BTreeSet;

use jiff::Timestamp;
use jiff::civil::Date;
use keyquake_judge::Verdict;
use keyquake_trials::JobShard;
use serde::Serialize;

use super::baseline::Baseline;
use super::blind_spot::BlindSpot;
use super::compared::ComparedFinding;
use super::log::RANDOM;
use super::recorded::RecordSummary;
use super::speed::Speed;
use super::suite::PlanForm;
use crate::compare::samples::{BuildSample, SampleOrigin};
use crate::compare::symptom::ComparisonResult;
use crate::findings::waiver::Waiver;

#[derive(Debug, Serialize)]
pub struct GateReport {
    /// The gate's verdict. The build can be released only if it is `Valid`.
    pub verdict: Verdict,
    pub tested: TestedBuilds,
    pub began: Timestamp,
    pub ended: Timestamp,
    /// The command line that started the gate.
    pub command: String,
    /// What to do about the problems that need more time.
    #[serde(skip)]
    pub advice: String,
    /// The job and shard, if this report covers only one shard of the gate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
    /// The releases and digests of the tested builds.
    pub builds: BTreeSet<String>,
    /// The record of the previous release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<RecordSummary>,
    pub problems: Vec<Problem>,
    pub blind_spots: Vec<BlindSpot>,
    pub plans: Vec<PlanLine>,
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

/// The store and the builds that a gate tested.
#[derive(Debug, Default, Serialize)]
pub struct TestedBuilds {
    pub system: String,
    pub candidate: String,
    pub previous: Option<String>,
    pub are_identical: bool,
}

/// The result of one plan.
#[derive(Debug, Serialize)]
pub struct PlanLine {
    pub name: String,
    pub result: PlanResult,
    /// The ID of the old finding that stops the plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<String>,
    /// Why the plan has not tested the candidate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of the candidate's trials in this gate that left nothing unchecked.
    pub conclusive: usize,
    pub candidate: BuildTally,
    pub previous: BuildTally,
    /// The candidate's run with the most findings.
    pub run: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlanResult {
    /// A trial ran to its end, and checked every invariant. The plan can still have blind spots.
    Tested,
    /// An old bug stops the plan, or it never reached one of its situations.
    NotTested,
    /// The plan is inconclusive, and is allowed to be.
    Tolerated,
    Regression,
    Inconclusive,
    NotRun,
}

/// The trials of one plan on one build.
#[derive(Debug, Default, Serialize)]
pub struct BuildTally {
    pub valid: usize,
    pub violated: usize,
    /// The number of trials that are inconclusive or have no verdict.
    pub inconclusive: usize,
    /// The number of trials, with or without findings, that did not complete the plan.
    pub stopped: usize,
    /// The IDs of the findings.
    pub findings: BTreeSet<String>,
}

impl BuildTally {
    pub fn of(samples: &[BuildSample]) -> BuildTally {
        let mut tally = BuildTally::default();
        for sample in samples.iter().filter(|one| !one.origin.is_recorded()) {
            tally.stopped +=
                usize::from(sample.is_stopped() && sample.origin == SampleOrigin::Planned);
            match (sample.occurrences.as_slice(), &sample.gap) {
                ([], None) => tally.valid += 1,
                ([], Some(_)) => tally.inconclusive += 1,
                _ => tally.violated += 1,
            }
            tally
                .findings
                .extend(sample.occurrences.iter().map(|one| one.signature.id()));
        }
        tally
    }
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
    /// For a comparison, the parts of `text`: a title, the frequencies on both builds, and the details.
    #[serde(skip)]
    pub parts: [String; 3],
    /// The ID of the run that shows the problem.
    pub run: Option<String>,
    /// A command that repeats that run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reproduce: Option<String>,
    /// The counterexample and the background of a finding in that run.
    #[serde(skip)]
    pub observations: Vec<String>,
    /// The entry that would waive the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiver: Option<Waiver>,
    /// Whether the gate ended before it could run the trials that would settle the problem.
    #[serde(skip)]
    pub needs_time: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// A finding is not accepted.
    Finding,
    /// A finding is new or worse than in the previous release, or a plan no longer completes.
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
    /// A signal stopped the gate.
    Interrupted,
}

impl Problem {
    /// Creates the problem for a comparison whose result is described by the word `result`.
    pub fn compared(
        kind: ProblemKind,
        name: &str,
        result: &str,
        parts: [String; 3],
        run: &str,
    ) -> Problem {
        let text = format!("{result}: {}", parts.join(". "));
        Problem {
            parts,
            ..Problem::new(kind, name, text, Some(run))
        }
    }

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
            parts: Default::default(),
            reproduce: None,
            observations: Vec::new(),
            waiver: None,
            needs_time: false,
        }
    }
}

impl ProblemKind {
    pub fn verdict(self) -> Verdict {
        match self {
            ProblemKind::Finding
            | ProblemKind::Regression
            | ProblemKind::Missing
            | ProblemKind::Slower => Verdict::Violated,
            ProblemKind::Undecided
            | ProblemKind::Inconclusive
            | ProblemKind::Shard
            | ProblemKind::Interrupted => Verdict::Inconclusive,
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct GateLine {
    pub name: String,
    pub run: String,
    /// The steps that weakened the plan, if it has any to choose from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub form: Option<PlanForm>,
    /// Whether the gate then chose another form.
    #[serde(skip)]
    pub is_superseded: bool,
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
    /// Whether the nodes were starved of CPU for much of the trial.
    pub was_starved: bool,
    /// Whether the baseline was measured on different hardware, so that it cannot be compared.
    pub is_other_machine: bool,
}

impl GateReport {
    /// Returns the plans that did not test the candidate, but don't block the release.
    pub fn untested(&self) -> impl Iterator<Item = &PlanLine> {
        self.plans.iter().filter(|line| {
            line.name != RANDOM
                && matches!(line.result, PlanResult::NotTested | PlanResult::Tolerated)
        })
    }

    pub fn findings(&self, result: ComparisonResult) -> impl Iterator<Item = &ComparedFinding> {
        self.compared.iter().filter(move |one| one.result == result)
    }

    /// Returns whether the gate has reached a decision that more time would not change.
    pub fn is_final(&self) -> bool {
        let is_decisive = |one: &Problem| {
            one.kind.verdict() == Verdict::Violated && one.kind != ProblemKind::Missing
        };
        self.problems.is_empty() || self.problems.iter().any(is_decisive)
    }

    /// Returns the baseline for the next release.
    pub fn baseline(&self) -> Baseline {
        // If a plan ran several times, its first valid or violated trial counts.
        let is_measured = |line: &&GateLine| line.name != RANDOM && !line.is_superseded;
        let mut lines: Vec<&GateLine> = self.trials.iter().rev().filter(is_measured).collect();
        lines.sort_by_key(|line| line.verdict != Some(Verdict::Inconclusive));
        let plans = || lines.iter();
        let speeds = plans().filter_map(|line| Some((line.name.clone(), line.speed?)));
        let hosts = plans().filter_map(|line| Some((line.name.clone(), line.machine.clone()?)));
        let builds = self.builds.iter().cloned().collect();
        let mut baseline = Baseline::new(builds, speeds.collect(), hosts.collect());
        baseline.forms = plans()
            .filter_map(|line| Some((line.name.clone(), line.form.clone()?)))
            .collect();
        baseline
    }
}

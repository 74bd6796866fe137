//! The findings that may be regressions, and the trials that compare them between two builds.

use keyquake_findings::{FindingOccurrence, Severity, ViolationGroup};
use keyquake_plan::Plan;
use keyquake_trials::TrialRecord;

use crate::compare::evidence::BuildEvidence;
use crate::compare::samples::{BuildSample, BuildSide, PlanRole, PlanSamples};
use crate::compare::symptom::{ComparisonResult, NextStep, SymptomComparison};
use crate::findings::origin::{BuildComparison, BuildComparisons, FindingOrigin};

/// The limit on the trials of one plan on each build. It suffices for most bugs that occur in every second trial.
const TRIALS_MAX: usize = 30;
/// A comparison is abandoned once the current build has this many clean trials for each occurrence.
const MISSES_MAX: usize = 8;

struct Suspect {
    id: String,
    severity: Severity,
    violations: Vec<ViolationGroup>,
    /// The position of the plan. The findings of one trial share its replays.
    plan: usize,
}

struct ReplayedPlan {
    plan: Plan,
    /// The number of running trials, indexed by [`BuildSide`].
    running: [usize; 2],
    /// Why the plan cannot be replayed.
    failure: Option<String>,
}

/// A trial that a comparison needs.
#[derive(Clone, Copy)]
pub struct ComparisonTrial {
    plan: usize,
    pub side: BuildSide,
    pub needs_isolation: bool,
}

pub struct Suspects {
    all: Vec<Suspect>,
    plans: Vec<ReplayedPlan>,
    evidence: BuildEvidence,
}

impl Suspects {
    pub fn new() -> Suspects {
        // The number of plans is not known in advance, so each gets the threshold of the smallest gate.
        Suspects {
            all: Vec::new(),
            plans: Vec::new(),
            evidence: BuildEvidence::new(Vec::new(), true, 1),
        }
    }

    pub fn has(&self, id: &str) -> bool {
        self.all.iter().any(|one| one.id == id)
    }

    pub fn add(&mut self, occurrence: &FindingOccurrence, trial: &TrialRecord, plan: Plan) {
        let known = self
            .evidence
            .plans()
            .iter()
            .position(|one| one.samples.name == trial.id);
        let position = known.unwrap_or_else(|| {
            self.plans.push(ReplayedPlan {
                plan,
                running: [0, 0],
                failure: None,
            });
            self.evidence.add_plan(PlanSamples {
                name: trial.id.clone(),
                role: PlanRole::Optional,
                candidate: vec![BuildSample::of(trial)],
                ..PlanSamples::default()
            })
        });
        self.all.push(Suspect {
            id: occurrence.signature.id(),
            severity: occurrence.severity,
            violations: occurrence.violations.clone(),
            plan: position,
        });
    }

    /// Returns the comparison that decides a finding: a regression, or else that of its most frequent symptom.
    fn deciding(&self, suspect: &Suspect) -> Option<&SymptomComparison> {
        let is_own = |violation: &ViolationGroup| {
            suspect
                .violations
                .iter()
                .any(|own| own.is_same_symptom(violation))
        };
        self.evidence.plans()[suspect.plan]
            .comparisons
            .iter()
            .filter(|one| one.violation.as_ref().is_some_and(is_own))
            .max_by_key(|one| {
                (
                    one.result == ComparisonResult::Regression,
                    one.candidate.shown,
                    one.previous.shown,
                )
            })
    }

    /// Returns whether more trials could decide the comparison.
    fn is_open(&self, suspect: &Suspect) -> bool {
        let samples = &self.evidence.plans()[suspect.plan].samples;
        self.deciding(suspect).is_some_and(|one| {
            origin(one) == FindingOrigin::Undecided
                && obstacle(one, &self.plans[suspect.plan]).is_none()
        }) && samples.previous.len() < TRIALS_MAX
            && samples.candidate.len() <= TRIALS_MAX
    }

    /// Returns whether the comparison of a finding that `is_wanted` accepts needs more trials.
    pub fn has_open(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.all
            .iter()
            .any(|one| self.is_open(one) && is_wanted(&one.id))
    }

    /// Starts a trial for the most severe undecided finding whose ID and plan `is_wanted` accepts.
    pub fn next(
        &mut self,
        is_wanted: impl Fn(&str, &Plan) -> bool,
    ) -> Option<(ComparisonTrial, Plan)> {
        let undecided = self.all.iter().filter_map(|suspect| {
            let (one, replayed) = (self.deciding(suspect)?, &self.plans[suspect.plan]);
            let samples = &self.evidence.plans()[suspect.plan].samples;
            let [current, previous] = replayed.running;
            // One trial of the previous build settles most old bugs, so concurrency grows with the results.
            let is_due = self.is_open(suspect)
                && current + previous <= samples.previous.len()
                && samples.previous.len() + previous < TRIALS_MAX
                && samples.candidate.len() + current <= TRIALS_MAX
                && is_wanted(&suspect.id, &replayed.plan);
            is_due.then_some((suspect, one))
        });
        // A severe finding that does not reproduce must not use up the time of the others.
        let (suspect, one) =
            undecided.min_by_key(|(suspect, one)| (misses(one) / 2, suspect.severity))?;
        let plan = suspect.plan;
        let side = one.unpaired_side(self.plans[plan].running);
        let needs_isolation = one.next == Some(NextStep::Isolation) && side == BuildSide::Candidate;
        let replayed = &mut self.plans[plan];
        replayed.running[side as usize] += 1;
        Some((
            ComparisonTrial {
                plan,
                side,
                needs_isolation,
            },
            replayed.plan.clone(),
        ))
    }

    pub fn record(&mut self, trial: ComparisonTrial, record: &TrialRecord) {
        self.plans[trial.plan].running[trial.side as usize] -= 1;
        self.evidence
            .add_trial(trial.plan, trial.side, BuildSample::of(record));
    }

    pub fn abandon(&mut self, trial: ComparisonTrial, reason: String) {
        self.plans[trial.plan].failure = Some(reason);
    }

    /// Returns the results so far. Unless `is_exact`, the trials of the previous build may have run the current one.
    pub fn comparisons(&self, is_exact: bool) -> BuildComparisons {
        let comparison = |suspect: &Suspect| {
            let one = self.deciding(suspect)?;
            let (result, reason) = match origin(one) {
                FindingOrigin::PreExisting if !is_exact => (
                    FindingOrigin::Undecided,
                    Some("also in the copy of the previous build, which may depend on files that have changed".to_owned()),
                ),
                FindingOrigin::Undecided => (FindingOrigin::Undecided, obstacle(one, &self.plans[suspect.plan])),
                result => (result, None),
            };
            let [current, previous] =
                [one.candidate, one.previous].map(|count| (count.shown, count.trials));
            Some((
                suspect.id.clone(),
                BuildComparison {
                    result,
                    current,
                    previous,
                    reason,
                },
            ))
        };
        self.all.iter().filter_map(comparison).collect()
    }
}

/// Unlike a gate, a campaign spends no trials on whether an old bug has become more frequent.
fn origin(one: &SymptomComparison) -> FindingOrigin {
    match one.result {
        ComparisonResult::Regression => FindingOrigin::Regression,
        _ if one.previous.shown > 0 => FindingOrigin::PreExisting,
        _ => FindingOrigin::Undecided,
    }
}

fn misses(one: &SymptomComparison) -> usize {
    (one.candidate.trials - one.candidate.shown) / one.candidate.shown.max(1)
}

/// Returns why more trials would not decide a comparison.
fn obstacle(one: &SymptomComparison, plan: &ReplayedPlan) -> Option<String> {
    let rare = (misses(one) >= MISSES_MAX).then(|| {
        format!(
            "too rare to compare ({} of {} runs)",
            one.candidate.shown, one.candidate.trials
        )
    });
    plan.failure.clone().or(one.failure.clone()).or(rare)
}

//! Counts how often each build showed a symptom under one plan. [`super::rules`] decides the result.

use keyquake_findings::{FindingOccurrence, ViolationGroup};
use serde::Serialize;

use super::odds::{PairEvidence, sequential_rank_odds, suspicion};
use super::preemption::ViolationStep;
use super::samples::{BuildSample, BuildSide, EvidenceGapKind, PlanRole, PlanSamples, is_harm};
use crate::findings::waiver::Waiver;

/// A comparison is abandoned after this many consecutive trials of one build that could not have shown the symptom.
const BLIND_TRIALS: usize = 4;
/// A violation has become more widespread if its median extent has grown by this factor. The extent is the number of
/// affected keys, writes or disk locations, or the duration of an outage.
const WIDER_FACTOR: u64 = 3;

/// How a symptom of the candidate compares with the previous release. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComparisonResult {
    PreExisting,
    /// The previous release has never shown the symptom, and reruns prove that it is rare on the candidate.
    Rare,
    /// The symptom would be undecided or a regression, but the user has waived it.
    Waived,
    Undecided,
    Regression,
}

/// The trial that advances a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// A trial of the build that has had fewer.
    Pair,
    /// Like `Pair`, but the candidate must run alone.
    Isolation,
    /// Only the previous release can settle the comparison.
    Previous,
}

/// The occurrences of a symptom in one build under one plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Occurrences {
    pub shown: usize,
    pub trials: usize,
    pub median_extent: u64,
}

impl Occurrences {
    fn of(trials: &[u64]) -> Occurrences {
        let mut extents: Vec<u64> = trials
            .iter()
            .copied()
            .filter(|extent| *extent > 0)
            .collect();
        extents.sort_unstable();
        Occurrences {
            shown: extents.len(),
            trials: trials.len(),
            median_extent: extents.get(extents.len() / 2).copied().unwrap_or_default(),
        }
    }

    pub fn is_always(self) -> bool {
        self.shown > 0 && self.shown == self.trials
    }
}

/// The comparison of one symptom under one plan.
#[derive(Debug)]
pub struct SymptomComparison {
    /// The violation, or `None` if the symptom is that the plan does not complete.
    pub violation: Option<ViolationGroup>,
    /// Whether the symptom is data loss, exposure, a crash or a lasting outage.
    pub is_harmful: bool,
    pub waiver: Option<Waiver>,
    pub candidate: Occurrences,
    pub previous: Occurrences,
    /// The number of the candidate's trials since the first occurrence.
    pub repeats: usize,
    pub(super) pairs: PairEvidence,
    /// See [`suspicion`].
    pub suspicion: f64,
    /// If the candidate has affected far more data than the previous release, the odds against that happening by chance.
    pub(super) wider: Option<f64>,
    /// Whether host load can cause the symptom, and the plan has not run in isolation yet.
    pub(super) may_be_load: bool,
    /// The reason why the comparison was abandoned.
    pub failure: Option<String>,
    pub result: ComparisonResult,
    /// `None` if no further trial could reveal a regression.
    pub next: Option<NextStep>,
}

/// Returns a comparison for each symptom that the candidate has shown under a plan. All of them are undecided.
pub fn comparisons(plan: &PlanSamples) -> Vec<SymptomComparison> {
    let mut all: Vec<SymptomComparison> = Vec::new();
    for (occurrence, violation) in plan.candidate.iter().flat_map(BuildSample::violations) {
        let mut known = all.iter().filter_map(|one| one.violation.as_ref());
        if !known.any(|known| known.is_same_symptom(violation)) {
            all.extend(of_violation(plan, occurrence, violation));
        }
    }
    // A finding that is waived, or that keeps the cluster from starting, has a comparison of its own.
    let is_explained = |one: &BuildSample| {
        one.occurrences.iter().any(|found| {
            !one.has_verdict()
                || plan.waiver(found).is_some()
                    && one.disruptions.contains_key(&found.signature.id())
        })
    };
    let extent = |one: &BuildSample| (!is_explained(one)).then_some(u64::from(one.is_stopped()));
    // A busy host stops a trial now and then, so a single one is only repeated.
    let stopped = plan.current().filter(|one| extent(one) == Some(1)).count();
    let must_complete = plan.role.must_complete() || plan.role == PlanRole::Superseded;
    if must_complete && (stopped > 1 || plan.current().any(BuildSample::is_blank)) {
        all.extend(compare(plan, false, extent).map(|one| SymptomComparison {
            may_be_load: !plan.has_run_alone(),
            ..one
        }));
    }
    all
}

fn of_violation(
    plan: &PlanSamples,
    occurrence: &FindingOccurrence,
    violation: &ViolationGroup,
) -> Option<SymptomComparison> {
    // If another bug always stops the plan, there are no complete trials to compare. Trials that a bug has stopped then
    // count as clean, provided that the violation can occur in such a trial.
    let occurs_when_stopped =
        (plan.candidate.iter()).any(|one| one.is_stopped() && one.extent(violation) > 0);
    let step = ViolationStep::of(plan, violation);
    let extent = |sample: &BuildSample| {
        let extent = sample.extent(violation);
        let is_checked = sample.gap.as_ref().is_none_or(|gap| {
            let has_run = match gap.kind {
                EvidenceGapKind::NoVerdict => false,
                EvidenceGapKind::Incomplete => {
                    occurs_when_stopped && !sample.occurrences.is_empty()
                }
                EvidenceGapKind::Inconclusive => true,
            };
            has_run && !gap.invariants.contains(&occurrence.invariant)
        });
        (extent > 0 || is_checked && step.preemption(sample).is_none()).then_some(extent)
    };
    let findings = || {
        let all = plan.candidate.iter().flat_map(BuildSample::violations);
        all.filter(|(_, other)| other.is_same_symptom(violation))
            .map(|(found, _)| found)
    };
    let is_harmful = findings().any(|found| is_harm(found, std::slice::from_ref(violation)));
    // The host may have been more or less busy during an earlier gate, but harm is never forgotten.
    let compared = compare(plan, is_harmful || !occurrence.is_timing_related(), extent)?;
    let mut preempted = plan
        .previous
        .iter()
        .filter(|one| !one.is_restored)
        .filter_map(|one| step.preemption(one));
    let preemption = preempted
        .nth(BLIND_TRIALS - 1)
        .filter(|_| compared.previous.trials == 0);
    Some(SymptomComparison {
        violation: Some(violation.clone()),
        is_harmful,
        waiver: plan
            .waiver(occurrence)
            .filter(|_| findings().all(|found| plan.waiver(found).is_some()))
            .cloned(),
        may_be_load: occurrence.is_timing_related() && !plan.has_run_alone(),
        failure: preemption
            .map(|one| one.to_string())
            .or(compared.failure.clone()),
        ..compared
    })
}

/// Compares a symptom, unless no trial that counts has shown it. `extent` returns `None` for a trial that could not have
/// shown the symptom.
fn compare(
    plan: &PlanSamples,
    includes_earlier_gates: bool,
    extent: impl Fn(&BuildSample) -> Option<u64>,
) -> Option<SymptomComparison> {
    let sides = [BuildSide::Candidate, BuildSide::Previous];
    let counts = |sample: &&BuildSample| includes_earlier_gates || !sample.is_earlier;
    let [new, old] =
        sides.map(|side| Vec::from_iter(plan.of(side).iter().filter(counts).filter_map(&extent)));
    // Exclude the first occurrence from the pairs. It started this comparison, so counting it would bias the test.
    let repeats = &new[new.iter().position(|extent| *extent > 0)? + 1..];
    let (candidate, previous) = (Occurrences::of(&new), Occurrences::of(&old));
    let is_wider =
        previous.shown > 0 && candidate.median_extent >= WIDER_FACTOR * previous.median_extent;
    let failure = sides.into_iter().find_map(|side| {
        let last: &[BuildSample; BLIND_TRIALS] = plan.of(side).last_chunk()?;
        let reason = &last[BLIND_TRIALS - 1].gap.as_ref()?.reason;
        let is_blind = last
            .iter()
            .all(|one| !one.is_restored && extent(one).is_none());
        is_blind
            .then(|| format!("The {side} was inconclusive {BLIND_TRIALS} times in a row: {reason}"))
    });
    Some(SymptomComparison {
        violation: None,
        is_harmful: false,
        waiver: None,
        candidate,
        previous,
        repeats: repeats.len(),
        pairs: PairEvidence::of(repeats, &old),
        suspicion: suspicion(&new, &old),
        wider: is_wider.then(|| sequential_rank_odds(&new, &old)).flatten(),
        may_be_load: false,
        failure,
        result: ComparisonResult::Undecided,
        next: Some(NextStep::Pair),
    })
}

impl SymptomComparison {
    /// Returns whether this is harm that the previous release has not shown under the same plan. Only a waiver lets it pass.
    pub fn is_new_harm(&self) -> bool {
        self.is_harmful && self.previous.shown == 0
    }

    /// Returns the build that is missing from the next pair, given the running trials of each. The builds alternate, so
    /// that both see the same host load.
    pub fn unpaired_side(&self, [candidate, previous]: [usize; 2]) -> BuildSide {
        if self.previous.trials + previous <= self.repeats + candidate {
            BuildSide::Previous
        } else {
            BuildSide::Candidate
        }
    }

    /// Returns the number of trials that both builds have run since the symptom appeared.
    pub fn depth(&self) -> usize {
        (self.repeats + 1).min(self.previous.trials)
    }

    /// Returns whether this symptom may be the cause of another under the same plan. Workloads use separate keys.
    pub fn may_explain(&self, other: &SymptomComparison) -> bool {
        let [own, other] = [self, other].map(|one| one.violation.as_ref()?.workload.as_ref());
        own.is_none() || other.is_none() || own == other
    }

    /// Returns whether both comparisons are about the same symptom.
    pub fn has_symptom_of(&self, other: &SymptomComparison) -> bool {
        match (&self.violation, &other.violation) {
            (Some(one), Some(other)) => one.is_same_symptom(other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

//! Counts how often each build showed a symptom under one plan. [`super::rules`] decides the result.

use std::fmt;

use keyquake_findings::{FindingOccurrence, ViolationGroup};
use serde::Serialize;

use super::extents::SymptomExtents;
use super::odds::{PairEvidence, sequential_rank_odds, suspicion};
use super::preemption::ViolationStep;
use super::samples::{
    BuildSample, BuildSide, EvidenceGapKind, PlanRole, PlanSamples, SampleOrigin, is_harm, symptoms,
};
use crate::findings::waiver::Waiver;

/// A comparison is abandoned after this many consecutive trials of one build that could not have shown the symptom.
const BLIND_TRIALS: usize = 4;
/// A violation has become more widespread if its median extent has grown by this factor. The extent is the number of
/// affected keys, writes or disk locations, or the duration of an outage.
const WIDER_FACTOR: u64 = 3;
/// Harm is frequent if it occurs in one of this many trials.
const FREQUENT_HARM: usize = 5;
/// The rise that the gate looks for in old harm that is not frequent. Five clean trials refute it.
const HALF: Rise = Rise {
    rate: 0.5,
    refuted: 0.045,
};
/// The rise that the gate looks for in any other old symptom. One or two clean trials refute it.
const NEARLY_ALWAYS: Rise = Rise {
    rate: 0.9,
    refuted: 0.11,
};

/// A rate on the candidate, and the [`suspicion`] below which the trials refute it.
struct Rise {
    rate: f64,
    refuted: f64,
}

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
    /// Trials of the candidate, of which this many may be enough.
    Candidate(usize),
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
    pub fn of(trials: &[u64]) -> Occurrences {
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

    /// Returns whether the trials that show the symptom outnumber the others by `lead`.
    pub fn leads_by(self, lead: usize) -> bool {
        2 * self.shown >= self.trials + lead
    }

    /// Returns whether an old symptom is so frequent that a new bug with the same symptom can hide behind it.
    pub fn is_frequent(self, is_harm: bool) -> bool {
        self.leads_by(1) || is_harm && self.shown > 0 && FREQUENT_HARM * self.shown >= self.trials
    }
}

impl fmt::Display for Occurrences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.trials {
            0 => f.write_str("–"),
            trials => write!(f, "{} of {trials}", self.shown),
        }
    }
}

/// The comparison of one symptom under one plan.
#[derive(Debug)]
pub struct SymptomComparison {
    /// The violation, or `None` if the symptom is that the plan does not complete.
    pub violation: Option<ViolationGroup>,
    /// The ID of the violated invariant, unless host load can cause the symptom.
    pub(super) invariant: Option<String>,
    /// The ID of the finding, if a trial can end as soon as that appears.
    pub awaited: Option<String>,
    /// Whether the symptom is data loss, exposure, a crash or a lasting outage.
    pub is_harmful: bool,
    pub waiver: Option<Waiver>,
    pub candidate: Occurrences,
    pub previous: Occurrences,
    /// Whether the previous release has shown the symptom under any plan.
    pub is_old: bool,
    /// The number of the candidate's trials since the first occurrence.
    pub repeats: usize,
    /// How many of those this process has run, and how many trials of the previous release.
    in_process: [usize; 2],
    pub(super) pairs: PairEvidence,
    /// See [`suspicion`].
    pub suspicion: f64,
    /// The number of clean trials that would refute a rise of the symptom's rate.
    pub(super) to_refute: usize,
    /// If the candidate has affected far more data than the previous release, the odds against that happening by chance
    /// in the trials that can be paired.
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
    let violations = symptoms(&plan.candidate).into_iter();
    let mut all =
        Vec::from_iter(violations.filter_map(|(_, found, one)| of_violation(plan, found, one)));
    // A finding that is waived, or that keeps the cluster from starting, has a comparison of its own.
    let is_explained = |one: &BuildSample| {
        one.occurrences.iter().any(|found| {
            !one.has_verdict()
                || plan.waiver(found).is_some()
                    && one.disruptions.contains_key(&found.signature.id())
        })
    };
    let extent = |one: &BuildSample| {
        let counts = !is_explained(one) && one.origin != SampleOrigin::Confirmation;
        counts.then_some(u64::from(one.is_stopped()))
    };
    // A busy host stops a trial now and then, so a single one is only repeated.
    let stopped = plan.current().filter(|one| extent(one) == Some(1)).count();
    let must_complete = plan.role.must_complete() || plan.role == PlanRole::Superseded;
    if must_complete && (stopped > 1 || plan.current().any(BuildSample::is_blank)) {
        all.extend(
            compare(plan, false, false, extent).map(|one| SymptomComparison {
                may_be_load: !plan.has_run_alone(),
                ..one
            }),
        );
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
    let occurs_when_stopped = (plan.candidate.iter()).any(|one| {
        one.origin == SampleOrigin::Planned && one.is_stopped() && one.extent(violation) > 0
    });
    let step = ViolationStep::of(plan, violation);
    let extent = |sample: &BuildSample| {
        let extent = sample.extent(violation);
        let is_checked = sample.gap.as_ref().is_none_or(|gap| {
            let has_run = match gap.kind {
                EvidenceGapKind::NoVerdict => false,
                EvidenceGapKind::Incomplete => {
                    occurs_when_stopped
                        && !sample.occurrences.is_empty()
                        && sample.origin != SampleOrigin::Confirmation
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
    let compared = compare(
        plan,
        is_harmful,
        is_harmful || !occurrence.is_timing_related(),
        extent,
    )?;
    let mut preempted = plan
        .previous
        .iter()
        .filter(|one| !one.is_restored)
        .filter_map(|one| step.preemption(one));
    let preemption = preempted
        .nth(BLIND_TRIALS - 1)
        .filter(|_| compared.previous.trials == 0);
    // An outage must be watched to its end, and another violation can have the same ID.
    let can_end_early = !occurrence.is_timing_related()
        && (plan.candidate.iter())
            .all(|one| one.origin == SampleOrigin::Planned || one.extent(violation) > 0);
    Some(SymptomComparison {
        violation: Some(violation.clone()),
        awaited: can_end_early.then(|| occurrence.signature.id()),
        invariant: (!occurrence.is_timing_related()).then(|| occurrence.invariant.clone()),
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
    is_harmful: bool,
    includes_earlier_gates: bool,
    extent: impl Fn(&BuildSample) -> Option<u64>,
) -> Option<SymptomComparison> {
    let SymptomExtents {
        new,
        repeats,
        old,
        pairs,
        paired,
        in_process,
    } = SymptomExtents::of(plan, includes_earlier_gates, &extent)?;
    let (candidate, previous) = (Occurrences::of(&new), Occurrences::of(&old));
    let rise = if is_harmful && !previous.is_frequent(true) {
        HALF
    } else {
        NEARLY_ALWAYS
    };
    let suspicion = suspicion(&repeats, &old, rise.rate);
    let is_wider = previous.shown > 0
        && candidate.median_extent >= WIDER_FACTOR * previous.median_extent
        && sequential_rank_odds(&new, &old).is_some();
    let failure = BuildSide::BOTH.into_iter().find_map(|side| {
        let last: &[BuildSample; BLIND_TRIALS] = plan.of(side).last_chunk()?;
        let reason = &last[BLIND_TRIALS - 1].gap.as_ref()?.reason;
        let is_blind = last.iter().all(|one| {
            !one.is_restored && one.origin == SampleOrigin::Planned && extent(one).is_none()
        });
        is_blind
            .then(|| format!("The {side} was inconclusive {BLIND_TRIALS} times in a row: {reason}"))
    });
    Some(SymptomComparison {
        violation: None,
        invariant: None,
        awaited: None,
        is_harmful,
        waiver: None,
        candidate,
        previous,
        is_old: previous.shown > 0,
        repeats: repeats.len(),
        in_process,
        pairs,
        suspicion,
        to_refute: (rise.refuted / suspicion).log(1.0 - rise.rate).ceil() as usize,
        wider: is_wider.then(|| sequential_rank_odds(&paired[0], &paired[1]).unwrap_or_default()),
        may_be_load: false,
        failure,
        result: ComparisonResult::Undecided,
        next: Some(NextStep::Pair),
    })
}

impl SymptomComparison {
    /// Returns whether this is harm that the previous release has not shown. Only a waiver lets it pass.
    pub fn is_new_harm(&self) -> bool {
        self.is_harmful && !self.is_old
    }

    /// Returns whether most trials of the candidate show the symptom, and none of the previous release.
    pub fn is_obvious(&self) -> bool {
        self.previous.shown == 0 && self.candidate.leads_by(1)
    }

    /// Returns the build that is missing from the next pair, given the running trials of each. The builds alternate, so
    /// that both see the same host load.
    pub fn unpaired_side(&self, [candidate, previous]: [usize; 2]) -> BuildSide {
        if self.in_process[1] + previous <= self.in_process[0] + candidate {
            BuildSide::Previous
        } else {
            BuildSide::Candidate
        }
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

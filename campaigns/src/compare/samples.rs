//! The results of one plan on the candidate and on the previous release.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use keyquake_findings::{FindingOccurrence, ViolationGroup};
use keyquake_invariants::{Invariant, label};
use keyquake_judge::Verdict;
use keyquake_trials::situations::SituationCount;
use keyquake_trials::{TrialRecord, clock};
use serde::{Deserialize, Serialize};

use crate::findings::known::KnownFindings;
use crate::findings::waiver::Waiver;

/// A symptom is usual if the trials that show it outnumber the others by this many.
pub const USUAL_LEAD: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BuildSide {
    Candidate,
    Previous,
}

impl BuildSide {
    pub const BOTH: [BuildSide; 2] = [BuildSide::Candidate, BuildSide::Previous];
}

impl fmt::Display for BuildSide {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            BuildSide::Candidate => "candidate",
            BuildSide::Previous => "previous release",
        })
    }
}

/// Returns whether a finding with these violations is data loss, exposure, a crash or a lasting outage.
pub fn is_harm(finding: &FindingOccurrence, violations: &[ViolationGroup]) -> bool {
    finding.severity.is_critical() || violations.iter().any(|one| one.is_fatal)
}

/// Returns whether a finding or one of its consequences [is harm](is_harm).
pub fn has_harm(finding: &FindingOccurrence) -> bool {
    finding
        .with_consequences()
        .any(|one| is_harm(one, &one.violations))
}

/// The result of one trial.
#[derive(Clone, Debug, Default)]
pub struct BuildSample {
    pub run: String,
    /// Whether other trials ran concurrently, which may explain timing-related findings.
    pub was_concurrent: bool,
    pub occurrences: Vec<FindingOccurrence>,
    /// Why the trial would not be valid even without its findings.
    pub gap: Option<EvidenceGap>,
    /// See [`TrialRecord::disruptions`].
    pub disruptions: BTreeMap<String, u32>,
    /// See [`TrialRecord::stalled`].
    pub stalled: BTreeSet<String>,
    pub situations: BTreeMap<String, SituationCount>,
    /// Whether the trial belongs to an earlier gate. It then counts in comparisons, but the plan must run again.
    pub is_earlier: bool,
    /// Whether an earlier process ran the trial. It then does not use up one of this process's attempts.
    pub is_restored: bool,
    /// Identifies the process that ran the trial. Only trials of one process had equal conditions.
    pub process: u32,
    pub origin: SampleOrigin,
}

/// Why a trial ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SampleOrigin {
    /// A gate or a campaign needed it.
    #[default]
    Planned,
    /// It was to confirm a finding, and ended when that appeared. It proves nothing about anything else.
    Confirmation,
    /// It belongs to the record of the previous release.
    Recorded,
    /// It belongs to the record of an earlier build, whose bugs the previous release may have fixed.
    Inherited,
}

impl SampleOrigin {
    pub fn is_recorded(self) -> bool {
        matches!(self, SampleOrigin::Recorded | SampleOrigin::Inherited)
    }
}

/// What a trial left unchecked.
#[derive(Clone, Debug)]
pub struct EvidenceGap {
    pub kind: EvidenceGapKind,
    /// The IDs of the inconclusive invariants.
    pub invariants: Vec<String>,
    pub reason: String,
    /// Whether the plan ran to its end, and `reason` is [`TrialRecord::unknown_format`].
    pub is_unknown_format: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvidenceGapKind {
    /// The trial has no verdict, for example because the cluster did not start.
    NoVerdict,
    /// See [`TrialRecord::is_incomplete`].
    Incomplete,
    /// The plan ran to its end, but a check is inconclusive.
    Inconclusive,
}

impl EvidenceGap {
    fn of(trial: &TrialRecord) -> Option<EvidenceGap> {
        let kind = match trial.verdict {
            None => EvidenceGapKind::NoVerdict,
            _ if trial.is_incomplete => EvidenceGapKind::Incomplete,
            Some(Verdict::Inconclusive) => EvidenceGapKind::Inconclusive,
            _ if trial.unchecked.is_empty() => return None,
            _ => EvidenceGapKind::Inconclusive,
        };
        // SELF-NONEMPTY explains why a plan did not complete, and the other invariants only the consequences.
        let unchecked = (trial.unchecked.iter())
            .min_by_key(|(id, _)| Invariant::parse(id) != Some(Invariant::SelfNonempty))
            .map(|(id, reason)| format!("{}: {reason}", label(id)));
        let unknown_format = trial
            .unknown_format
            .as_ref()
            .filter(|_| kind == EvidenceGapKind::Inconclusive);
        let reason = (trial.note.failed.clone())
            .or(unknown_format.cloned())
            .or(unchecked)
            .or(trial.inconclusive_reason.clone());
        Some(EvidenceGap {
            kind,
            invariants: trial.unchecked.keys().cloned().collect(),
            reason: reason.unwrap_or_else(|| "the trial ended early".to_owned()),
            is_unknown_format: unknown_format.is_some(),
        })
    }
}

impl BuildSample {
    pub fn of(trial: &TrialRecord) -> BuildSample {
        BuildSample {
            run: trial.id.clone(),
            was_concurrent: trial.note.parallel > 1,
            occurrences: trial.occurrences.clone(),
            gap: EvidenceGap::of(trial),
            disruptions: trial.disruptions.clone(),
            stalled: trial.stalled.clone(),
            situations: trial.situations.clone(),
            ..BuildSample::default()
        }
    }

    /// Returns all violations, including those that are consequences of another finding. Otherwise, a new consequence
    /// of an accepted or pre-existing finding would go unnoticed.
    pub fn violations(&self) -> impl Iterator<Item = (&FindingOccurrence, &ViolationGroup)> {
        (self.occurrences.iter())
            .flat_map(FindingOccurrence::with_consequences)
            .flat_map(|one| one.violations.iter().map(move |violation| (one, violation)))
    }

    /// Returns the number of locations, writes or keys that a violation affected in this trial, or 0 if it did not
    /// occur.
    pub fn extent(&self, violation: &ViolationGroup) -> u64 {
        let same = self.violations().filter(|(_, one)| one.covers(violation));
        same.map(|(_, one)| one.extent.max(1)).sum()
    }

    /// Like [`Self::extent`], but returns `None` if the violation did not occur and the trial left something unchecked.
    pub fn checked_extent(&self, violation: &ViolationGroup) -> Option<u64> {
        let extent = self.extent(violation);
        (extent > 0 || self.gap.is_none()).then_some(extent)
    }

    pub fn has_verdict(&self) -> bool {
        self.gap
            .as_ref()
            .is_none_or(|gap| gap.kind != EvidenceGapKind::NoVerdict)
    }

    /// Returns whether the trial has no verdict, and no finding that explains why.
    pub fn is_blank(&self) -> bool {
        !self.has_verdict() && self.occurrences.is_empty()
    }

    /// Returns whether the store failed to complete the plan.
    pub fn is_stopped(&self) -> bool {
        self.gap
            .as_ref()
            .is_some_and(|gap| gap.kind != EvidenceGapKind::Inconclusive)
    }
}

/// Returns the first violation with each symptom, after the position of its trial and its finding.
pub fn symptoms(trials: &[BuildSample]) -> Vec<(usize, &FindingOccurrence, &ViolationGroup)> {
    let mut all: Vec<(_, _, &ViolationGroup)> = Vec::new();
    for (at, trial) in trials.iter().enumerate() {
        for (found, violation) in trial.violations() {
            if !all.iter().any(|(.., seen)| seen.is_same_symptom(violation)) {
                all.push((at, found, violation));
            }
        }
    }
    all
}

/// What the gate requires of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlanRole {
    /// A plan that the gate file lists. It needs a conclusive trial.
    #[default]
    Listed,
    /// A built-in plan. It needs a conclusive trial, unless an old bug stops it.
    Suite,
    /// A plan that must run, but is allowed to be inconclusive.
    Tolerated,
    /// A random trial of a gate without the suite. It is replaced by another if it is incomplete.
    Random,
    /// A random trial that runs only if time is left.
    Optional,
    /// A form of a built-in plan that was not chosen. The candidate's findings under it still count.
    Superseded,
}

impl PlanRole {
    /// Returns whether the plan is repeated until it has a conclusive trial.
    pub fn must_complete(self) -> bool {
        matches!(self, PlanRole::Listed | PlanRole::Suite)
    }
}

/// The trial results of one plan on both builds, oldest first.
#[derive(Clone, Debug, Default)]
pub struct PlanSamples {
    /// The plan's name in the gate.
    pub name: String,
    /// The plan's digest.
    pub plan: String,
    pub role: PlanRole,
    pub candidate: Vec<BuildSample>,
    pub previous: Vec<BuildSample>,
    /// Whether the plan's outcome depends on no race, so that one trial of a build is representative.
    pub is_repeatable: bool,
    pub waivers: Vec<Waiver>,
    /// The IDs of the situations that the plan must reach.
    pub situations: Vec<String>,
}

impl PlanSamples {
    pub fn of(&self, side: BuildSide) -> &[BuildSample] {
        match side {
            BuildSide::Candidate => &self.candidate,
            BuildSide::Previous => &self.previous,
        }
    }

    pub fn push(&mut self, side: BuildSide, sample: BuildSample) {
        match side {
            BuildSide::Candidate => self.candidate.push(sample),
            BuildSide::Previous => self.previous.push(sample),
        }
    }

    /// Returns the candidate's trials in this gate that were to run the entire plan.
    pub fn current(&self) -> impl DoubleEndedIterator<Item = &BuildSample> {
        let all = self.candidate.iter();
        all.filter(|one| !one.is_earlier && one.origin == SampleOrigin::Planned)
    }

    /// Returns the number of the candidate's trials in this gate that left nothing unchecked.
    pub fn conclusive(&self) -> usize {
        self.current().filter(|sample| sample.gap.is_none()).count()
    }

    /// Returns how often a situation occurred in those trials.
    pub fn tally(&self, situation: &str) -> SituationCount {
        let counts = self
            .current()
            .filter(|sample| sample.gap.is_none())
            .filter_map(|sample| sample.situations.get(situation));
        counts.fold(SituationCount::default(), |sum, one| SituationCount {
            reached: sum.reached + one.reached,
            unrecovered: sum.unrecovered + one.unrecovered,
        })
    }

    /// Returns a trial of the candidate in this gate that wrote a format that the audit can't read.
    pub fn with_unknown_format(&self) -> Option<&BuildSample> {
        self.current()
            .find(|sample| sample.gap.as_ref().is_some_and(|gap| gap.is_unknown_format))
    }

    pub fn waiver(&self, finding: &FindingOccurrence) -> Option<&Waiver> {
        self.waivers.iter().find(|waiver| waiver.covers(finding))
    }

    /// Returns the [current](Self::current) trials with only those findings and stalls that the previous release has shown
    /// under this plan, or else that the user has `accepted`.
    pub fn with_old_findings(&self, accepted: Option<&KnownFindings>) -> Vec<BuildSample> {
        let own = || (self.previous.iter()).filter(|one| one.origin != SampleOrigin::Inherited);
        let is_shown = |violation: &ViolationGroup| own().any(|one| one.extent(violation) > 0);
        let filtered = |sample: &BuildSample| {
            let mut old = sample.clone();
            old.occurrences.retain(|found| match accepted {
                Some(known) => known.accepts(found, &sample.occurrences, clock::local().date()),
                None => found.violations.iter().any(is_shown),
            });
            (old.stalled).retain(|workload| own().any(|one| one.stalled.contains(workload)));
            old
        };
        self.current().map(filtered).collect()
    }

    /// Returns whether the previous release has had several trials, and none was conclusive.
    pub fn is_hopeless(&self) -> bool {
        self.previous.len() >= USUAL_LEAD && self.previous.iter().all(|one| one.gap.is_some())
    }

    pub fn has_run_alone(&self) -> bool {
        let mut all = self.candidate.iter();
        all.any(|one| !one.is_earlier && !one.was_concurrent)
    }
}

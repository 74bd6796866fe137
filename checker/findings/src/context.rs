//! The parts of a recorded run that determine the identity of its findings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use elle_rs::history::FaultStep;
use keyquake_judge::{Finding, Judgement};
use keyquake_nemesis::FAULTS;
use keyquake_record::{
    FaultInterval, Leadership, RecordedOperation, RecordedRun, StepOutcome, Timeline,
};
use keyquake_rollout::Outcome;

/// The name of the membership step in plans.
const MEMBER_STEP: &str = "member";

/// The timeline of a run, and the operations that its findings refer to.
#[derive(Debug, Default)]
pub struct FindingContext {
    pub timeline: Timeline,
    pub(crate) leaders: Vec<Leadership>,
    /// The indexes of the nodes that ran without a sidecar while the cluster had keys.
    pub(crate) without_keys: Vec<u16>,
    /// The faults, sorted by start time.
    pub(crate) faults: Vec<ActiveFault>,
    /// The operations, keyed by (object history name, invocation index).
    operations: BTreeMap<(Option<String>, u64), RecordedOperation>,
}

/// A fault that stays active for a period of time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActiveFault {
    pub kind: String,
    pub from_ns: u64,
    /// When the fault was healed, or `u64::MAX` if it never was.
    pub until_ns: u64,
}

impl FindingContext {
    /// Reads the context of a run. Returns `None` if its history can't be read, for example because it was deleted.
    pub fn read(history: &Path, judgement: &Judgement) -> Option<FindingContext> {
        let findings = judgement.invariants.iter().flat_map(|one| &one.findings);
        Self::of(&RecordedRun::read_timeline(history).ok()?, findings)
    }

    pub fn of<'a>(
        run: &RecordedRun,
        findings: impl IntoIterator<Item = &'a Finding>,
    ) -> Option<FindingContext> {
        let mut wanted: BTreeMap<Option<String>, BTreeSet<u64>> = BTreeMap::new();
        for finding in findings.into_iter().filter(|one| !one.ops.is_empty()) {
            wanted
                .entry(history_of(finding))
                .or_default()
                .extend(&finding.ops);
        }
        let mut operations = BTreeMap::new();
        for (history, indexes) in &wanted {
            let read = run.operations(history.as_deref(), |operation| {
                if indexes.contains(&operation.index) {
                    operations.insert((history.clone(), operation.index), operation);
                }
            });
            // If an object history is unreadable, only its own findings lose their context, so continue without it.
            if read.is_err() && history.is_none() {
                return None;
            }
        }
        let mut faults = Vec::from_iter(run.timeline.faults.values().filter_map(ActiveFault::of));
        faults.sort_by_key(|fault| fault.from_ns);
        Some(FindingContext {
            timeline: run.timeline.clone(),
            leaders: run.observations.leaders.clone(),
            without_keys: run.observations.without_keys.clone(),
            faults,
            operations,
        })
    }

    /// Returns the operations that a finding refers to.
    pub fn operations(&self, finding: &Finding) -> impl Iterator<Item = &RecordedOperation> {
        let (history, indexes) = (history_of(finding), finding.ops.clone());
        indexes
            .into_iter()
            .filter_map(move |index| self.operations.get(&(history.clone(), index)))
    }

    /// If a step violated an invariant at the given time, returns its first allowed outcome.
    pub(crate) fn expected_at(&self, time_ns: u64) -> Option<&Outcome> {
        self.violated_step(time_ns)?.expected.as_ref()?.first()
    }

    /// Describes the allowed outcomes of the step that a finding refers to.
    pub(crate) fn expectation(&self, finding: &Finding) -> Option<String> {
        let step = &self.violated_step(finding.time_ns?)?.event;
        // Shorten a long list to its first outcomes, which are the intended ones. The others depend on timing.
        let outcomes = match &step.expected[..] {
            [first, second, others @ ..] if others.len() > 1 => {
                format!("{first}, {second} or one of {} others", others.len())
            }
            few => few.join(" or "),
        };
        Some(format!("{}: {outcomes} ({})", step.subject, step.because))
    }

    pub(crate) fn violated_step(&self, time_ns: u64) -> Option<&StepOutcome> {
        let mut outcomes = self.timeline.outcomes.iter();
        outcomes.rfind(|one| one.event.time_ns == time_ns && one.is_violation())
    }

    /// Returns when a node joined the cluster, which is taken to be the first membership change that targets it. That
    /// change could also be a removal, but this is harmless because a removed node produces no further findings.
    pub(crate) fn joined_at(&self, node: u16) -> Option<u64> {
        let steps = self.timeline.faults.values();
        let steps =
            steps.filter(|step| step.facts.kind == MEMBER_STEP && step.nodes.contains(&node));
        steps.map(FaultInterval::start_ns).min()
    }

    /// If a membership change violated an invariant at the given time, returns the affected node.
    pub(crate) fn member_at(&self, time_ns: u64) -> Option<u16> {
        let step = self
            .timeline
            .faults
            .get(&self.violated_step(time_ns)?.event.fault)?;
        step.nodes
            .first()
            .copied()
            .filter(|_| step.facts.kind == MEMBER_STEP)
    }

    /// Returns the latest fault that was active at some time in this period.
    pub(crate) fn active(&self, from_ns: u64, until_ns: u64) -> Option<&ActiveFault> {
        let is_active =
            |fault: &&ActiveFault| fault.from_ns <= until_ns && from_ns <= fault.until_ns;
        self.faults.iter().rfind(is_active)
    }

    /// Returns the first fault that started after `after_ns`.
    pub(crate) fn next(&self, after_ns: u64) -> Option<&ActiveFault> {
        self.faults.iter().find(|fault| fault.from_ns > after_ns)
    }
}

impl ActiveFault {
    /// Converts a timeline entry. Returns `None` for an operator step or a fault with options, because released
    /// versions of keyquake ignored these, and including them would change finding IDs.
    fn of(fault: &FaultInterval) -> Option<ActiveFault> {
        let is_fault = FAULTS.iter().any(|kind| kind.name == fault.facts.kind);
        (is_fault && !fault.facts.has_options).then(|| ActiveFault {
            kind: fault.facts.kind.clone(),
            from_ns: fault.start_ns(),
            until_ns: fault.time_of(FaultStep::Healed).unwrap_or(u64::MAX),
        })
    }
}

/// Returns the name of the object history that contains a finding's operations, or `None` for `history.kqh`.
fn history_of(finding: &Finding) -> Option<String> {
    // Verdicts written by earlier versions identify the history by file name only.
    let file = finding.history.as_ref().or(finding.location.file.as_ref());
    file.filter(|file| file.ends_with(".jsonl")).cloned()
}

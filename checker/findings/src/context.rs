//! The parts of a recorded run that determine the identity of its findings.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use elle_rs::history::{FaultStep, Key, Kind};
use keyquake_judge::{Judgement, Violation};
use keyquake_nemesis::{FAULTS, FILE_DAMAGE, FaultKind};
use keyquake_record::{
    FaultInterval, Leadership, ProbeLog, RecordedOperation, RecordedRun, StepOutcome, Timeline,
};
use keyquake_rollout::Outcome;
use keyquake_workloads::generator::KEYS_PER_WORKLOAD;
use keyquake_workloads::{CollectionKind, ObjectAction, Operation, Protocol, WorkloadOptions};

use crate::faults::Faults;

/// The name of the membership step in plans.
const MEMBER_STEP: &str = "member";
/// The name of the step that changes a node's build.
const ROLL_STEP: &str = "roll";
/// How long the probe may take to notice that a process has started or exited.
const PROBE_LAG_NS: u64 = 1_000_000_000;

/// The timeline of a run, and the operations that its findings refer to.
#[derive(Debug, Default)]
pub struct FindingContext {
    pub timeline: Timeline,
    /// The name of the store, if it is part of the signatures.
    pub store: Option<String>,
    pub(crate) leaders: Vec<Leadership>,
    pub(crate) probes: Option<ProbeLog>,
    /// The indexes of the nodes that ran without a sidecar while the cluster had keys.
    pub(crate) without_keys: Vec<u16>,
    pub(crate) faults: Faults,
    /// The faults that earlier versions took into account. They are needed only to compute earlier IDs.
    pub(crate) released_faults: Faults,
    /// The initial size of the cluster.
    pub(crate) nodes: Option<u16>,
    /// The workloads of the plan.
    pub(crate) workloads: Vec<WorkloadOptions>,
    /// The operations, keyed by (object history name, invocation index).
    pub(crate) operations: BTreeMap<(Option<String>, u64), RecordedOperation>,
    /// The start and end of each acknowledged write to the keys of the findings.
    pub(crate) writes: BTreeMap<Key, Vec<(u64, u64)>>,
}

impl FindingContext {
    /// Reads the context of a run. Returns `None` if its history can't be read, for example because it was deleted.
    pub fn read(history: &Path, judgement: &Judgement) -> Option<FindingContext> {
        let findings = judgement.invariants.iter().flat_map(|one| &one.findings);
        Self::of(&RecordedRun::read_timeline(history).ok()?, findings)
    }

    pub fn of<'a>(
        run: &RecordedRun,
        findings: impl IntoIterator<Item = &'a Violation>,
    ) -> Option<FindingContext> {
        let mut wanted: BTreeMap<Option<String>, BTreeSet<u64>> = BTreeMap::new();
        let mut writes = BTreeMap::new();
        for violation in findings.into_iter().filter(|one| !one.ops.is_empty()) {
            writes.extend(violation.key.map(|key| (key, Vec::new())));
            wanted
                .entry(history_of(violation))
                .or_default()
                .extend(&violation.ops);
        }
        let mut operations = BTreeMap::new();
        for (history, indexes) in &wanted {
            let read = run.operations(history.as_deref(), |operation| {
                if operation.outcome == Kind::Ok {
                    for key in &operation.written {
                        if let Some(writes) = writes.get_mut(key) {
                            writes.push((operation.invoked_ns, operation.last_ns()));
                        }
                    }
                }
                if indexes.contains(&operation.index) {
                    operations.insert((history.clone(), operation.index), operation);
                }
            });
            // If an object history is unreadable, only its own findings lose their context, so continue without it.
            if read.is_err() && history.is_none() {
                return None;
            }
        }
        let faults = || run.timeline.faults.values();
        Some(FindingContext {
            timeline: run.timeline.clone(),
            leaders: run.observations.leaders.clone(),
            probes: run.observations.probes.clone(),
            without_keys: run.observations.without_keys.clone(),
            faults: Faults::of(faults()),
            released_faults: Faults::of(faults().filter(|fault| !fault.facts.has_options)),
            operations,
            writes,
            ..FindingContext::default()
        })
    }

    /// Adds the cluster size and the workloads of the run's plan.
    #[must_use]
    pub fn with_plan(self, nodes: u16, workloads: &[WorkloadOptions]) -> FindingContext {
        FindingContext {
            nodes: Some(nodes),
            workloads: workloads.to_vec(),
            ..self
        }
    }

    /// Returns the protocol of a finding's operations, unless it is the default of their workload.
    pub(crate) fn protocol(&self, violation: &Violation) -> Option<Protocol> {
        let workload = self.workload(violation)?;
        (workload.protocol != workload.name.protocol).then_some(workload.protocol)
    }

    /// Returns the workload that sent a finding's operations.
    pub(crate) fn workload(&self, violation: &Violation) -> Option<&WorkloadOptions> {
        let position: usize = match history_of(violation) {
            // An object history is named after the position of its workload in the plan.
            Some(file) => Path::new(&file).file_stem()?.to_str()?.parse().ok()?,
            None => usize::try_from(self.keys(violation).next()? / KEYS_PER_WORKLOAD).ok()?,
        };
        self.workloads.get(position)
    }

    /// Returns the data type of a finding's key, if the key holds a collection. It can be part of finding IDs.
    pub(crate) fn collection_type(&self, violation: &Violation) -> Option<&'static str> {
        let workload = self.workload(violation)?;
        let Operation::Object(
            ObjectAction::Size { of, .. }
            | ObjectAction::Elements { of, .. }
            | ObjectAction::Contains { of, .. },
        ) = (workload.name.read)(workload, violation.key?, 0)
        else {
            return None;
        };
        Some(match of.kind {
            CollectionKind::Set => "sets",
            CollectionKind::Hash => "hashes",
            CollectionKind::SortedSet => "sorted sets",
            CollectionKind::List => "lists",
            CollectionKind::Stream => "streams",
            CollectionKind::Strings | CollectionKind::String => "strings",
        })
    }

    /// Returns the keys of a finding and of its operations.
    pub(crate) fn keys(&self, violation: &Violation) -> impl Iterator<Item = Key> {
        let accessed = self
            .operations(violation)
            .flat_map(|one| one.keys.iter().copied());
        violation.key.into_iter().chain(accessed)
    }

    /// Returns whether `file-damage` had hit a node by `time_ns`, and kept it down beyond both that time and the fault.
    /// A damaged node that runs still counts toward the majority, so that it cannot excuse an outage.
    pub(crate) fn is_down_from_damage(&self, node: u16, time_ns: u64) -> bool {
        let Some(probes) = &self.probes else {
            return false;
        };
        self.faults_on(node, |kind| *kind == FILE_DAMAGE)
            .filter(|fault| fault.at(FaultStep::Effective).is_some() && fault.start_ns() <= time_ns)
            .any(|fault| {
                let healed_ns = fault
                    .end_ns()
                    .map_or(u64::MAX, |end_ns| end_ns + PROBE_LAG_NS);
                let at_ns = healed_ns.max(time_ns).min(probes.until_ns);
                probes.downtimes.iter().any(|down| {
                    down.node == node && (down.from_ns..=down.until_ns).contains(&at_ns)
                })
            })
    }

    fn faults_on(
        &self,
        node: u16,
        is_wanted: impl Fn(&FaultKind) -> bool,
    ) -> impl Iterator<Item = &FaultInterval> {
        self.timeline.faults.values().filter(move |fault| {
            // A fault that lists no nodes affects the whole cluster.
            (fault.nodes.is_empty() || fault.nodes.contains(&node))
                && FAULTS
                    .iter()
                    .any(|kind| kind.name == fault.facts.kind && is_wanted(kind))
        })
    }

    /// Returns whether a new process of the node started to serve in this period.
    pub(crate) fn has_restarted(&self, node: u16, period: &Range<u64>) -> bool {
        let outcomes = || {
            self.timeline
                .outcomes
                .iter()
                .filter(|one| one.event.node == Some(node))
        };
        // A fault is also recorded as healed if its node refuses to start.
        let stayed_down = |fault: &FaultInterval| {
            outcomes().any(|one| one.event.fault == fault.position && one.is_halt_or_rejection())
        };
        let healed = self
            .faults_on(node, |kind| kind.terminates_nodes)
            .filter(|fault| !stayed_down(fault))
            .filter_map(|fault| fault.time_of(FaultStep::Healed));
        let served = outcomes().filter(|one| one.observed == Some(Outcome::Serves));
        served
            .map(|one| one.event.time_ns)
            .chain(healed)
            .any(|time_ns| period.contains(&time_ns))
    }

    /// Returns the operations that a finding refers to.
    pub fn operations(&self, violation: &Violation) -> impl Iterator<Item = &RecordedOperation> {
        let (history, indexes) = (history_of(violation), violation.ops.clone());
        indexes
            .into_iter()
            .filter_map(move |index| self.operations.get(&(history.clone(), index)))
    }

    /// If a step violated an invariant at the given time, returns its first allowed outcome.
    pub(crate) fn expected_at(&self, time_ns: u64) -> Option<&Outcome> {
        self.violated_step(time_ns)?.expected.as_ref()?.first()
    }

    /// Describes the allowed outcomes of the step that a finding refers to.
    pub(crate) fn expectation(&self, violation: &Violation) -> Option<String> {
        let step = self.violated_step(violation.time_ns?)?;
        let (event, intended) = (&step.event, keyquake_judge::intended_outcome(step));
        Some(format!(
            "{} should {intended} ({})",
            keyquake_judge::step_subject(step),
            event.because
        ))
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

    /// Returns whether a `roll` step had started by the given time.
    pub(crate) fn has_rolled(&self, time_ns: u64) -> bool {
        let mut steps = self.timeline.faults.values();
        steps.any(|step| step.facts.kind == ROLL_STEP && step.start_ns() <= time_ns)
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
}

/// Returns the name of the object history that contains a finding's operations, or `None` for `history.kqh`.
pub(crate) fn history_of(violation: &Violation) -> Option<String> {
    // Verdicts written by earlier versions identify the history by file name only.
    let file = violation
        .history
        .as_ref()
        .or(violation.location.file.as_ref());
    file.filter(|file| file.ends_with(".jsonl")).cloned()
}

//! The evidence from which the cluster's situations are counted, and the queries that several of them share.

use std::collections::BTreeMap;
use std::ops::Range;

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Call, KeyStep, MEMBER, Outcome, ROTATE_KEY};
use keyquake_plan::{ClusterPlan, Plan};
use keyquake_record::{
    EvidenceIndex, FaultInterval, KeyChangeFacts, NodeProcess, NodeStart, RecordedRun, StepOutcome,
    SubjectKind, Timeline, node_position,
};
use keyquake_results::RunInfo;

use super::acknowledged::Acknowledged;
use super::raft_log::LogEvents;

pub(super) const SECOND: u64 = 1_000_000_000;
/// How long after a process has started or exited the run may observe that.
pub(super) const POLL_LAG_NS: u64 = SECOND / 10;

pub(super) struct Evidence {
    pub cluster: ClusterPlan,
    /// What each entry of a store file's plan does to the key.
    pub key_steps: Vec<Option<KeyStep>>,
    pub setup: InitialSetup,
    pub timeline: Timeline,
    pub index: EvidenceIndex,
    pub acknowledged: Acknowledged,
    pub log: LogEvents,
}

/// What `run.json` records about the time before the workloads.
#[derive(Default)]
pub(super) struct InitialSetup {
    /// The digest of each release's binary or image.
    pub digests: BTreeMap<String, String>,
    /// The log indexes of the initial key changes.
    pub key_indexes: Vec<u64>,
}

impl InitialSetup {
    pub fn of(info: RunInfo) -> Self {
        let mut digests = BTreeMap::from_iter(
            info.images
                .iter()
                .map(|image| (image.release.clone(), image.identity().to_owned())),
        );
        for binary in info.binaries {
            digests.extend(
                binary
                    .releases
                    .into_iter()
                    .map(|release| (release, binary.digest.clone())),
            );
        }
        let steps = info.encryption.iter().flat_map(|keys| &keys.steps);
        InitialSetup {
            digests,
            key_indexes: steps.map(|step| step.applied_index).collect(),
        }
    }
}

/// Whether a node served after an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Recovery {
    Served,
    Failed,
    /// The node was stopped too early, or the evidence is missing.
    Unknown,
}

impl Evidence {
    pub fn read(plan: &Plan, run: &RecordedRun, setup: InitialSetup) -> Self {
        let mut index = run.evidence.clone().unwrap_or_default();
        for start in &mut index.starts {
            // A node may exit with an error when it learns that it is no longer a member.
            start.has_failed &= !was_removed(&run.timeline, start);
        }
        Evidence {
            cluster: plan.cluster.clone(),
            key_steps: plan
                .faults
                .iter()
                .map(|entry| plan.key_step(entry))
                .collect(),
            setup,
            timeline: run.timeline.clone(),
            acknowledged: Acknowledged::read(plan, run),
            log: LogEvents::read(&run.path.with_file_name(""), plan, &index, &run.timeline),
            index,
        }
    }

    pub fn faults(&self, kind: &FaultKind) -> impl Iterator<Item = &FaultInterval> {
        self.timeline
            .faults
            .values()
            .filter(|fault| fault.facts.kind == kind.name)
    }

    /// Returns the rotations and cutovers. `rotate-key` counts as a rotation of the storage key.
    pub fn key_changes(&self) -> impl Iterator<Item = (Call, &FaultInterval, &KeyChangeFacts)> {
        self.timeline.faults.values().filter_map(|step| {
            let change = step.facts.key_change.as_ref()?;
            let call = if change.call == ROTATE_KEY.name {
                Call::RotateStorage
            } else {
                change.call.parse().ok()?
            };
            Some((call, step, change))
        })
    }

    /// Returns the first response that accepted one of these calls.
    pub fn first_accepted(&self, calls: &[Call]) -> Option<&StepOutcome> {
        self.timeline.outcomes.iter().find(|one| {
            let SubjectKind::Call { call } = &one.facts.subject.kind else {
                return false;
            };
            one.observed == Some(Outcome::Accepted)
                && call.parse().is_ok_and(|call| calls.contains(&call))
        })
    }

    pub fn starts(&self, node: u16) -> impl DoubleEndedIterator<Item = &NodeStart> {
        self.index
            .starts
            .iter()
            .filter(move |start| start.node == node)
    }

    /// Returns the start of the same node that precedes this one.
    pub fn previous(&self, start: &NodeStart) -> Option<&NodeStart> {
        self.starts(start.node)
            .rfind(|other| other.from_ns < start.from_ns)
    }

    /// Returns the record of a process that has its encryption flags.
    pub fn process(&self, start: &NodeStart) -> Option<&NodeProcess> {
        self.index
            .loads
            .iter()
            .find(|one| one.pid == start.pid && node_position(&one.node) == Some(start.node))
    }

    /// Returns the process that a `member` step started on an empty disk.
    pub fn joiner(&self, step: &FaultInterval) -> Option<&NodeStart> {
        let period = step.start_ns()..step.end_ns()? + POLL_LAG_NS;
        self.starts(*step.nodes.first()?)
            .find(|start| period.contains(&start.from_ns))
    }

    pub fn is_joiner(&self, start: &NodeStart) -> bool {
        self.faults(&MEMBER)
            .any(|step| self.joiner(step) == Some(start))
    }

    pub fn recovery(&self, start: &NodeStart) -> Recovery {
        if (start.was_ready && !start.has_failed)
            || self.acknowledged.has_response(start.node, lifetime(start))
        {
            Recovery::Served
        } else if start.has_failed || start.until_ns.is_none() {
            Recovery::Failed
        } else {
            Recovery::Unknown
        }
    }
}

/// Returns whether a process exited during an accepted membership change of its node that did not start it.
fn was_removed(timeline: &Timeline, start: &NodeStart) -> bool {
    timeline.faults.values().any(|step| {
        step.facts.membership.is_some()
            && step.nodes == [start.node]
            && lifetime(start).contains(&step.start_ns())
            && step
                .end_ns()
                .is_some_and(|end_ns| lifetime(start).end < end_ns + POLL_LAG_NS)
    })
}

pub(super) fn lifetime(start: &NodeStart) -> Range<u64> {
    start.from_ns..start.until_ns.unwrap_or(u64::MAX)
}

pub(super) fn is_rotation(call: Call) -> bool {
    matches!(call, Call::RotateStorage | Call::RotateRaft)
}

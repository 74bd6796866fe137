//! Determines which snapshot installs completed, and which missed changes they covered.

use keyquake_nemesis::{KILL, POWER_LOSS};
use keyquake_operator::{Call, MEMBER};
use keyquake_record::{FaultInterval, NodeStart};

use super::evidence::{Evidence, POLL_LAG_NS, Recovery, SECOND, lifetime};
use super::raft_log::InstallMessage;

/// How long an install may continue after its message. Some stores log only its start.
const INSTALL_NS: u64 = SECOND;
/// Messages without indexes that are this close describe one install, because both of its sides may log it.
const DUPLICATE_NS: u64 = SECOND / 2;
/// How long a leader may take to contact a node that has started. This includes its backoff.
const CONTACT_NS: u64 = 15 * SECOND;

pub(super) struct Install<'a> {
    message: &'a InstallMessage,
    process: &'a NodeStart,
    pub recovery: Recovery,
}

pub(super) fn installs(evidence: &Evidence) -> impl Iterator<Item = Install<'_>> {
    evidence
        .log
        .installs
        .chunk_by(|one, next| next.indexes.is_none() && next.time_ns - one.time_ns < DUPLICATE_NS)
        .filter_map(|messages| Install::of(evidence, &messages[0]))
}

impl<'a> Install<'a> {
    fn of(evidence: &'a Evidence, message: &'a InstallMessage) -> Option<Self> {
        let &InstallMessage { node, time_ns, .. } = message;
        // The nodes of some stores form a new cluster by installing a snapshot.
        if time_ns < evidence.timeline.main_ns? {
            return None;
        }
        let process = evidence.starts(node).find(|start| {
            start.from_ns <= time_ns + POLL_LAG_NS && time_ns < lifetime(start).end
        })?;
        let exited_ns = lifetime(process).end;
        let mut crashes = evidence.faults(&KILL).chain(evidence.faults(&POWER_LOSS));
        let recovery = if exited_ns > time_ns + INSTALL_NS {
            Recovery::Served
        } else if process.has_failed {
            Recovery::Failed
        } else if crashes.any(|fault| {
            fault.nodes.contains(&node) && lifetime(process).contains(&fault.start_ns())
        }) {
            Recovery::Unknown
        } else {
            evidence.recovery(process)
        };
        Some(Install {
            message,
            process,
            recovery,
        })
    }

    pub fn covers_keys(&self, evidence: &Evidence) -> bool {
        let bootstrap = evidence
            .first_accepted(&[Call::Bootstrap])
            .and_then(|one| one.facts.log_index);
        let mut initial = evidence.setup.key_indexes.iter().chain(&bootstrap);
        initial.any(|index| self.covers_index(evidence, *index))
            || evidence.key_changes().any(|(_, step, change)| {
                let response = evidence.timeline.response(step.position);
                change.is_confirmed
                    && self.covers(evidence, step, response.and_then(|one| one.facts.log_index))
            })
    }

    pub fn covers_members(&self, evidence: &Evidence) -> bool {
        evidence.faults(&MEMBER).any(|step| {
            !step.nodes.contains(&self.message.node)
                && step
                    .facts
                    .membership
                    .is_some_and(|change| self.covers(evidence, step, change.log_index))
        })
    }

    fn covers(&self, evidence: &Evidence, step: &FaultInterval, index: Option<u64>) -> bool {
        if self.message.indexes.is_some() {
            return index.is_some_and(|index| self.covers_index(evidence, index));
        }
        let was_down = step
            .end_ns()
            .is_some_and(|end_ns| end_ns < self.process.from_ns)
            && evidence
                .previous(self.process)
                .is_none_or(|previous| lifetime(previous).end < step.start_ns());
        was_down && self.is_first_catch_up(evidence)
    }

    fn covers_index(&self, evidence: &Evidence, index: u64) -> bool {
        // A message does not name its Raft group, and the indexes of different groups are unrelated.
        evidence.cluster.groups == 1
            && self
                .message
                .indexes
                .is_some_and(|(committed, snapshot)| committed < index && index <= snapshot)
    }

    /// Returns whether nothing but the node's downtime explains why it needed this snapshot.
    fn is_first_catch_up(&self, evidence: &Evidence) -> bool {
        let &InstallMessage { node, time_ns, .. } = self.message;
        let before = self.process.from_ns..time_ns;
        let is_earlier =
            |other: &InstallMessage| other.node == node && before.contains(&other.time_ns);
        let interferes = |fault: &FaultInterval| {
            fault.facts.kind != MEMBER.name
                && fault.nodes.contains(&node)
                && before.contains(&fault.start_ns())
        };
        time_ns < before.start + CONTACT_NS
            && !evidence.log.installs.iter().any(is_earlier)
            && !evidence.timeline.faults.values().any(interferes)
    }
}

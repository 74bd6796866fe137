//! Finds the crashes that interrupted a key change or tore a log record.

use std::collections::BTreeSet;

use keyquake_cluster::path_ends_with;
use keyquake_nemesis::{FaultKind, FaultStep};
use keyquake_operator::{Call, ROTATE_KEY};
use keyquake_record::{FaultInterval, KeyChangeFacts};

use super::evidence::{Evidence, Recovery, is_rotation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
}

pub(super) fn during(
    evidence: &Evidence,
    call: Call,
    kind: &FaultKind,
    role: Role,
) -> Vec<Recovery> {
    evidence
        .key_changes()
        .filter(|(sent, step, change)| *sent == call && is_relevant(evidence, call, step, change))
        .flat_map(|(_, _, change)| &change.crashes)
        .filter(|crash| crash.was_leader == (role == Role::Leader))
        .filter_map(|crash| {
            let fault = evidence
                .faults(kind)
                .find(|fault| fault.position == crash.fault)?;
            Some(recovery_after(evidence, fault, crash.node))
        })
        .collect()
}

/// Returns whether a rotation was over encrypted data, or whether a cutover was committed.
fn is_relevant(
    evidence: &Evidence,
    call: Call,
    step: &FaultInterval,
    change: &KeyChangeFacts,
) -> bool {
    let start_ns = step.start_ns();
    if change.call == ROTATE_KEY.name {
        // These stores encrypt from their first start.
        return evidence.acknowledged.has_write(0..start_ns);
    }
    let enabled = evidence.index.sidecars.iter().find(|sidecar| match call {
        Call::RotateRaft | Call::EnableRaftEnvelope => sidecar.raft_cutover != 0,
        _ => sidecar.storage_on,
    });
    if is_rotation(call) {
        return enabled
            .is_some_and(|first| evidence.acknowledged.has_write(first.time_ns..start_ns));
    }
    // If the response was lost, a sidecar must show the cutover before it is requested again.
    let retry_ns = evidence
        .key_changes()
        .find(|(sent, later, _)| *sent == call && later.start_ns() > start_ns)
        .map_or(u64::MAX, |(_, later, _)| later.start_ns());
    change.is_confirmed
        || enabled.is_some_and(|first| (start_ns..retry_ns).contains(&first.time_ns))
}

pub(super) fn with_torn_log(evidence: &Evidence) -> Vec<Recovery> {
    let Some(log) = keyquake_systems::facts(evidence.cluster.system)
        .raft_log
        .file
    else {
        return Vec::new();
    };
    let mut recoveries = Vec::new();
    for fault in evidence.timeline.faults.values() {
        let torn = fault
            .facts
            .torn_files
            .iter()
            .filter(|(_, path)| path_ends_with(path, &log));
        for node in BTreeSet::from_iter(torn.map(|(node, _)| *node)) {
            recoveries.push(recovery_after(evidence, fault, node));
        }
    }
    recoveries
}

/// Returns whether a node served from the disk that a crash left. A start after a failed one does not count, because
/// the failed one may have discarded the data.
fn recovery_after(evidence: &Evidence, crash: &FaultInterval, node: u16) -> Recovery {
    let has_starts = !evidence.index.starts.is_empty();
    let Some(crashed_ns) = crash.time_of(FaultStep::Effective).filter(|_| has_starts) else {
        return Recovery::Unknown;
    };
    evidence
        .starts(node)
        .filter(|start| start.from_ns > crashed_ns)
        .take_while(|start| !evidence.is_joiner(start))
        .map(|start| evidence.recovery(start))
        .find(|recovery| *recovery != Recovery::Unknown)
        .unwrap_or(Recovery::Failed)
}

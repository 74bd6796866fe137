//! Finds the restarts of nodes that have keys, by what preceded them.

use keyquake_operator::Call;
use keyquake_plan::Encryption;
use keyquake_record::{NodeStart, SubjectKind, node_position};

use super::evidence::{Evidence, Recovery, is_rotation};

pub(super) fn while_empty(evidence: &Evidence) -> Vec<Recovery> {
    restarts(evidence, |start| {
        evidence.index.probes.is_none() && start.from_ns < evidence.acknowledged.first_write_ns
    })
}

pub(super) fn after_rotation(evidence: &Evidence) -> Vec<Recovery> {
    let rotated_ns = evidence
        .key_changes()
        .filter(|(call, _, change)| is_rotation(*call) && change.is_confirmed)
        .find_map(|(_, step, _)| step.end_ns());
    restarts(evidence, |start| was_up_after(evidence, start, rotated_ns))
}

pub(super) fn after_retirement(evidence: &Evidence) -> Vec<Recovery> {
    let response = evidence.first_accepted(&[Call::RetireDek, Call::RetireRaftDek]);
    let retired_ns = response.map(|one| one.event.time_ns);
    restarts(evidence, |start| was_up_after(evidence, start, retired_ns))
}

pub(super) fn after_compaction(evidence: &Evidence) -> Vec<Recovery> {
    restarts(evidence, |start| {
        // A node that joins again loses its earlier log.
        let joined = evidence
            .starts(start.node)
            .rfind(|other| other.from_ns < start.from_ns && evidence.is_joiner(other));
        let period = joined.map_or(0, |joined| joined.from_ns)..start.from_ns;
        evidence
            .log
            .compactions
            .iter()
            .any(|(node, time_ns)| *node == start.node && period.contains(time_ns))
    })
}

/// Returns whether the node served between a change and this start. Otherwise, its disk may predate the change.
fn was_up_after(evidence: &Evidence, start: &NodeStart, changed_ns: Option<u64>) -> bool {
    changed_ns.is_some()
        && evidence.starts(start.node).any(|earlier| {
            earlier.from_ns < start.from_ns
                && earlier.until_ns > changed_ns
                && evidence.recovery(earlier) == Recovery::Served
        })
}

fn restarts(evidence: &Evidence, is_counted: impl Fn(&NodeStart) -> bool) -> Vec<Recovery> {
    evidence
        .index
        .starts
        .iter()
        .filter(|start| evidence.previous(start).is_some() && !evidence.is_joiner(start))
        .filter(|start| {
            is_counted(start) && !lacks_keys(evidence, start) && !fails_as_expected(evidence, start)
        })
        .map(|start| evidence.recovery(start))
        .collect()
}

/// Returns whether a node of a store that can encrypt started without keys.
fn lacks_keys(evidence: &Evidence, start: &NodeStart) -> bool {
    let cluster = &evidence.cluster;
    let system = keyquake_systems::facts(cluster.system);
    if !system.has_rollout {
        return system.has_encryption
            && cluster.encryption.for_store(cluster.system) == Encryption::Off;
    }
    let sidecar =
        evidence.index.sidecars.iter().rfind(|one| {
            one.time_ns < start.from_ns && node_position(&one.node) == Some(start.node)
        });
    sidecar.is_none_or(|sidecar| sidecar.active == (0, 0))
        || evidence
            .process(start)
            .is_some_and(|process| !process.capable)
}

fn fails_as_expected(evidence: &Evidence, start: &NodeStart) -> bool {
    let next = evidence
        .starts(start.node)
        .find(|other| other.from_ns > start.from_ns);
    let period = start.from_ns..next.map_or(u64::MAX, |next| next.from_ns);
    start.has_failed
        && evidence.timeline.outcomes.iter().any(|one| {
            one.facts.subject.kind == SubjectKind::Start
                && one.event.node == Some(start.node)
                && period.contains(&one.event.time_ns)
                && one.is_halt_or_rejection()
                && one.is_allowed() == Some(true)
        })
}

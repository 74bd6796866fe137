//! Compares the sidecars before and after each accepted `rewrap-deks`: RWR-NEW and RWR-SAME.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant};
use crate::evidence::{CallKind, KeyCall};
use crate::inspect::{Known, Need, SidecarState};

pub(super) const NEW: DiskInvariant = DiskInvariant {
    id: Invariant::RwrNew,
    needs: &[Need::Copies, Need::Kek, Need::Sidecars],
    new_checker: |_, _| Box::new(all_rewrapped),
};

pub(super) const SAME: DiskInvariant = DiskInvariant {
    id: Invariant::RwrSame,
    new_checker: |_, _| Box::new(same_keys),
    ..NEW
};

/// An accepted rewrap request and its result in one node's sidecar.
struct Rewrap<'a> {
    call: &'a KeyCall,
    index: u64,
    /// The node's first sidecar that includes the rewrap.
    after: &'a SidecarState,
}

fn states<'a>(known: &'a Known<'_>) -> impl Iterator<Item = &'a SidecarState> + Clone {
    known.states.by_node.values().flatten()
}

/// Returns each accepted rewrap once per node, or `None` if none was accepted.
fn rewraps<'a>(known: &'a Known<'_>) -> Option<Vec<Rewrap<'a>>> {
    let calls = known
        .evidence()?
        .calls
        .iter()
        .filter(|call| call.kind == CallKind::Rewrap);
    let accepted = Vec::from_iter(calls.filter_map(|call| Some((call, call.index?))));
    let on_nodes = accepted.iter().flat_map(|&(call, index)| {
        known.states.by_node.values().filter_map(move |states| {
            let after = states
                .iter()
                .find(|state| state.sidecar.raft_applied_index >= index)?;
            Some(Rewrap { call, index, after })
        })
    });
    (!accepted.is_empty()).then(|| on_nodes.collect())
}

fn basis(summary: &str, rewraps: &[Rewrap<'_>]) -> Option<Basis> {
    let sidecars = counted(rewraps.len(), "sidecar");
    Some(Basis::required(
        rewraps.len() as u64,
        "No sidecar was collected after a rewrap",
        format!("{summary}: checked {sidecars} after a rewrap"),
    ))
}

/// Checks that every key that existed when the request was sent has been rewrapped. A key that is created concurrently
/// with the request need not be rewrapped.
fn all_rewrapped(all: &mut AuditState<'_>) -> Option<Basis> {
    let known = all.known;
    let rewraps = rewraps(known)?;
    for Rewrap { call, index, after } in &rewraps {
        let earlier = states(known).filter(|state| state.time_ns < call.started_ns);
        let rotations = known.evidence()?.kek_rotations.iter();
        let current = 1 + rotations
            .filter(|time_ns| **time_ns < call.started_ns)
            .count() as u64;
        for (&id, key) in &after.sidecar.keys {
            let before = Vec::from_iter(
                earlier
                    .clone()
                    .filter_map(|state| state.sidecar.keys.get(&id)),
            );
            // Check the KEK version only if the sidecar is exactly at the rewrap's index, because a later entry may be
            // a delayed rewrap that used an older version of the KEK.
            let is_exact = after.sidecar.raft_applied_index == *index && !before.is_empty();
            let version = known.kek.and_then(|kek| kek.kms_version(&key.wrapped));
            let problem = match version.filter(|version| is_exact && *version < current) {
                Some(version) => format!(
                    "is wrapped with version {version} of the KEK instead of version {current}"
                ),
                None if before.iter().any(|old| old.wrapped == key.wrapped) => {
                    "has the same wrapped bytes as before".to_owned()
                }
                None => continue,
            };
            let text = format!("after the rewrap at log index {index}, key {id} {problem}");
            all.findings.add_by_cause(
                NEW.id,
                Anomaly::KeyNotRewrapped,
                id,
                after.location.clone().key_id(id),
                text,
            );
        }
    }
    basis("Every key was rewrapped", &rewraps)
}

/// Checks that a rewrap neither lost nor changed a key. The baseline is the newest sidecar that any node had before the
/// rewrap, because a node's own earlier sidecar may already have been missing a key.
fn same_keys(all: &mut AuditState<'_>) -> Option<Basis> {
    let known = all.known;
    let rewraps = rewraps(known)?;
    for Rewrap { index, after, .. } in &rewraps {
        let applied = |state: &&SidecarState| state.sidecar.raft_applied_index;
        let before = states(known)
            .filter(|state| applied(state) < *index)
            .max_by_key(applied);
        for (&id, old) in before.iter().flat_map(|state| &state.sidecar.keys) {
            let (anomaly, problem) = match after.sidecar.keys.get(&id) {
                None if known.is_retired(id) => continue,
                None => (Anomaly::RewrapLostKey, "is missing"),
                Some(new) if new.purpose != old.purpose => {
                    (Anomaly::RewrapChangedKey, "has a different purpose")
                }
                Some(new) if known.is_same_key(&old.wrapped, &new.wrapped) == Some(false) => {
                    (Anomaly::RewrapChangedKey, "unwraps to different bytes")
                }
                Some(_) => continue,
            };
            let text = format!(
                "key {id} existed before the rewrap at log index {index}, but {problem} after it"
            );
            all.findings.add_by_cause(
                SAME.id,
                anomaly,
                id,
                after.location.clone().key_id(id),
                text,
            );
        }
    }
    basis("No key was lost or changed", &rewraps)
}

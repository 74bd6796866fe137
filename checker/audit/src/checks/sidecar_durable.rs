//! Checks ENC-SIDECAR-DURABLE: a key change reaches a sidecar before it is acknowledged and survives a power loss,
//! and sidecars are always intact.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant};
use crate::evidence::{CallKind, KeyCall, RunEvidence};
use crate::inspect::{Known, Need, SYNCED_AFTER_NS, SidecarState};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncSidecarDurable;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Sidecars],
    new_checker: |_, _| Box::new(verdict),
};

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    let (known, findings) = (all.known, &mut all.findings);
    for (location, text) in known
        .malformed_sidecars
        .iter()
        .chain(&known.states.malformed_sidecars)
    {
        findings.add(ID, Anomaly::SidecarIncomplete, location.clone(), &**text);
    }
    let power_losses = over_power_losses(known, findings);
    let acknowledged = acknowledged(known, known.evidence()?, findings);
    (acknowledged + power_losses > 0).then(|| {
        let lost = match power_losses {
            0 => "no power loss was tested".to_owned(),
            losses => format!("sidecars survived {}", counted(losses, "power loss")),
        };
        let summary = format!(
            "Key changes reached a sidecar before they were acknowledged: checked {}; {lost}",
            counted(acknowledged, "change")
        );
        Basis::new(acknowledged + power_losses, Ok(summary))
    })
}

/// Compares the sidecars before and after each power loss, and returns the number of power losses. A sidecar may lose
/// only the changes that the store was still writing.
fn over_power_losses(known: &Known<'_>, findings: &mut Violations) -> u64 {
    let mut losses = 0;
    for states in known.states.by_node.values() {
        for (before, after) in states.iter().zip(states.iter().skip(1)) {
            let Some(age_ns) = after.power_lost_after_ns else {
                continue;
            };
            losses += 1;
            if age_ns >= SYNCED_AFTER_NS && !after.contradictions.is_empty() {
                let text = format!(
                    "a power loss reverted sidecar contents that were written {} s earlier, so they were never \
                     made durable (previous state: {})",
                    age_ns / 1_000_000_000,
                    before.path.display()
                );
                findings.add(ID, Anomaly::LostWithThePower, after.location.clone(), text);
            }
        }
    }
    losses
}

/// Checks that each accepted key change reached a sidecar before the response. Returns the number of changes that could
/// be checked.
fn acknowledged(known: &Known<'_>, evidence: &RunEvidence, findings: &mut Violations) -> u64 {
    let applied = |state: &SidecarState| state.sidecar.raft_applied_index;
    let mut compared = 0;
    let calls = evidence.calls.iter();
    for call in
        calls.filter(|call| call.accepted && call.time_ns > 0 && call.kind != CallKind::Rewrite)
    {
        let KeyCall {
            index: Some(index),
            must_change,
            time_ns,
            ..
        } = *call
        else {
            continue;
        };
        // For each node, collect its sidecar states and find the first one that contains the change.
        let reached = known.states.by_node.values().filter_map(|states| {
            let first = states.iter().position(|state| applied(state) >= index)?;
            let before = first.checked_sub(1).map(|before| applied(&states[before]));
            // Some releases do not write the applied index to the sidecar, so the previous state may already have
            // contained the change.
            (before != Some(0)).then(|| (states, &states[first]))
        });
        let reached = Vec::from_iter(reached);
        let mut states = reached.iter().flat_map(|(states, _)| *states);
        let is_known = must_change || states.any(|state| applied(state) == index);
        let Some((first, _)) = reached.first().filter(|_| is_known) else {
            continue;
        };
        compared += 1;
        // Some releases always write an applied index of 0, so such a sidecar may contain the change.
        let may_have = |state: &&SidecarState| applied(state) >= index || applied(state) == 0;
        let tampered = known.states.tampered.iter().filter(may_have);
        let having = reached.iter().map(|(_, state)| *state).chain(tampered);
        let late_ns = having
            .map(|state| state.not_yet_ns.saturating_sub(time_ns))
            .min();
        if let Some(late_ns @ 1..) = late_ns {
            let text = format!(
                "the key change at log index {index} was acknowledged, but {} ms later it was still in no node's \
                 sidecar, so a power loss would have lost it",
                late_ns / 1_000_000
            );
            findings.add(
                ID,
                Anomaly::AcknowledgedBeforeWritten,
                first[0].location.clone(),
                text,
            );
        }
    }
    compared
}

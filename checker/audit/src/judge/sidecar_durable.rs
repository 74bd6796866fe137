//! ENC-SIDECAR-DURABLE: a change of keys is in a sidecar before it is acknowledged, survives a loss of power, and a
//! sidecar is always whole.

use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered};
use crate::evidence::{KeyCall, RunEvidence};
use crate::finding::Findings;
use crate::look::{Known, Need, SYNCED_AFTER_NS, SidecarState};

const ID: Invariant = Invariant::EncSidecarDurable;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Sidecars],
    judge: |_, _| Box::new(verdict),
};

fn verdict(all: &mut Gathered<'_>) -> Basis {
    let (known, findings) = (all.known, &mut all.findings);
    for (location, text) in known.not_whole.iter().chain(&known.states.not_whole) {
        findings.add(ID, Anomaly::SidecarNotWhole, location.clone(), &**text);
    }
    let power_losses = over_power_losses(known, findings);
    let acknowledged = acknowledged(known, known.evidence()?, findings);
    (acknowledged + power_losses > 0).then(|| {
        let lost = match power_losses {
            0 => "what only a loss of power shows was not looked at".to_owned(),
            losses => format!("sidecars outlasted {losses} losses of power"),
        };
        Ok(format!(
            "{acknowledged} acknowledged changes were in a sidecar before their answer; {lost}"
        ))
    })
}

/// Compares the sidecars before and after each loss of power, and gives the number of losses. A sidecar may go back as
/// far as the store was still writing it.
fn over_power_losses(known: &Known<'_>, findings: &mut Findings) -> u64 {
    let mut losses = 0;
    for states in known.states.by_node.values() {
        for (before, after) in states.iter().zip(states.iter().skip(1)) {
            let Some(age_ns) = after.power_lost_after_ns else {
                continue;
            };
            losses += 1;
            if age_ns >= SYNCED_AFTER_NS && !after.contradictions.is_empty() {
                let text = format!(
                    "what was in the sidecar for {} s is gone since the power loss, so it was never made durable \
                     (before: {})",
                    age_ns / 1_000_000_000,
                    before.path.display()
                );
                findings.add(ID, Anomaly::LostWithThePower, after.location.clone(), text);
            }
        }
    }
    losses
}

/// Compares each accepted change of keys with the sidecars, and gives the number of those of which it is known when
/// they were in one.
fn acknowledged(known: &Known<'_>, evidence: &RunEvidence, findings: &mut Findings) -> u64 {
    let applied = |state: &SidecarState| state.sidecar.raft_applied_index;
    let mut compared = 0;
    let calls = evidence.calls.iter();
    for call in calls.filter(|call| call.accepted && call.time_ns > 0) {
        let KeyCall {
            index: Some(index),
            must_change,
            time_ns,
            ..
        } = *call
        else {
            continue;
        };
        // Of each node, all states, and the first that has the change.
        let reached = known.states.by_node.values().filter_map(|states| {
            let first = states.iter().position(|state| applied(state) >= index)?;
            let before = first.checked_sub(1).map(|before| applied(&states[before]));
            // Some releases do not write the applied index into the sidecar. Such a state may have
            // had the change already.
            (before != Some(0)).then(|| (states, &states[first]))
        });
        let reached = Vec::from_iter(reached);
        let mut states = reached.iter().flat_map(|(states, _)| *states);
        let is_known = must_change || states.any(|state| applied(state) == index);
        let Some((first, _)) = reached.first().filter(|_| is_known) else {
            continue;
        };
        compared += 1;
        // A sidecar with applied index 0, as some releases write it, may hold the change.
        let may_have = |state: &&SidecarState| applied(state) >= index || applied(state) == 0;
        let tampered = known.states.tampered.iter().filter(may_have);
        let having = reached.iter().map(|(_, state)| *state).chain(tampered);
        let late_ns = having
            .map(|state| state.not_yet_ns.saturating_sub(time_ns))
            .min();
        if let Some(late_ns @ 1..) = late_ns {
            let text = format!(
                "a change of keys was acknowledged at log index {index}, and {} ms later no \
                 node's sidecar had it: a loss of power would have lost it",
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

//! Checks ENC-ORDER: keys are created before any cutover, and a second bootstrap never replaces them.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant};
use crate::evidence::{CallKind, KeyCall};
use crate::inspect::Need;

const ID: Invariant = Invariant::EncOrder;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks],
    new_checker: |_, _| Box::new(verdict),
};

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    let (evidence, states) = (all.known.evidence()?, &all.known.states);
    states.report(ID, &[Anomaly::KeysReplaced], &mut all.findings);
    let calls = evidence.calls.iter();
    let bootstraps = calls.filter(|call| call.kind == CallKind::Bootstrap && call.accepted);
    let first = bootstraps.filter_map(|call| call.index).min();
    for state in states.by_node.values().flatten() {
        let cutovers = [
            ("storage", state.sidecar.storage_envelope_cutover_index),
            ("raft", state.sidecar.raft_envelope_cutover_index),
        ];
        for (what, index) in cutovers {
            if let Some(first) = first.filter(|first| index != 0 && index <= *first) {
                let text = format!(
                    "{what} encryption was enabled at index {index}, but the keys were not created until index {first}"
                );
                let location = state.location.clone();
                all.findings
                    .add(ID, Anomaly::CutoverBeforeKeys, location, text);
            }
        }
    }
    (states.keys_max() > 0 || all.may_have_missed_sidecars()).then(|| {
        let states = states.count();
        Basis::optional(ordered_requests(&evidence.calls), "Encryption was never enabled, and bootstrap was not repeated", format!(
            "Keys were created before encryption was enabled and were never replaced: checked {}",
            counted(states, "sidecar state")
        ))
    })
}

/// Counts the requests that may have enabled encryption, and the bootstrap requests after the first accepted one.
fn ordered_requests(calls: &[KeyCall]) -> u64 {
    let cutovers = calls.iter().filter(|call| {
        matches!(call.kind, CallKind::EnableStorage | CallKind::EnableRaft) && call.entries_max > 0
    });
    let bootstraps = calls.iter().filter(|call| call.kind == CallKind::Bootstrap);
    let repeated = bootstraps.skip_while(|call| !call.accepted).skip(1);
    cutovers.chain(repeated).count() as u64
}

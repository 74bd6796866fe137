//! Checks ENC-ONEWAY: once enabled, an encryption phase is never disabled.

use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant};
use crate::inspect::Need;

const ID: Invariant = Invariant::EncOneWay;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks],
    new_checker: |_, _| Box::new(verdict),
};

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    all.known.evidence()?;
    let states = &all.known.states;
    states.report(
        ID,
        &[Anomaly::Phase1Off, Anomaly::CutoverOff],
        &mut all.findings,
    );
    let is_encrypting = |sidecar: &Sidecar| {
        sidecar.storage_envelope_active || sidecar.raft_envelope_cutover_index > 0
    };
    let changes = states.replaced().filter(|before| is_encrypting(before));
    (states.all().any(|(_, sidecar)| is_encrypting(sidecar)) || all.may_have_missed_sidecars())
        .then(|| {
            let states = states.count();
            Basis::optional(
                changes.count() as u64,
                "No sidecar changed after encryption was enabled",
                format!(
                    "No encryption phase was disabled: checked {}",
                    counted(states, "sidecar state")
                ),
            )
        })
}

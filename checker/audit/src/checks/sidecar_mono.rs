//! Checks ENC-SIDECAR-MONO: the indexes and epochs in a sidecar never decrease, and its keys never disappear.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant};
use crate::inspect::Need;

const ID: Invariant = Invariant::EncSidecarMono;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Sidecars],
    new_checker: |_, _| Box::new(verdict),
};

const BACKWARDS: &[Anomaly] = &[
    Anomaly::AppliedIndexRegressed,
    Anomaly::Phase1Off,
    Anomaly::CutoverRegressed,
    Anomaly::KeyMissing,
    Anomaly::EpochRegressed,
];

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    all.known.evidence()?;
    let states = &all.known.states;
    for location in &states.disappeared {
        let text = "the sidecar disappeared";
        all.findings
            .add(ID, Anomaly::SidecarMissing, location.clone(), text);
    }
    states.report(ID, BACKWARDS, &mut all.findings);
    let total = states.count();
    (total > 1 || all.may_have_missed_sidecars()).then(|| {
        Basis::optional(
            states.replaced().count() as u64,
            "No sidecar changed during the run",
            format!(
                "No sidecar regressed: checked {}",
                counted(total, "sidecar state")
            ),
        )
    })
}

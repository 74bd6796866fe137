//! ENC-SIDECAR-MONO: indexes and epochs in a sidecar only grow, and its keys stay.

use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered};
use crate::look::Need;

const ID: Invariant = Invariant::EncSidecarMono;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Sidecars],
    judge: |_, _| Box::new(verdict),
};

const BACKWARDS: &[Anomaly] = &[
    Anomaly::AppliedIndexGoesBack,
    Anomaly::Phase1Off,
    Anomaly::CutoverGoesBack,
    Anomaly::KeyGone,
    Anomaly::EpochGoesBack,
];

fn verdict(all: &mut Gathered<'_>) -> Basis {
    all.known.evidence()?;
    let states = &all.known.states;
    for location in &states.disappeared {
        let text = "the sidecar that was here is gone";
        all.findings
            .add(ID, Anomaly::SidecarGone, location.clone(), text);
    }
    states.report(ID, BACKWARDS, &mut all.findings);
    let count = states.count();
    (count > 1 || all.may_have_missed_sidecars())
        .then(|| Ok(format!("in {count} states of sidecars nothing went back")))
}

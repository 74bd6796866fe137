//! Trials that restart encrypted nodes after their log was compacted and after their key was rotated.

use keyquake_nemesis::{PlannedFault, RESTART, Target};
use keyquake_operator::Call;

use crate::generate::episodes::BRIEF;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::TrialScript;

pub static KEY_RESTARTS: TrialKind = TrialKind {
    name: "key-restarts",
    share: |store| if store.has_encryption { 1 } else { 0 },
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::AtMostThree,
        is_encrypted: true,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    faults: &[|kind| kind.is_crash, |kind| kind == &RESTART],
    other_faults: OtherFaults::None,
    script: Some(script),
    ..TrialKind::BASE
};

/// The range of times between a rotation and the next restart, in milliseconds. Depending on it, the log may or may not
/// still contain the rotation.
const AFTER_ROTATION: (u64, u64) = (2_000, 7_000);

fn script(mut script: TrialScript<'_, '_>) {
    let kinds = script.faults(|kind| kind.stops_nodes() && kind.terminates_nodes);
    let nodes = (0..script.draft.plan.cluster.nodes).cycle();
    script.at += AFTER_ROTATION.0;
    for (node, kind) in nodes.zip(kinds.into_iter().cycle()) {
        // The first restart may precede all rotations, in case the store fails only after one.
        if node == 1 || script.rng.once_in(2) {
            let rotations =
                [Call::RotateStorage, Call::RotateRaft].map(|call| script.key_change(call));
            let takes = script.rng.between(AFTER_ROTATION);
            script.add(takes, rotations.into_iter().flatten());
        }
        let hold = script.rng.between(BRIEF);
        let restart =
            PlannedFault::generated(&mut script.rng, 0, hold, kind, Target::Nodes(vec![node]));
        if !script.add(hold + script.failover(), [restart]) {
            return;
        }
    }
}

//! Trials that take the key of a store file through its life.

use std::collections::BTreeSet;

use keyquake_nemesis::KILL;
use keyquake_operator::{Call, KeyStep};

use crate::Encryption;
use crate::generate::aim::Aim;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::TrialScript;

pub static KEY_LIFE: TrialKind = TrialKind {
    name: "key-life",
    share: |store| if store.key_steps().is_empty() { 0 } else { 3 },
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::AtMostThree,
        is_encrypted: true,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    faults: &[|kind| kind == &KILL],
    other_faults: OtherFaults::None,
    script: Some(script),
    ..TrialKind::BASE
};

/// The limit on the steps of one trial. A bug in one of them keeps the later ones from being tested.
const STEPS_MAX: usize = 3;

fn script(mut script: TrialScript<'_, '_>) {
    let draft = &*script.draft;
    if draft.steps.is_none() || draft.plan.cluster.encryption == Encryption::Off {
        return;
    }
    let aims = draft
        .request
        .options
        .aims
        .iter()
        .filter_map(|aim| match aim {
            Aim::KeyStep(step) => {
                Some(*step).filter(|step| !step.is_crash() || script.has_file_triggers())
            }
            _ => None,
        });
    let bound = draft.store.recovery_bound;
    let takes = |step: KeyStep| step.usual_time(bound).as_millis() as u64;
    let (mut steps, mut left) = (BTreeSet::new(), script.left());
    for step in aims {
        let needed = takes(step) * (1 + u64::from(step.follows_rotation()));
        if steps.len() < STEPS_MAX && needed <= left {
            steps.insert(step);
            left -= needed;
        }
    }
    if steps.contains(&KeyStep::Enable) {
        script.draft.plan.cluster.encryption = Encryption::Off;
    }
    let mut rotation = script.key_change(Call::RotateStorage);
    for step in steps {
        if let Some(rotation) = rotation.take_if(|_| step.follows_rotation()) {
            script.add(takes(step), [rotation]);
        }
        let node = script.rng.below(script.draft.plan.cluster.nodes.into()) as u16;
        script.add(takes(step), [step.entry(node)]);
    }
}

//! Trials that crash a node in the middle of each cutover, and then continue the rollout.

use std::time::Duration;

use keyquake_nemesis::{KILL, POWER_LOSS};
use keyquake_operator::Call;

use crate::Encryption;
use crate::generate::aim::{Aim, Crash};
use crate::generate::kind::{ClusterSize, Preferences, Snapshots, TrialKind};
use crate::generate::rollout::RolloutSteps;
use crate::generate::script::TrialScript;

pub static CUTOVER_CRASHES: TrialKind = TrialKind {
    name: "cutover-crashes",
    share: |store| if store.has_rollout { 1 } else { 0 },
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        levels: &[Encryption::Keys],
        snapshots: Snapshots::OftenFrequent,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    faults: &[|kind| kind == &KILL, |kind| kind == &POWER_LOSS],
    script: Some(script),
    ..TrialKind::BASE
};

fn script(mut script: TrialScript<'_, '_>) {
    let aims = &script.draft.request.options.aims;
    let mut done = script.draft.plan.cluster.encryption.changes().to_vec();
    for &call in &Encryption::Raft.changes()[done.len()..] {
        let mut crashes = aims.iter().filter_map(Aim::crash);
        if !crashes.any(|crash| crash.call == call && script.crash(crash)) {
            break;
        }
        done.push(call);
    }
    // The first rotation meets a mix of plaintext and ciphertext.
    let rotation = Crash {
        call: Call::RotateStorage,
        fault: &KILL,
        is_leader: script.rng.once_in(2),
    };
    if script.crash(rotation) {
        done.push(rotation.call);
    }
    // A release without a stage name has no further steps.
    let Ok(mut steps) = RolloutSteps::prepare(script.draft, false) else {
        return;
    };
    if let RolloutSteps::Walk(initial) = &mut steps {
        initial.calls = done;
    }
    let plan = &script.draft.plan;
    let rest = plan.time.saturating_sub(Duration::from_millis(script.at));
    let entries = steps.generate(script.draft, plan.seed, rest);
    script.add(0, entries);
}

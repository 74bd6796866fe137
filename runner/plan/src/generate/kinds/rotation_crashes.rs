//! Trials that crash one node after another in the middle of a key rotation.

use keyquake_nemesis::{KILL, POWER_LOSS};

use crate::Encryption;
use crate::generate::aim::Aim;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::script::TrialScript;

pub static ROTATION_CRASHES: TrialKind = TrialKind {
    name: "rotation-crashes",
    share: |store| if store.rotates_keys() { 6 } else { 0 },
    is_in_gates: false,
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        levels: &[Encryption::Raft],
        is_encrypted: true,
        ..Preferences::NONE
    },
    has_steps: |_| true,
    faults: &[|kind| kind == &KILL, |kind| kind == &POWER_LOSS],
    other_faults: OtherFaults::None,
    script: Some(script),
    ..TrialKind::BASE
};

fn script(mut script: TrialScript<'_, '_>) {
    let aims = &script.draft.request.options.aims;
    let mut crashes = Vec::from_iter(aims.iter().filter_map(Aim::crash));
    if script.draft.store.rotates_online() {
        // Such a rotation may take several log entries, so a crash of the leader can leave the whole cluster unavailable.
        crashes.sort_by_key(|crash| crash.is_leader);
    }
    while !crashes.is_empty() {
        crashes.retain(|crash| script.crash(*crash));
    }
}

//! Adds one key rotation to the generated plan of an encrypted store that is defined by a store file.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::ROTATE_KEY;

use crate::{Encryption, Plan};

/// The time reserved for the key rotation. It is enough for three nodes to restart in turn and for clients to resume.
const TAKES: Duration = Duration::from_secs(6);

pub fn can_rotate_key(plan: &Plan) -> bool {
    let has_keys = keyquake_systems::facts(plan.cluster.system)
        .key_rotation()
        .is_some();
    has_keys && plan.cluster.encryption != Encryption::Off && plan.time > TAKES
}

/// Appends the key rotation, replacing the faults that would overlap it. It comes last because a node that fails to
/// start with its next key stays down, and another fault could then cost the cluster its majority.
pub fn append_rotation(plan: &mut Plan) {
    let latest = plan.time - TAKES;
    plan.faults.retain(|fault| fault.at + fault.hold <= latest);
    let at = latest.as_millis() as u64;
    let turn = PlannedFault::held(at, 0, &ROTATE_KEY, Target::All);
    plan.faults.push(turn);
}

//! A store that a file describes and that encrypts its disks turns its key once in a drawn plan.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Target};
use keyquake_operator::ROTATE_KEY;

use crate::{Encryption, Plan};

/// Time for three nodes to start one after another, and for clients to go on.
const TAKES: Duration = Duration::from_secs(6);

pub fn can_be_turned(plan: &Plan) -> bool {
    let maintenance = keyquake_systems::system(plan.cluster.system).maintenance(&[]);
    let has_keys = maintenance.is_some_and(|maintenance| maintenance.has_keys());
    has_keys && plan.cluster.encryption != Encryption::Off && plan.time > TAKES
}

/// The change of keys comes last: a node that does not start with its next key stays down, and another fault could leave
/// the cluster without a majority then. It takes the place of the faults that would last until later.
pub fn turn_at_the_end(plan: &mut Plan) {
    let latest = plan.time - TAKES;
    plan.faults.retain(|fault| fault.at + fault.hold <= latest);
    let at = latest.as_millis() as u64;
    let turn = PlannedFault::held(at, 0, &ROTATE_KEY, Target::All);
    plan.faults.push(turn);
}

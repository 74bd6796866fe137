//! Why the call of a careless client is refused: no replica could apply it, or it has another epoch than the one that its
//! node is registered with.

use keyquake_invariants::Invariant;

use super::CallStep;
use super::refusal::{CallRefusal, add};
use crate::call::Call;
use crate::careless::{EpochChoice, Mistake, RelativeEpoch};
use crate::nodes::Nodes;
use crate::release::Release;
use crate::world::{Change, World};

const TOO_WIDE: &[&str] = &["invalid-argument", "ErrLocalEpochOutOfRange"];
const BEHIND: &[&str] = &["epoch-behind-registry"];
const NOT_ITS_OWN: &[&str] = &[
    "epoch-not-registered",
    "epoch-behind-registry",
    "writer-not-registered",
];

pub(super) fn mistake(found: &mut Vec<CallRefusal>, mistake: Mistake) {
    let (names, text): (&[&str], _) = match mistake {
        Mistake::UsedKeyId => (&["key-id-used"], "the new key has the id of another one"),
        Mistake::ForeignKek => (&["kek-mismatch"], "the new key does not open under the KEK"),
        Mistake::LaterEpoch => (
            &["writer-batch"],
            "no member has a later epoch than 0 before there are keys",
        ),
    };
    add(found, Invariant::RolGate, names, true, text);
}

/// Reasons in the epoch of the request, if that is not the registered one.
pub(super) fn epoch(
    found: &mut Vec<CallRefusal>,
    nodes: &Nodes,
    world: &World,
    step: &CallStep,
    epoch: EpochChoice,
) {
    if epoch.is_too_wide() {
        let text = "the epoch has more than 16 bits";
        return add(found, Invariant::RolRefuse, TOO_WIDE, true, text);
    }
    if !world.bootstrapped() {
        return;
    }
    let known = !nodes.is_harmed(step.at) && !nodes.started;
    let row = world.registered(step.at);
    // How often the node was started is only known for the storage key.
    let of_storage = !matches!(step.call, Call::RotateRaft | Call::EnableRaftEnvelope);
    let is_active = match step.call {
        Call::EnableStorageEnvelope => world.storage_phase(),
        Call::EnableRaftEnvelope => world.raft_phase(),
        _ => false,
    };
    match (step.call, epoch) {
        (Call::RegisterWriter, EpochChoice::Number(epoch)) => {
            // A rotation may begin epochs anew, so the number is only known before the first.
            let rotated = world.has(Change::RotateStorage);
            let lower = epoch < row.certain && !nodes.is_harmed(step.at) && !rotated;
            let text = "the epoch may be behind the registry's";
            add(found, Invariant::RolIdempotent, BEHIND, lower, text);
        }
        (_, EpochChoice::Relative(RelativeEpoch::Lower)) => {
            let lower = known && of_storage && row.under_active > 0 && !is_active;
            let text = "the epoch is behind the registry's, unless that is 0";
            add(found, Invariant::RolGate, BEHIND, lower, text);
        }
        // The store accepts a higher epoch. The node can't start again until its own has passed it.
        (Call::RegisterWriter, _) => {}
        (_, epoch) => {
            let higher = matches!(epoch, EpochChoice::Relative(_));
            let registers = nodes.setup(step.at).release >= Release::R6D;
            let certain = higher && registers && known && !is_active;
            let text = "the epoch is not the one that the proposer is registered with";
            add(found, Invariant::RolGate, NOT_ITS_OWN, certain, text);
        }
    }
}

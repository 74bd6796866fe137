//! Reasons to reject a deliberately invalid request: either no replica could apply it, or its epoch differs from the
//! node's registered epoch.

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
const WRONG_EPOCH: &[&str] = &[
    "epoch-not-registered",
    "epoch-behind-registry",
    "writer-not-registered",
];

pub(super) fn mistake(found: &mut Vec<CallRefusal>, mistake: Mistake) {
    let (names, text): (&[&str], _) = match mistake {
        Mistake::UsedKeyId => (
            &["key-id-used"],
            "the new key reuses the ID of an existing key",
        ),
        Mistake::ForeignKek => (
            &["kek-mismatch"],
            "the new key can't be decrypted with the KEK",
        ),
        Mistake::LaterEpoch => (
            &["writer-batch"],
            "the request registers an epoch above 0, but every member is at epoch 0 before the bootstrap",
        ),
        Mistake::ActiveKey => (&["key-active"], "the active key must not be retired"),
        Mistake::UnknownKey => (&["key-unknown"], "the key to retire does not exist"),
    };
    let invariant = if mistake.fits(Call::RetireDek) {
        Invariant::RetRefuse
    } else {
        Invariant::RolGate
    };
    add(found, invariant, names, true, text);
}

/// Adds the rejections that apply when a request specifies an epoch instead of using the registered one.
pub(super) fn epoch(
    found: &mut Vec<CallRefusal>,
    nodes: &Nodes,
    world: &World,
    step: &CallStep,
    epoch: EpochChoice,
) {
    if epoch.is_too_wide() {
        let text = "the requested epoch does not fit in 16 bits";
        return add(found, Invariant::RolRefuse, TOO_WIDE, true, text);
    }
    if !world.bootstrapped() {
        return;
    }
    let known = !nodes.is_tainted(step.at) && !nodes.started;
    let row = world.registered(step.at);
    // The model tracks a node's epoch only for the storage key, not for the Raft key.
    let of_storage = !matches!(step.call, Call::RotateRaft | Call::EnableRaftEnvelope);
    let is_active = match step.call {
        Call::EnableStorageEnvelope => world.storage_phase(),
        Call::EnableRaftEnvelope => world.raft_phase(),
        _ => false,
    };
    match (step.call, epoch) {
        (Call::RegisterWriter, EpochChoice::Number(epoch)) => {
            // A rotation may reset the epochs, so the registered epoch is only known until the first rotation.
            let rotated = world.has(Change::RotateStorage);
            let lower = epoch < row.certain && !nodes.is_tainted(step.at) && !rotated;
            let text = "the requested epoch may be lower than the registered epoch";
            add(found, Invariant::RolIdempotent, BEHIND, lower, text);
        }
        (_, EpochChoice::Relative(RelativeEpoch::Lower)) => {
            let lower = known && of_storage && row.under_active > 0 && !is_active;
            let text = "the requested epoch is lower than the registered epoch, unless both are 0";
            add(found, Invariant::RolGate, BEHIND, lower, text);
        }
        // The store accepts a higher epoch. The node then can't restart until its local epoch exceeds the registered
        // one.
        (Call::RegisterWriter, _) => {}
        (_, epoch) => {
            let higher = matches!(epoch, EpochChoice::Relative(_));
            let registers = nodes.setup(step.at).release >= Release::R6D;
            let certain = higher && registers && known && !is_active;
            let text = "the requested epoch differs from the proposer's registered epoch";
            add(found, Invariant::RolGate, WRONG_EPOCH, certain, text);
        }
    }
}

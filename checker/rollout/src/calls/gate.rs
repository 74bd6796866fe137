//! Reasons to reject a call before anything is proposed: the proposer's setup, the existing keys and phases, and
//! members that are not encryption-capable.

use elle_rs::history::words;
use keyquake_invariants::Invariant;

use super::refusal::{CallRefusal, add};
use super::{CallStep, careless};
use crate::call::Call;
use crate::nodes::{Nodes, capable, full};
use crate::release::Release;
use crate::setup::{KekFile, SidecarPath};
use crate::world::World;

const NOT_LEADER: &[&str] = &["not-leader"];
const PROPOSER: &[&str] = &["proposer-not-configured"];
const NO_KEYS: &[&str] = &[
    "not-bootstrapped",
    "sidecar-missing",
    "ErrEncryptionNotBootstrapped",
];
const NO_KEY: &[&str] = &["key-unknown", "not-bootstrapped", "sidecar-missing"];
const TOO_OLD: &[&str] = &[
    "proposer-not-configured",
    "call-unknown",
    "cutover-not-wired",
    "member-not-capable",
];
const NOT_CAPABLE: &[&str] = &["member-not-capable"];
/// A member without a sidecar path reports no node ID, so a store may conclude that another node has responded.
const UNIDENTIFIED: &[&str] = &["member-not-capable", "member-unreachable"];
const UNREACHABLE: &[&str] = &["member-unreachable", "capability-not-checked"];
const REGISTERING: &[&str] = &[
    "epoch-behind-registry",
    "epoch-not-registered",
    "writer-not-registered",
    "member-not-registered",
];
const NOT_RETIRABLE: &[&str] = &["key-in-use", "key-active", "several-groups"];
const NOT_REWRITTEN: &[&str] = &["rewrite-running", "several-groups"];
const UNSURE: &[&str] = &["cutover-unsafe"];
const ROTATING: &[&str] = &[
    "rotation-pending",
    "raced-rotation",
    "another-change-pending",
];

/// Returns the release that every member needs, or `None` if the leader accepts the call without polling the members.
fn stage(call: Call) -> Option<Release> {
    Some(call.needs()).filter(|release| *release > Release::FIRST_WITH_KEYS)
}

/// Returns every reason for which the call must or may be rejected.
pub(crate) fn refusals(nodes: &Nodes, world: &World, step: &CallStep) -> Vec<CallRefusal> {
    let mut found = Vec::new();
    proposer(&mut found, nodes, world, step);
    keys(&mut found, world, step);
    if let Some(stage) = stage(step.call) {
        members(&mut found, nodes, world, step, stage);
    }
    if let Some(mistake) = step.mistake {
        careless::mistake(&mut found, mistake);
    }
    if let Some(epoch) = step.epoch {
        careless::epoch(&mut found, nodes, world, step, epoch);
    }
    for (holds, names, text) in [
        (
            nodes.started,
            REGISTERING,
            "a node has just started and may not be in the writer registry yet",
        ),
        (
            nodes.rotator_up(),
            ROTATING,
            "a leader may be rotating the key because of rotate-on-startup",
        ),
        (
            nodes.has_indeterminate(Call::EnableRaftEnvelope),
            UNSURE,
            "an earlier request to enable Raft log encryption was indeterminate, and a node may reject proposals \
             until it knows whether that request was committed",
        ),
    ] {
        if holds {
            add(&mut found, Invariant::RolGate, names, false, text);
        }
    }
    found
}

fn proposer(found: &mut Vec<CallRefusal>, nodes: &Nodes, world: &World, step: &CallStep) {
    let setup = nodes.setup(step.at);
    let mut members = world.members.keys();
    let inert = members.all(|node| nodes.setup(*node).release <= Release::R6A);
    let gate = if inert {
        Invariant::RolInert
    } else {
        Invariant::RolGate
    };
    if setup.release < Release::R6B {
        let names = if stage(step.call).is_some() {
            TOO_OLD
        } else {
            PROPOSER
        };
        let text = format!(
            "release {} can't propose encryption changes, regardless of its flags",
            setup.release
        );
        add(found, gate, names, true, text);
    } else if !full(&setup) {
        let text = "the proposer is missing the encryption flag, the KEK or the sidecar path";
        let certain = matches!(setup.kek, KekFile::Own | KekFile::Absent)
            || !setup.enabled
            || setup.sidecar != SidecarPath::On;
        // If the sidecar's directory merely can't be synced, all the required flags are still set, so the store may
        // accept the call.
        let certain = certain && setup.sidecar != SidecarPath::Undurable;
        add(found, gate, PROPOSER, certain, text);
        let holds_foreign = setup.kek == KekFile::Foreign;
        if holds_foreign
            && matches!(
                step.call,
                Call::Bootstrap | Call::RotateRaft | Call::RotateStorage
            )
        {
            let text = "the wrapped key can't be decrypted with the proposer's KEK";
            add(found, Invariant::RolGate, &["kek-mismatch"], true, text);
        }
    }
    if let Some(stage) = stage(step.call)
        && setup.release >= Release::R6B
        && setup.release < stage
    {
        let text = format!(
            "{} requires release {stage}, but the proposer runs {}",
            step.call, setup.release
        );
        add(found, Invariant::RolCapable, TOO_OLD, true, text);
    }
    if !step.leads {
        let text = "the node is not the leader";
        add(found, Invariant::RolGate, NOT_LEADER, true, text);
    }
}

fn keys(found: &mut Vec<CallRefusal>, world: &World, step: &CallStep) {
    let bootstrapped = world.bootstrapped();
    match step.call {
        Call::Bootstrap if bootstrapped => {
            let text = "keys already exist, and a bootstrap never replaces them";
            add(
                found,
                Invariant::RolIdempotent,
                &["already-bootstrapped"],
                false,
                text,
            );
        }
        Call::Bootstrap => {
            let collides = world
                .colliding
                .iter()
                .any(|node| world.members.contains_key(node));
            if collides {
                let text = "two members have the same 16-bit node ID";
                add(
                    found,
                    Invariant::RolRefuse,
                    &["node-id-collision"],
                    true,
                    text,
                );
            }
        }
        Call::RotateStorage
        | Call::RotateRaft
        | Call::EnableRaftEnvelope
        | Call::RewrapDeks
        | Call::Rewrite
        | Call::RetireDek
        | Call::RetireRaftDek
            if !bootstrapped =>
        {
            add(
                found,
                Invariant::RolRefuse,
                NO_KEYS,
                true,
                "no keys exist yet",
            );
        }
        // According to the specification, enabling phase 1 bootstraps the keys first. This request does not include any
        // keys, however, so the store may also reject it.
        Call::EnableStorageEnvelope if !bootstrapped => {
            add(
                found,
                Invariant::RolRefuse,
                NO_KEYS,
                false,
                "no keys exist yet",
            );
        }
        Call::RegisterWriter if !bootstrapped => {
            add(
                found,
                Invariant::RolRefuse,
                NO_KEY,
                true,
                "no keys exist yet",
            );
        }
        // A rejection is always allowed, because the model does not know whether any data still needs the key. If the
        // store does retire the key, the disk audit checks that no data is still encrypted with it.
        Call::RetireDek | Call::RetireRaftDek => add(
            found,
            Invariant::RetRefuse,
            NOT_RETIRABLE,
            false,
            "some data may still be encrypted with the key to retire",
        ),
        Call::Rewrite => add(
            found,
            Invariant::RolGate,
            NOT_REWRITTEN,
            false,
            "the rewrite job may not have finished",
        ),
        Call::RegisterWriter if step.epoch.is_none() => {
            let text = "the epoch is already registered";
            add(
                found,
                Invariant::RolIdempotent,
                &["epoch-behind-registry"],
                false,
                text,
            );
        }
        _ => {}
    }
}

fn members(
    found: &mut Vec<CallRefusal>,
    nodes: &Nodes,
    world: &World,
    step: &CallStep,
    stage: Release,
) {
    // If the requested encryption phase is already enabled, the store may accept the call without querying the members.
    let active = match stage {
        Release::R9 => false,
        Release::R6E => world.raft_phase(),
        _ => world.storage_phase(),
    };
    let invariant = if step.call.retires() {
        Invariant::RetRefuse
    } else {
        Invariant::RolCapable
    };
    for node in world.members.keys().copied() {
        if step.unreachable.contains(&node) || !nodes.is_up(node) {
            let text = format!("member {} is unreachable", words::node(node));
            // During a fault, a member may have gone down only after the store had queried it.
            let was_away = !step.disturbed || step.unreachable.contains(&node);
            add(found, invariant, UNREACHABLE, !active && was_away, text);
        } else if nodes.is_tainted(node) {
            add(
                found,
                Invariant::RolCapable,
                NOT_CAPABLE,
                false,
                "a member's state is unknown",
            );
        } else if !capable(&nodes.setup(node), stage) {
            let text = format!("member {} is not encryption-capable", words::node(node));
            let names = match nodes.setup(node).sidecar {
                SidecarPath::Off => UNIDENTIFIED,
                _ => NOT_CAPABLE,
            };
            add(found, invariant, names, !active, text);
        }
    }
}

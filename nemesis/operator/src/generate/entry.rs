//! Converts model steps into plan entries.

use std::time::Duration;

use keyquake_nemesis::{FaultKind, PlannedFault, Seconds, SeededRng, Target, Trigger, When};
use keyquake_rollout::{Call, FlagChange, MemberChange, Model, Release, Setup, Step, Switch};
use toml::Table;

use crate::request::{CallRequest, Member, Roll, Save, planned};
use crate::steps::{ADMIN, MEMBER, ROLL, SAVE, TRANSFER};

/// Returns a fault that hits the leader as soon as a call is sent. If the fault were delayed at all, the call could
/// complete first.
pub(super) fn fault_during(
    rng: &mut SeededRng,
    call: Call,
    hold: u64,
    kind: &'static FaultKind,
) -> PlannedFault {
    PlannedFault {
        when: Some(When {
            trigger: Trigger::During(call.as_str().to_owned()),
            within: None,
        }),
        ..PlannedFault::generated(rng, 0, hold, kind, Target::Leader)
    }
}

pub(super) fn call(
    at: u64,
    step: &Step,
    target: Target,
    deadline: Option<u64>,
) -> Option<PlannedFault> {
    let Step::Call {
        call,
        send,
        epoch,
        mistake,
        ..
    } = step
    else {
        return None;
    };
    let request = CallRequest {
        call: *call,
        send: *send,
        deadline: deadline.map(|ms| Seconds(Duration::from_millis(ms))),
        epoch: *epoch,
        mistake: *mistake,
    };
    Some(planned(at, &ADMIN, target, &request))
}

/// Returns a step that restarts the target nodes on a release, one at a time.
pub(super) fn roll_to(
    at: u64,
    target: Target,
    release: Release,
    encryption: Option<Switch>,
) -> PlannedFault {
    let roll = Roll {
        release: Some(release.to_string()),
        flags: FlagChange {
            encryption,
            ..FlagChange::default()
        },
        tampers: Vec::new(),
    };
    planned(at, &ROLL, target, &roll)
}

/// Converts a model step into a plan entry. Returns `None` for an admin call, and for a step that a plan cannot
/// express.
pub(super) fn step(at: u64, model: &Model, step: &Step) -> Option<PlannedFault> {
    let one = |node: &u16| Target::Nodes(vec![*node]);
    Some(match step {
        Step::Start {
            node,
            setup,
            tampers,
            ..
        } => {
            let before = model.setup(*node)?;
            let flags = change(&before, setup);
            let nothing = flags == FlagChange::default() && tampers.is_empty();
            let release =
                (setup.release != before.release || nothing).then(|| setup.release.to_string());
            let roll = Roll {
                release,
                flags,
                tampers: tampers.clone(),
            };
            planned(at, &ROLL, one(node), &roll)
        }
        Step::Save { node } => planned(at, &SAVE, one(node), &Table::new()),
        Step::Copy { node } => planned(at, &SAVE, one(node), &Save { live: true }),
        Step::Transfer { to } => planned(at, &TRANSFER, one(to), &Table::new()),
        Step::Member {
            change,
            node,
            setup,
            ..
        } => {
            let roll = if change.adds() {
                joining_roll(*change, setup)
            } else {
                Roll::default()
            };
            let change = *change;
            planned(at, &MEMBER, one(node), &Member { change, roll })
        }
        Step::Call { .. } | Step::Down { .. } => return None,
    })
}

/// Returns the [`Roll`] that explicitly sets the release and flags of a joining node.
fn joining_roll(change: MemberChange, setup: &Setup) -> Roll {
    let encryption = if setup.enabled {
        Switch::On
    } else {
        Switch::Off
    };
    // A replaced member may still have `rotate-on-startup` set from an earlier step, so turn it off. A spare never has
    // it set.
    let rotates = change == MemberChange::Replace && setup.release >= Release::R6F;
    Roll {
        release: Some(setup.release.to_string()),
        flags: FlagChange {
            encryption: Some(encryption),
            rotate_on_startup: rotates.then_some(Switch::Off),
            ..FlagChange::default()
        },
        tampers: Vec::new(),
    }
}

/// Returns the flag changes that turn one node configuration into another, using the `encryption` shorthand where
/// possible.
pub(super) fn change(before: &Setup, after: &Setup) -> FlagChange {
    let switch = |on| if on { Switch::On } else { Switch::Off };
    let parts = |setup: &Setup| (setup.enabled, setup.kek, setup.sidecar);
    let rotate_on_startup = (before.rotate_on_startup != after.rotate_on_startup)
        .then(|| switch(after.rotate_on_startup));
    let rest = FlagChange {
        rotate_on_startup,
        ..FlagChange::default()
    };
    if parts(before) == parts(after) {
        return rest;
    }
    let at_once = [
        (Setup::full(after.release), Switch::On),
        (Setup::bare(after.release), Switch::Off),
    ];
    if let Some((_, encryption)) = at_once.iter().find(|(all, _)| parts(all) == parts(after)) {
        return FlagChange {
            encryption: Some(*encryption),
            ..rest
        };
    }
    FlagChange {
        flag: (before.enabled != after.enabled).then(|| switch(after.enabled)),
        kek: (before.kek != after.kek).then_some(after.kek),
        sidecar: (before.sidecar != after.sidecar).then_some(after.sidecar),
        ..rest
    }
}

//! Trials in which a node misses a key rotation or a membership change, and then catches up from a snapshot.

use std::time::Duration;

use keyquake_nemesis::{KILL, PAUSE, PlannedFault, RESTART, Target};
use keyquake_operator::{Call, MEMBER, Member, MemberChange, Roll, TRANSFER, planned};
use toml::Table;

use crate::generate::aim::Aim;
use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::operator::spares;
use crate::generate::script::TrialScript;
use crate::generate::state::LoadChanges;
use crate::generate::variety::WorkloadSet;
use crate::generate::variety::is_register_or_append;

pub static MISSED_CHANGES: TrialKind = TrialKind {
    name: "missed-changes",
    share: |store| {
        if store.raft_log.shows_installs() {
            1
        } else {
            0
        }
    },
    is_in_gates: false,
    keeps_load: true,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    has_steps: |_| true,
    faults: &[
        |kind| kind == &KILL,
        |kind| kind == &PAUSE,
        |kind| kind == &RESTART,
    ],
    other_faults: OtherFaults::None,
    workloads: WorkloadSet::WithSmallValues,
    script: Some(script),
    ..TrialKind::BASE
};

/// The time for a spare to join and to count as healthy. All times are in milliseconds.
const JOIN: u64 = 7_000;
/// The longest absence.
const ABSENCE: u64 = 20_000;
/// The time for the node to catch up.
const CATCH_UP: u64 = 4_000;

fn script(mut script: TrialScript<'_, '_>) {
    let nodes = script.draft.plan.cluster.nodes;
    let has_transfers = script.draft.store.has_rollout && script.draft.allowed.has_steps;
    let mut kinds = script.faults(|kind| kind.isolates.is_some());
    // Unless the leader changes, TCP may still deliver the missed entries to a node that kept running.
    kinds.sort_by_key(|kind| !has_transfers && !kind.terminates_nodes);
    let (Some(&kind), &[absent, first, second, ..]) = (
        kinds.first(),
        &script.rng.shuffled(&Vec::from_iter(0..nodes))[..],
    ) else {
        return;
    };
    let transfer = |at, node| {
        has_transfers.then(|| planned(at, &TRANSFER, Target::Nodes(vec![node]), &Table::new()))
    };
    script.add(500, transfer(0, first));
    // One change per trial, so that a bug in one does not hide the other.
    let aims = &script.draft.request.options.aims;
    let change = aims.iter().find_map(|aim| match aim {
        Aim::MissedKey if script.draft.store.replicates_keys() => {
            script.key_change(Call::RotateStorage)
        }
        Aim::MissedMember => member_change(&mut script),
        _ => None,
    });
    let hold = script.left().saturating_sub(CATCH_UP).min(ABSENCE) / 100 * 100;
    let change_at = if has_transfers {
        2_000
    } else {
        2 * script.failover()
    };
    if hold <= change_at {
        return script.draft.plan.faults.clear();
    }
    let mut entries = vec![PlannedFault::generated(
        &mut script.rng,
        0,
        hold,
        kind,
        Target::Nodes(vec![absent]),
    )];
    entries.extend(transfer(500, second));
    entries.extend(change.map(|step| PlannedFault {
        at: Duration::from_millis(change_at),
        ..step
    }));
    let Draft {
        store,
        plan,
        allowed,
        ..
    } = &*script.draft;
    if !store.has_bounded_log()
        && plan.cluster.snapshot_every.is_none()
        && plan.cluster.variant.is_none()
        && allowed.faults.contains(&&RESTART)
    {
        // With its default settings, a store may compact its log within a trial only when it shuts down.
        let peers = Target::Nodes((0..nodes).filter(|node| *node != absent).collect());
        entries.push(PlannedFault::held(
            (change_at + hold) / 200 * 100,
            200,
            &RESTART,
            peers,
        ));
    }
    script.add(hold + CATCH_UP, entries);
    // As the leader, the node has to use what it has learned.
    script.add(0, transfer(0, absent));
    // The store may keep thousands of entries for lagging followers.
    if !script.draft.store.has_bounded_log()
        && let Some(mut load) = LoadChanges::start(script.draft)
    {
        load.concentrate(true);
        load.saturate(is_register_or_append);
    }
}

/// Adds the spare, and returns the step that removes it. Stores may refuse to add a voter while a member is down.
fn member_change(script: &mut TrialScript<'_, '_>) -> Option<PlannedFault> {
    let cluster = &mut script.draft.plan.cluster;
    let spare = cluster.nodes;
    if !script.draft.allowed.has_steps || cluster.groups > 1 || spares(spare) == 0 {
        return None;
    }
    cluster.spares = 1;
    let step = |change| {
        planned(
            0,
            &MEMBER,
            Target::Nodes(vec![spare]),
            &Member {
                change,
                roll: Roll::default(),
            },
        )
    };
    script
        .add(JOIN, [step(MemberChange::AddVoter)])
        .then(|| step(MemberChange::Remove))
}

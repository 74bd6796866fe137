//! Builds the audit's evidence from the data collected during a run, and from the key changes and tampering recorded in
//! the run's plan and history.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::FaultStep;
use keyquake_audit::{CallKind, ConfirmedRotation, EvidenceIndex, KeyCall, RunEvidence};
use keyquake_cluster::node_name;
use keyquake_nemesis::{BIT_FLIP, FILE_DAMAGE, POWER_LOSS, PlannedFault};
use keyquake_operator::{
    Call, CallRequest, Member, MemberChange, Outcome, ROTATE_KEK, Roll, Send, Tamper,
};
use keyquake_plan::Plan;
use keyquake_record::{FaultInterval, ReplicaProgress, Timeline};
use keyquake_results::{RunDir, RunInfo};

use super::expectations::damaged_nodes;

/// Returns the evidence of a run. `raft_id` maps a node's name to its ID in the Raft group.
pub fn of_run(
    run: &RunDir,
    info: &RunInfo,
    mut index: EvidenceIndex,
    plan: &Plan,
    timeline: &Timeline,
    raft_id: impl Fn(&str) -> String,
) -> RunEvidence {
    if let Some(settled) = &mut index.settled {
        exempt_from_service(&mut settled.nodes, plan, timeline);
    }
    for node in index.node_names() {
        *node = raft_id(node);
    }
    if !index.complete {
        let cut_off = "the run was interrupted while it was collecting evidence";
        index.lost.push(cut_off.to_owned());
    }
    let at_start = before_the_workloads(info).into_iter();
    RunEvidence {
        dir: run.path().to_owned(),
        index,
        damaged_files: Vec::new(),
        calls: at_start.chain(calls(plan, timeline)).collect(),
        tampered: tampered(plan, timeline, &raft_id),
        damaged: damaged_nodes(timeline)
            .into_keys()
            .map(|node| raft_id(&node_name(node)))
            .collect(),
        power_losses: power_losses(plan, timeline, &raft_id),
        kek_rotations: started(plan, timeline)
            .into_iter()
            .filter(|(_, planned, _)| *planned.kind == ROTATE_KEK)
            .filter_map(|(_, _, step)| step.time_of(FaultStep::Effective))
            .collect(),
        rotations: timeline
            .faults
            .values()
            .filter_map(confirmed_rotation)
            .collect(),
        corrupted_ns: started(plan, timeline)
            .into_iter()
            .find(|(_, planned, _)| *planned.kind == BIT_FLIP || *planned.kind == FILE_DAMAGE)
            .map(|(_, _, fault)| fault.start_ns()),
        acknowledged_ns: Vec::new(),
        other_files: Vec::new(),
    }
}

fn confirmed_rotation(step: &FaultInterval) -> Option<ConfirmedRotation> {
    let rotation = step.facts.rotation.as_ref()?;
    Some(ConfirmedRotation {
        node: node_name(*step.nodes.first()?),
        started_ns: step.start_ns(),
        confirmed_ns: step.time_of(FaultStep::Effective)?,
        version: rotation
            .active_key
            .filter(|_| rotation.key_changed == Some(true))?,
    })
}

/// Discards the final service check of each member that may be unable to serve. A fault that was not healed exempts its
/// targets, and the other members only if they lack a majority or the fault is not confined to its targets.
fn exempt_from_service(members: &mut [ReplicaProgress], plan: &Plan, timeline: &Timeline) {
    let entries = started(plan, timeline);
    let mut exempts_all = timeline.ends_in_outage;
    let mut targets = BTreeSet::new();
    for (_, planned, fault) in &entries {
        if fault.at(FaultStep::HealFailed).is_some() {
            exempts_all |= fault.nodes.is_empty()
                || planned.kind.needs_links
                || planned.kind.needs_kms
                || Member::of(planned).is_some();
            targets.extend(fault.nodes.iter().copied().map(node_name));
        }
    }
    if !targets.is_empty() {
        let can_vote = |member: &&ReplicaProgress| {
            member.service.as_ref().is_some_and(|service| {
                service.ended.is_none()
                    && (!targets.contains(&member.node)
                        || service.protocols.values().all(Option::is_none))
            })
        };
        // Any learner may still be among the remaining members, where it does not count toward the majority.
        let changes = entries
            .iter()
            .filter_map(|(_, planned, _)| Member::of(planned));
        let learners = changes
            .filter(|one| one.change == MemberChange::AddLearner)
            .count();
        exempts_all |= members.iter().filter(can_vote).count() * 2 <= members.len() + learners;
    }
    for member in members {
        if exempts_all || targets.contains(&member.node) {
            member.service = None;
        }
    }
}

/// Returns the plan entries that started, sorted by start time.
pub fn started<'a>(
    plan: &'a Plan,
    timeline: &'a Timeline,
) -> Vec<(u32, &'a PlannedFault, &'a FaultInterval)> {
    let entries = (0..)
        .zip(&plan.faults)
        .filter_map(|(number, planned)| Some((number, planned, timeline.faults.get(&number)?)));
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|(_, _, fault)| fault.start_ns());
    entries
}

/// Returns the nodes that the plan tampers with, each with the time of the first tampering.
fn tampered(
    plan: &Plan,
    timeline: &Timeline,
    name: &impl Fn(&str) -> String,
) -> BTreeMap<String, u64> {
    let mut since: BTreeMap<String, u64> = damaged_nodes(timeline)
        .into_iter()
        .map(|(node, since_ns)| (name(&node_name(node)), since_ns))
        .collect();
    let mut removed = BTreeSet::<u16>::new();
    for (_, planned, fault) in started(plan, timeline) {
        let change = Member::of(planned).map(|member| member.change);
        if change == Some(MemberChange::Remove) {
            removed.extend(&fault.nodes);
        }
        // A member gets an empty disk when it is replaced, or when it is added again after a removal.
        let was_removed = fault.nodes.iter().any(|node| removed.contains(node));
        let wipes = |change: MemberChange| {
            change == MemberChange::Replace || (change.adds() && was_removed)
        };
        let changes = |roll: Roll| roll.tampers.iter().any(|one| *one != Tamper::Undone);
        if change.is_some_and(wipes) || Roll::of(planned).is_some_and(changes) {
            for node in &fault.nodes {
                since
                    .entry(name(&node_name(*node)))
                    .or_insert(fault.start_ns());
            }
        }
    }
    since
}

/// Returns the time ranges within which each node lost power.
fn power_losses(
    plan: &Plan,
    timeline: &Timeline,
    name: &impl Fn(&str) -> String,
) -> BTreeMap<String, Vec<(u64, u64)>> {
    let mut losses = BTreeMap::<String, Vec<(u64, u64)>>::new();
    let entries = started(plan, timeline).into_iter();
    for (_, _, fault) in entries.filter(|(_, planned, _)| *planned.kind == POWER_LOSS) {
        // The power loss happens between the fault's first and second history events. If there is no second event, it
        // may have happened at any time after the first.
        let until_ns = fault.events.get(1).map_or(u64::MAX, |event| event.time_ns);
        for node in &fault.nodes {
            losses
                .entry(name(&node_name(*node)))
                .or_default()
                .push((fault.start_ns(), until_ns));
        }
    }
    losses
}

/// Returns the key changes that the run made before its workloads started.
fn before_the_workloads(info: &RunInfo) -> Vec<KeyCall> {
    let steps = info.encryption.iter().flat_map(|about| &about.steps);
    let calls = steps.filter_map(|step| {
        Some(KeyCall {
            kind: kind(step.change.parse().ok()?, None)?,
            started_ns: 0,
            time_ns: 0,
            accepted: true,
            must_change: true,
            entries_max: 1,
            index: Some(step.applied_index),
        })
    });
    calls.collect()
}

fn calls(plan: &Plan, timeline: &Timeline) -> Vec<KeyCall> {
    let mut calls = Vec::new();
    for (number, planned) in (0..).zip(&plan.faults) {
        let Some(request) = CallRequest::of(planned) else {
            continue;
        };
        let response = timeline.response(number);
        // Ignore the key in a deliberately invalid retirement request. If the store accepts the request, that is
        // already reported under RET-REFUSE.
        let key_id = response
            .and_then(|response| response.facts.key_id)
            .filter(|_| request.mistake.is_none());
        let (Some(kind), Some(step)) = (kind(request.call, key_id), timeline.faults.get(&number))
        else {
            continue;
        };
        let sends = match request.send {
            Send::Twice | Send::Concurrent => 2,
            _ => 1,
        };

        let observed = response.and_then(|response| response.observed.clone());
        let accepted = observed == Some(Outcome::Accepted);
        calls.push(KeyCall {
            kind,
            started_ns: step.start_ns(),
            time_ns: response.map_or(0, |response| response.event.time_ns),
            accepted,
            must_change: matches!(kind, CallKind::RotateStorage | CallKind::RotateRaft)
                && !request.send.is_earlier(),
            entries_max: match observed {
                Some(Outcome::Refused(_)) if sends == 1 => 0,
                _ => sends,
            },
            index: response
                .filter(|_| accepted)
                .and_then(|response| response.facts.log_index),
        });
    }
    calls
}

/// Returns the audit's classification of a call, or `None` if the audit ignores the call. For a retirement, `key_id` is
/// the key to retire.
fn kind(call: Call, key_id: Option<u32>) -> Option<CallKind> {
    Some(match call {
        Call::Bootstrap => CallKind::Bootstrap,
        Call::EnableStorageEnvelope => CallKind::EnableStorage,
        Call::EnableRaftEnvelope => CallKind::EnableRaft,
        Call::RotateStorage => CallKind::RotateStorage,
        Call::RotateRaft => CallKind::RotateRaft,
        Call::RewrapDeks => CallKind::Rewrap,
        Call::Rewrite => CallKind::Rewrite,
        Call::RetireDek | Call::RetireRaftDek => CallKind::Retire { key_id: key_id? },
        Call::RegisterWriter | Call::Resync => return None,
    })
}

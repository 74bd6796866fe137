//! Derives the checker's expectations from a plan.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use elle_rs::history::FaultStep;
use keyquake_invariants::ObjectModel;
use keyquake_judge::{
    Expectations, FaultEffect, KeyGroups, MemberChange, ObjectHistory, Promises, TerminatingFaults,
    WrongClock,
};
use keyquake_nemesis::{FAULTS, FILE_DAMAGE, FaultKind, is_lossy, planned_clock_change};
use keyquake_operator::{CATALOGUE, Member, MemberChange as Change, ROTATE_KEY, TASK};
use keyquake_plan::Plan;
use keyquake_record::{FaultInterval, RecordedRun, Timeline};
use keyquake_results::{RunDir, RunInfo};
use keyquake_workloads::{HISTORIES, Load, OPENING_BALANCE, object_history};

/// Returns the expectations that apply to every history, regardless of the plan.
pub fn general_expectations() -> Expectations {
    let mut terminating = TerminatingFaults::default();
    for kind in FAULTS.iter().filter(|kind| kind.may_terminate_nodes()) {
        let names = if kind.terminates_nodes {
            &mut terminating.always
        } else {
            &mut terminating.sometimes
        };
        names.push(kind.name);
    }
    let effects = FAULTS
        .iter()
        .chain(CATALOGUE.steps)
        .map(|kind| (kind.name, effect(kind)));
    Expectations {
        fault_effects: effects.collect(),
        largest_values: keyquake_workloads::largest_values(),
        ..Expectations::new(terminating)
    }
}

fn effect(kind: &FaultKind) -> FaultEffect {
    match kind.isolates {
        _ if *kind == TASK => FaultEffect::Task,
        _ if kind.step => FaultEffect::Step,
        _ if kind.needs_clocks => FaultEffect::SkewsClocks,
        _ if kind.needs_links => FaultEffect::CutsLinks,
        Some(_) => FaultEffect::DisablesNodes,
        None => FaultEffect::DegradesNodes,
    }
}

/// Returns the plan's membership changes, keyed by the position of the step.
fn member_changes(plan: &Plan) -> BTreeMap<u32, MemberChange> {
    let steps = (0..).zip(&plan.faults);
    let changes = steps.filter_map(|(step, planned)| {
        let change = Member::of(planned)?.change;
        let node = *planned.target.named().first()?;
        let votes = !matches!(change, Change::AddLearner | Change::Remove);
        Some((step, MemberChange { node, votes }))
    });
    changes.collect()
}

/// Returns the workloads with a single client, if the plan states in `require` what it tests. Any other plan is assumed
/// to test concurrency.
fn sequential_workloads(plan: &Plan) -> Vec<&'static str> {
    plan.workloads
        .iter()
        .filter(|one| one.clients == 1 && !plan.require.is_empty())
        .map(|one| one.name.name)
        .collect()
}

/// Returns the expectations for a run of this plan.
pub fn run_expectations(plan: &Plan, run: &RecordedRun) -> Expectations {
    let system = keyquake_systems::facts(plan.cluster.configured_system());
    let mut general = general_expectations();
    // A node needs the KMS only when it restarts or its keys change. If no KMS fault overlaps another fault or an
    // operator step, the store must therefore stay available as if there were no fault.
    if !needs_kms_during_fault(&run.timeline) {
        general.fault_effects.extend(
            FAULTS
                .iter()
                .filter(|kind| kind.needs_kms)
                .map(|kind| (kind.name, FaultEffect::Step)),
        );
    }
    Expectations {
        promises: Promises {
            recovery_bound_ns: system.recovery_bound.as_nanos() as u64,
            max_backoff_ns: system.max_backoff.as_nanos() as u64,
            stall_recovery_ns: system.stall_recovery.as_nanos() as u64,
            changes_at_leader_only: system.changes_at_leader_only,
            former_leaders_answer: system.reads_late_at_former_leaders,
            reports_leader: system.reports_leader,
            register_stream: system.register_stream,
            has_stale_followers: system.reads_late_at_followers,
            has_rollout: system.has_rollout,
        },
        members: Some(plan.cluster.nodes),
        member_changes: member_changes(plan),
        lossy_faults: (0..)
            .zip(&plan.faults)
            .filter_map(|(position, planned)| is_lossy(planned).then_some(position))
            .collect(),
        fault_durations_ns: plan
            .faults
            .iter()
            .map(|one| one.hold.as_nanos() as u64)
            .collect(),
        sequential_workloads: sequential_workloads(plan),
        planned_faults: Some(plan.faults.len() as u32),
        untried: plan.untried_message(),
        key_groups: KeyGroups(plan.cluster.sharding().slots.to_vec()),
        has_objects: plan.workloads.iter().any(|one| one.name.model.is_some()),
        has_rising_load: plan.workloads.iter().any(|one| one.load == Load::Ramp),
        last_workload_start_ns: plan
            .workloads
            .iter()
            .map(|one| one.starts_at.as_nanos() as u64)
            .max()
            .unwrap_or(0),
        wrong_clocks: wrong_clocks(plan, &run.timeline),
        damaged_nodes: damaged_nodes(&run.timeline),
        key_rotations_ns: (plan.needs_keys() && !system.has_rollout)
            .then(|| key_rotations_ns(&run.timeline)),
        ..general
    }
}

/// Returns when each `rotate-key` step took effect, unless it left the key unchanged.
fn key_rotations_ns(timeline: &Timeline) -> Vec<u64> {
    let steps = timeline
        .faults
        .values()
        .filter(|step| step.facts.kind == ROTATE_KEY.name);
    steps
        .filter(|step| {
            step.facts
                .rotation
                .as_ref()
                .is_none_or(|one| one.key_changed == Some(true))
        })
        .filter_map(|step| step.time_of(FaultStep::Effective))
        .collect()
}

/// Returns the periods in which the load backed off.
pub fn reduced_load_ns(info: &RunInfo) -> Vec<Range<u64>> {
    let ns = |ms: u64| ms.saturating_mul(1_000_000);
    info.backoff
        .iter()
        .map(|one| ns(one.from_ms)..ns(one.until_ms))
        .collect()
}

/// Returns whether any KMS fault overlapped another fault or an operator step.
fn needs_kms_during_fault(timeline: &Timeline) -> bool {
    let is_kms = |fault: &&FaultInterval| {
        FAULTS
            .iter()
            .any(|kind| kind.needs_kms && kind.name == fault.facts.kind)
    };
    let end_ns =
        |fault: &FaultInterval| fault.events.last().map_or(u64::MAX, |event| event.time_ns);
    let faults = || timeline.faults.values();
    faults().filter(is_kms).any(|outage| {
        let mut others = faults().filter(|other| !is_kms(other));
        others.any(|other| other.start_ns() <= end_ns(outage) && outage.start_ns() <= end_ns(other))
    })
}

/// Returns the nodes on which `file-damage` took effect, each with the start time of the first such fault.
pub fn damaged_nodes(timeline: &Timeline) -> BTreeMap<u16, u64> {
    let mut nodes = BTreeMap::<u16, u64>::new();
    for fault in timeline.faults.values() {
        if fault.facts.kind == FILE_DAMAGE.name && fault.at(FaultStep::Effective).is_some() {
            for &node in &fault.nodes {
                let since_ns = nodes.entry(node).or_insert(u64::MAX);
                *since_ns = fault.start_ns().min(*since_ns);
            }
        }
    }
    nodes
}

/// Returns one entry for each clock fault that started. A fault that was not healed lasts until the history ends.
fn wrong_clocks(plan: &Plan, timeline: &Timeline) -> Vec<WrongClock> {
    let faults = timeline.faults.iter().filter_map(|(position, fault)| {
        let change = planned_clock_change(plan.faults.get(*position as usize)?)?;
        let from_ns = fault.start_ns();
        let until_ns = fault.time_of(FaultStep::Healed).unwrap_or(timeline.end_ns);
        let errors = change.errors_within(Duration::from_nanos(until_ns.saturating_sub(from_ns)));
        Some(WrongClock {
            from_ns,
            until_ns,
            ahead_ns: errors.end().unsigned_abs(),
            behind_ns: errors.start().unsigned_abs(),
        })
    });
    faults.collect()
}

/// Returns the object histories of the workloads that record a separate history.
pub fn object_histories(dir: &RunDir, plan: &Plan) -> Vec<ObjectHistory> {
    let workloads = (0..).zip(&plan.workloads);
    let of_objects = workloads.filter_map(|(position, options)| {
        let model = options.name.model?;
        let name = format!("{HISTORIES}/{}", object_history(position));
        Some(ObjectHistory {
            workload: options.name.name,
            path: dir.path().join(&name),
            name,
            model,
            total: (model == ObjectModel::Bank)
                .then_some(i64::from(options.keys) * OPENING_BALANCE),
        })
    });
    of_objects.collect()
}

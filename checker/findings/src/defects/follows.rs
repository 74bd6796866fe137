//! Decides whether a defect is the consequence of another one.
//!
//! When a user accepts a cause as a known finding, its consequences are accepted too, so a wrong match hides a bug.
//! Each rule therefore needs both a mechanism and shared evidence, such as an operation, a log entry or a process.
//! Neither a shared node nor a plausible order of events is enough.
//!
//! These are the consequences and their evidence:
//!
//! - An inconsistent response: it involves the operation or list of a lost or duplicated write, a power loss that lost
//!   writes, or a node that served a stale read within 1 s.
//! - An outage: the node, or half of the cluster, failed beforehand and has not restarted.
//! - A wrong outcome of a step: the same step already had a wrong outcome on that node.
//! - A violation on disk: it concerns the same log entry, value, encryption key or version of a sidecar.

use std::collections::BTreeSet;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Location, Violation};
use keyquake_record::{FaultInterval, StepOutcome, node_position};
use keyquake_rollout::Outcome;

use super::clients::{Symptom, intervening_power_loss, power_loss};
use super::{Defect, Kind, steps};
use crate::context::FindingContext;

/// Disk anomalies, each with the anomalies that it causes for the same encryption key or version of a sidecar.
const DISKS: [(Anomaly, &[Anomaly]); 6] = [
    (
        Anomaly::CutoverOff,
        &[Anomaly::CutoverRegressed, Anomaly::CutoverMoved],
    ),
    (
        Anomaly::DroppedKeyInUse,
        &[Anomaly::KeyUnknown, Anomaly::KeyMissingHere],
    ),
    (
        Anomaly::KeyMissing,
        &[
            Anomaly::DroppedKeyInUse,
            Anomaly::KeyUnknown,
            Anomaly::KeyMissingHere,
        ],
    ),
    (Anomaly::KeyDoesNotUnwrap, &[Anomaly::KeyMissingHere]),
    (Anomaly::EpochNotPersisted, &[Anomaly::EpochUsedAgain]),
    (Anomaly::WriterWithoutRow, &[Anomaly::SealedUnregistered]),
];
/// A snapshot is a copy of the database, so a plaintext value in the database also appears in the snapshot.
const PLAINTEXT_COPY: (&str, &str) = (
    "disks: values in the clear: database",
    "disks: values in the clear: snapshot",
);
/// A node that served a stale read is taken to be stale for this long before and after it.
const SAME_STALENESS_NS: u64 = 1_000_000_000;
/// An outage may start up to this long before its cause is recorded.
const RECORDED_LATE_NS: u64 = 2_000_000_000;

/// Returns whether `causes`, which are the findings of one defect, explain `one`.
pub fn follows(one: &Defect<'_>, causes: &[&Defect<'_>], context: &FindingContext) -> bool {
    causes.iter().any(|cause| explains(cause, one, context))
        || is_due_to_downtime(one, causes, context)
}

fn explains(cause: &Defect<'_>, one: &Defect<'_>, context: &FindingContext) -> bool {
    let (first, second) = (cause.violation, one.violation);
    let shares_operation = || {
        first.history == second.history && first.ops.iter().any(|index| second.ops.contains(index))
    };
    // A lost or duplicated element makes every later read of its list inconsistent. A register recovers with its next
    // write, so its key is no evidence.
    let shares_list = || {
        first.is_any(&[
            Anomaly::LostAppend,
            Anomaly::LostElement,
            Anomaly::DuplicateElements,
        ]) && context.keys(second).any(|key| first.key == Some(key))
    };
    match (cause.name.kind, one.name.kind) {
        // The same violation is reported under a rollout invariant and under its own.
        (Kind::Rollout(_), _)
            if (&first.anomaly, &first.ops, first.time_ns)
                == (&second.anomaly, &second.ops, second.time_ns) =>
        {
            !Invariant::is_among(one.invariant, &[Invariant::RolBarrier, Invariant::RolHalt])
        }
        // What a step does after its first wrong outcome cannot be predicted. A step may visit several nodes.
        (Kind::Step, Kind::Step) => {
            let steps = step(first, context).zip(step(second, context));
            steps.is_some_and(|(first, second)| {
                first.event.fault == second.event.fault
                    && first.event.index < second.event.index
                    && first.event.node == second.event.node
            }) && !is_failure(one)
        }
        // The log entry of a call that should not have been accepted.
        (Kind::Step, Kind::Disk) => {
            let index = step(first, context).and_then(|step| step.facts.log_index);
            index.is_some() && index == second.location.log_index && second.also.is_empty()
        }
        _ if (&*cause.name.signature, &*one.name.signature) == PLAINTEXT_COPY => shares_operation(),
        (Kind::Keys | Kind::Disk, Kind::Keys | Kind::Disk) => {
            DISKS
                .iter()
                .any(|(known, effects)| first.anomaly == *known && second.is_any(effects))
                && is_same_data(&first.location, &second.location)
        }
        (Kind::PowerLoss, Kind::Responses(Symptom::Order) | Kind::Groups) => {
            // A read of a register misses a write that was acknowledged just before the same power loss.
            let faults = power_loss(first, context).zip(intervening_power_loss(second, context));
            let spans_it = faults.is_some_and(|(lost, spanned)| {
                lost.position == spanned.position
                    && context
                        .operations(second)
                        .any(|one| one.invoked_ns < spanned.from_ns)
            });
            shares_operation() || shares_list() || spans_it
        }
        // A node that serves stale reads does so in every workload.
        (
            Kind::Responses(Symptom::Order),
            Kind::Responses(Symptom::Order) | Kind::Objects(Symptom::Order),
        ) => {
            cause.role.is_some()
                && one.role.is_none()
                && reads_from_stale_node(second, first, context)
        }
        (Kind::Rollout(first), Kind::Rollout(second) | Kind::Responses(second))
        | (Kind::Responses(first), Kind::Responses(second))
        | (Kind::Objects(first), Kind::Objects(second)) => {
            first < second && second == Symptom::Order && (shares_operation() || shares_list())
        }
        _ => false,
    }
}

/// Returns whether two locations on one node have the same encryption key, or else the same file.
fn is_same_data(one: &Location, other: &Location) -> bool {
    one.node == other.node
        && match (one.key_id, other.key_id) {
            (None, None) => one.file.is_some() && one.file == other.file,
            (first, second) => first == second,
        }
}

/// Returns whether a read of `violation` used the node and the protocol of a stale read, at about the same time.
fn reads_from_stale_node(
    violation: &Violation,
    stale: &Violation,
    context: &FindingContext,
) -> bool {
    let reads = |violation| {
        context
            .operations(violation)
            .filter(|one| !one.changes && one.node.is_some())
    };
    context.protocol(violation) == context.protocol(stale)
        && reads(stale)
            .max_by_key(|read| read.invoked_ns)
            .is_some_and(|stale| {
                reads(violation).any(|read| {
                    read.node == stale.node
                        && read.last_ns().abs_diff(stale.last_ns()) <= SAME_STALENESS_NS
                })
            })
}

/// Returns whether a node, or the cluster, did not serve because the failures in `causes` had left it down. The cluster
/// must survive the failure of a minority, so such an outage is a separate bug, unless keyquake took the rest of the
/// majority down by damaging files.
fn is_due_to_downtime(one: &Defect<'_>, causes: &[&Defect<'_>], context: &FindingContext) -> bool {
    let is_still_down =
        one.violation.anomaly == Anomaly::MemberDown && one.violation.said.is_none();
    if one.name.kind != Kind::Service && !is_still_down {
        return false;
    }
    let mut down = BTreeSet::new();
    for cause in causes.iter().filter(|cause| is_failure(cause)) {
        // The outcome of a step is recorded only after its timeout.
        let step = step(cause.violation, context)
            .and_then(|step| context.timeline.faults.get(&step.event.fault));
        if step.map_or(cause.time_ns(), FaultInterval::start_ns)
            > one.time_ns().saturating_add(RECORDED_LATE_NS)
        {
            continue;
        }
        let nodes = match cause
            .node()
            .and_then(node_position)
            .or_else(|| context.member_at(cause.time_ns()))
        {
            Some(node) => node..node + 1,
            // The log entry of a call halts every replica.
            None if steps::outcome(cause.violation).is_some() => 0..context.nodes.unwrap_or(1),
            None => continue,
        };
        down.extend(
            nodes.filter(|node| !context.has_restarted(*node, &(cause.time_ns()..one.time_ns()))),
        );
    }
    let is_node_down = one
        .node()
        .and_then(node_position)
        .is_some_and(|node| down.contains(&node));
    let start_ns = one.time_ns().saturating_add(RECORDED_LATE_NS);
    let is_lost = |node: &u16| !down.contains(node) && context.is_down_from_damage(*node, start_ns);
    // A plan damages only a minority, so this never holds unless `causes` took a node down.
    let has_no_majority = context.nodes.is_some_and(|nodes| {
        2 * (down.len() + (0..nodes).filter(is_lost).count()) >= usize::from(nodes)
    });
    is_node_down || has_no_majority && !is_still_down
}

/// Returns whether a node exited, halted or failed to start.
fn is_failure(defect: &Defect<'_>) -> bool {
    defect.name.kind == Kind::Process
        || matches!(
            steps::outcome(defect.violation),
            Some((_, Outcome::Halts(_)))
        )
}

fn step<'a>(violation: &Violation, context: &'a FindingContext) -> Option<&'a StepOutcome> {
    context
        .violated_step(violation.time_ns?)
        .filter(|_| violation.anomaly == Anomaly::UnexpectedOutcome)
}

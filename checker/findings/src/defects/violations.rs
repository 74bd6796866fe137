//! Summarizes findings as [`ViolationGroup`]s, which record their kind, their circumstances and how much data they affect.

use keyquake_invariants::Anomaly;
use keyquake_judge::{Severity, Violation};
use keyquake_record::{FindingFacts, node_position};

use super::clients::Symptom;
use super::disks::{PLAINTEXT_ENTRIES, WITHOUT_KEYS};
use super::steps::missed_guard;
use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::violation::{Circumstance, Circumstances, ViolationGroup};

/// Returns the conditions that may explain a defect, such as a node without keys or an active fault.
pub fn circumstances(
    defect: &Defect<'_>,
    all: &[Defect<'_>],
    context: &FindingContext,
) -> Circumstances {
    if let Some(FindingFacts::StaleRead { during_fault, .. }) = defect.violation.circumstances() {
        return during_fault
            .then_some(Circumstance::DuringFault)
            .into_iter()
            .collect();
    }
    let mut found = Circumstances::new();
    let Some(node) = defect.node().filter(|_| !defect.is_of_clients()) else {
        return found;
    };
    // For plaintext log entries, the state of every node is relevant, because any node may have proposed them.
    let is_relevant = |other: Option<u16>| {
        defect.name.signature == PLAINTEXT_ENTRIES || other == node_position(node)
    };
    let shows_missing_keys = |one: &Defect<'_>| {
        one.violation.is_any(&WITHOUT_KEYS) || missed_guard(one.violation, context)
    };
    let is_without_keys = all
        .iter()
        .any(|one| shows_missing_keys(one) && is_relevant(one.node().and_then(node_position)))
        || context
            .without_keys
            .iter()
            .any(|&other| is_relevant(Some(other)));
    if is_without_keys && !shows_missing_keys(defect) {
        found.insert(Circumstance::NodeWithoutKeys);
    } else if node_position(node)
        .and_then(|node| context.joined_at(node))
        .is_some_and(|time| time <= defect.time_ns())
    {
        found.insert(Circumstance::NodeJoined);
    }
    found
}

/// Aggregates defects by kind and circumstances.
pub fn violations<'a>(
    defects: impl Iterator<Item = &'a Defect<'a>>,
    context: &FindingContext,
) -> Vec<ViolationGroup> {
    let mut all: Vec<ViolationGroup> = Vec::new();
    for defect in defects {
        let extent = match defect.violation.places {
            _ if defect.is_symptom => 1,
            Some(locations) => locations,
            None if defect.violation.anomaly == Anomaly::LostWrite => {
                defect.violation.ops.len().max(1) as u64
            }
            None => defect
                .violation
                .outage
                .map_or(1, |outage| outage.duration_ns.div_ceil(1_000_000_000)),
        };
        let group = ViolationGroup {
            kind: kind(defect, context),
            circumstances: defect.circumstances.clone(),
            extent,
            is_fatal: is_fatal(defect),
            workload: workload(defect, context),
        };
        match all
            .iter_mut()
            .find(|one| one.is_same_symptom(&group) && one.workload == group.workload)
        {
            Some(known) => known.extent += extent,
            None => all.push(group),
        }
    }
    all
}

fn is_fatal(
    Defect {
        name,
        violation,
        is_symptom,
        ..
    }: &Defect<'_>,
) -> bool {
    match name.kind {
        Kind::Process => true,
        Kind::Step => name.severity == Severity::Availability,
        _ if *is_symptom => false,
        _ => {
            violation.anomaly == Anomaly::MemberUnserved
                || violation.outage.is_some_and(|outage| !outage.has_ended)
        }
    }
}

/// Returns the value of `ViolationGroup::kind` for a defect. Unlike a signature, it omits details that vary between runs of
/// the same plan, such as the role of a node or the fault that preceded a loss. It is not part of an ID, so it can also
/// be more specific than a released signature.
fn kind(defect: &Defect<'_>, context: &FindingContext) -> String {
    let Defect {
        invariant,
        violation,
        name,
        ..
    } = defect;
    let anomaly = &violation.anomaly;
    let (general, detail) = match name.kind {
        Kind::Responses(Symptom::Order) => (format!("{invariant} Order"), data(violation, context)),
        Kind::Responses(Symptom::Lost) | Kind::PowerLoss => {
            ("clients Lost".to_owned(), data(violation, context))
        }
        Kind::Responses(_) | Kind::Objects(_) | Kind::Groups | Kind::Unreadable => {
            (name.signature.clone(), data(violation, context))
        }
        Kind::Service => (
            format!("{invariant} {anomaly}"),
            failing_command(violation, context),
        ),
        Kind::Disk if *anomaly == Anomaly::KeyInTheClear => {
            (name.signature.clone(), violation.mechanism.clone())
        }
        // Which error a failed start logs first can depend on timing.
        _ => (
            defect.catch_all.as_ref().unwrap_or(&name.signature).clone(),
            None,
        ),
    };
    let parts = [Some(general), detail, deviation(defect, context)];
    Vec::from_iter(parts.into_iter().flatten()).join(": ")
}

/// Returns the line and the response of a script's deviation, or only the line after a `roll`. If the old build
/// rejected a write, even a correct new build deviates when it reads the data, and not in the way that the old one does.
fn deviation(defect: &Defect<'_>, context: &FindingContext) -> Option<String> {
    let deviation = defect.violation.deviation.as_deref()?;
    Some(match deviation.split_once(':') {
        Some((line, _)) if context.has_rolled(defect.time_ns()) => line.to_owned(),
        _ => deviation.to_owned(),
    })
}

/// Returns the label of the only workload that a defect concerns.
fn workload(defect: &Defect<'_>, context: &FindingContext) -> Option<String> {
    let is_specific = match defect.name.kind {
        Kind::Responses(_)
        | Kind::PowerLoss
        | Kind::Objects(_)
        | Kind::Groups
        | Kind::Unreadable => true,
        Kind::Service => {
            failing_command(defect.violation, context).is_some()
                || defect
                    .violation
                    .outage
                    .is_some_and(|outage| outage.is_of_one_workload)
        }
        _ => false,
    };
    let workload = context.workload(defect.violation)?;
    is_specific.then(|| workload.label())
}

/// Returns the kind of data that a finding concerns, and the protocol through which it was accessed.
fn data(violation: &Violation, context: &FindingContext) -> Option<String> {
    let workload = context.workload(violation)?;
    let values = context
        .collection_type(violation)
        .or(workload.large_values.then_some("large values"));
    let values = values.map_or(String::new(), |values| format!(" ({values})"));
    Some(format!(
        "{}{values} over {}",
        workload.name.name, workload.protocol
    ))
}

/// Returns the failing requests and their protocol, for rejections and for an outage of a single command. For a wider
/// outage, timing decides which clients notice it, and whether their reads or their writes exceed the bound.
fn failing_command(violation: &Violation, context: &FindingContext) -> Option<String> {
    let command = violation.about.as_deref().filter(|about| {
        violation.is_any(&[Anomaly::Unavailable, Anomaly::Rejected])
            && !matches!(*about, "reads" | "writes")
    })?;
    Some(match context.workload(violation) {
        Some(workload) => format!("{command} over {}", workload.protocol),
        None => command.to_owned(),
    })
}

//! Summarizes findings as [`Violation`]s, which record their kind, their circumstances and how much data they affect.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{FindingFacts, node_position};

use super::clients::Symptom;
use super::disks::{PLAINTEXT_ENTRIES, WITHOUT_KEYS};
use super::steps::missed_guard;
use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::violation::{Circumstance, Circumstances, Violation};

/// Returns the conditions that may explain a defect, such as a node without keys or an active fault.
pub fn circumstances(
    defect: &Defect<'_>,
    all: &[Defect<'_>],
    context: &FindingContext,
) -> Circumstances {
    if let Some(FindingFacts::StaleRead { during_fault, .. }) = defect.finding.circumstances() {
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
    let shows_missing_keys =
        |one: &Defect<'_>| one.finding.is_any(&WITHOUT_KEYS) || missed_guard(one.finding, context);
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
pub fn violations<'a>(defects: impl Iterator<Item = &'a Defect<'a>>) -> Vec<Violation> {
    let mut all: Vec<Violation> = Vec::new();
    for defect in defects {
        let (kind, circumstances) = (kind(defect), defect.circumstances.clone());
        let extent = match defect.finding.places {
            _ if defect.is_symptom => 1,
            Some(locations) => locations,
            None if defect.finding.anomaly == Anomaly::LostWrite => {
                defect.finding.ops.len().max(1) as u64
            }
            None => 1,
        };
        match all
            .iter_mut()
            .find(|one| one.kind == kind && one.circumstances == circumstances)
        {
            Some(known) => known.extent += extent,
            None => all.push(Violation {
                kind,
                circumstances,
                extent,
            }),
        }
    }
    all
}

/// Returns the value of `Violation::kind` for a defect. Unlike a signature, it omits details that vary between runs of
/// the same plan: the role of a node, the type of cycle, and which disk copy revealed a difference.
fn kind(defect: &Defect<'_>) -> String {
    let (invariant, anomaly) = (defect.invariant, &defect.finding.anomaly);
    match defect.name.kind {
        Kind::Responses(Symptom::Order) => format!("{invariant} Order"),
        Kind::Responses(symptom) => format!("clients {symptom:?}"),
        Kind::PowerLoss => format!("clients {:?}", Symptom::Lost),
        Kind::Replicas => Invariant::Conv.into(),
        Kind::Service => format!("{invariant} {anomaly}"),
        _ => defect.name.signature.clone(),
    }
}

//! Derives the kind, the circumstances and the extent of findings.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{FindingFacts, node_position};

use super::clients::Symptom;
use super::disks::WITHOUT_KEYS;
use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::violation::{Circumstance, Circumstances, Violation};

/// Returns the circumstances of one of the run's defects.
pub fn circumstances(
    defect: &Defect<'_>,
    all: &[Defect<'_>],
    context: Option<&FindingContext>,
) -> Circumstances {
    if let Some(FindingFacts::StaleRead { during_fault, .. }) = defect.finding.circumstances() {
        return during_fault
            .then_some(Circumstance::DuringFault)
            .into_iter()
            .collect();
    }
    let mut found = Circumstances::new();
    // The node that a client happened to ask says nothing about the cause.
    let Some(node) = defect.node().filter(|_| defect.finding.ops.is_empty()) else {
        return found;
    };
    let lacks_keys =
        |one: &Defect<'_>| one.node() == Some(node) && one.finding.is_any(&WITHOUT_KEYS);
    if !lacks_keys(defect) && all.iter().any(lacks_keys) {
        found.insert(Circumstance::NodeWithoutKeys);
    }
    if let Some((context, position)) = context.zip(node_position(node))
        && context.has_joined(position, defect.time_ns())
    {
        found.insert(Circumstance::NodeJoined);
    }
    found
}

/// Sums up defects by kind and circumstances.
pub fn violations<'a>(defects: impl Iterator<Item = &'a Defect<'a>>) -> Vec<Violation> {
    let mut all: Vec<Violation> = Vec::new();
    for defect in defects {
        let (kind, circumstances) = (kind(defect), defect.circumstances.clone());
        let extent = match defect.finding.places {
            Some(places) => places,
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

/// Unlike a signature, this omits what varies between runs of one plan: the role of a node, the kind of cycle, and
/// which copy of a disk showed a difference.
fn kind(defect: &Defect<'_>) -> String {
    let (invariant, anomaly) = (defect.invariant, &defect.finding.anomaly);
    match defect.kind {
        Kind::Answers(Symptom::Order) => format!("{invariant} Order"),
        Kind::Answers(symptom) => format!("clients {symptom:?}"),
        Kind::PowerLoss => format!("clients {:?}", Symptom::Lost),
        Kind::Replicas => Invariant::Conv.into(),
        Kind::Service => format!("{invariant} {anomaly}"),
        _ => defect.name.clone(),
    }
}

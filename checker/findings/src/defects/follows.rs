//! Which defect of a run follows from which other one.

use keyquake_invariants::Anomaly;

use super::clients::Symptom;
use super::{Defect, Kind};

/// Anomalies on disks that follow from another one.
const DISKS: [(Anomaly, &[Anomaly]); 12] = [
    (
        Anomaly::Phase1Off,
        &[
            Anomaly::ClearValue,
            Anomaly::CanaryInTheClear,
            Anomaly::SidecarsDiffer,
        ],
    ),
    (
        Anomaly::CutoverOff,
        &[
            Anomaly::ClearAboveCutover,
            Anomaly::SidecarsDiffer,
            Anomaly::CutoversDiffer,
        ],
    ),
    (
        Anomaly::CutoverMoved,
        &[
            Anomaly::ClearAboveCutover,
            Anomaly::EnvelopeBelowCutover,
            Anomaly::CutoversDiffer,
        ],
    ),
    (Anomaly::AppliedIndexGoesBack, &[Anomaly::SidecarsDiffer]),
    (
        Anomaly::DroppedKeyInUse,
        &[
            Anomaly::KeyUnknown,
            Anomaly::KeyGone,
            Anomaly::SidecarsDiffer,
        ],
    ),
    (Anomaly::EpochUsedAgain, &[Anomaly::NonceReused]),
    (
        Anomaly::EpochNotPersisted,
        &[Anomaly::EpochUsedAgain, Anomaly::NonceReused],
    ),
    (
        Anomaly::NodeIdUnknown,
        &[
            Anomaly::EpochNotPersisted,
            Anomaly::SealedUnregistered,
            Anomaly::NonceReused,
        ],
    ),
    (Anomaly::WriterWithoutRow, &[Anomaly::SealedUnregistered]),
    (
        Anomaly::KeysReplaced,
        &[
            Anomaly::KeysDiffer,
            Anomaly::KeyUnknown,
            Anomaly::KeyGone,
            Anomaly::SidecarsDiffer,
        ],
    ),
    (Anomaly::BindingIncomplete, &[Anomaly::Undiagnosed]),
    (Anomaly::SealedUnderAnotherKey, &[Anomaly::Undiagnosed]),
];
/// What a node does to its sidecar after the last start, whatever the sidecar said before.
const LATER: [Anomaly; 2] = [Anomaly::Phase1Off, Anomaly::CutoverOff];
/// Service may end this long before the event that ends it is recorded.
const RECORDED_LATE_NS: u64 = 2_000_000_000;

pub fn follows(one: &Defect<'_>, cause: &Defect<'_>) -> bool {
    let is_later = cause.time_ns() <= one.time_ns().saturating_add(RECORDED_LATE_NS);
    let is_same_node = cause.node().is_none() || cause.node() == one.node();
    let is_same_finding = !one.finding.ops.is_empty()
        && (&one.finding.anomaly, &one.finding.ops) == (&cause.finding.anomaly, &cause.finding.ops);
    match (cause.kind, one.kind) {
        _ if is_same_finding => cause.kind < one.kind,
        (Kind::Step, Kind::Step)
            if !one.finding.ops.is_empty() && !cause.finding.ops.is_empty() =>
        {
            Symptom::of(cause.finding) < Symptom::of(one.finding)
        }
        // The rules for later steps rest on the outcome of the ones before.
        (Kind::Step, Kind::Step) => cause.time_ns() < one.time_ns(),
        (Kind::Step, Kind::Keys | Kind::Process | Kind::Disk) => is_same_node && is_later,
        (Kind::Step | Kind::Process | Kind::Service, Kind::Service) => is_later,
        (Kind::Keys, Kind::Disk) => is_same_node && !one.finding.is_any(&LATER),
        (Kind::Keys, Kind::Keys) => is_same_node && one.finding.anomaly != Anomaly::EpochGoesBack,
        (Kind::Keys, Kind::Process) => is_same_node,
        // The start was refused for what its sidecar says.
        (Kind::Process, Kind::Disk) => {
            is_same_node && one.finding.anomaly == Anomaly::SidecarsDiffer
        }
        (Kind::Keys, Kind::Service) => true,
        (Kind::Process, Kind::Process) => is_same_node,
        (Kind::Disk, Kind::Disk) => {
            let mut known = DISKS.iter();
            let known = known.find(|(known, _)| cause.finding.anomaly == *known);
            known.is_some_and(|(_, all)| one.finding.is_any(all))
        }
        (Kind::PowerLoss, Kind::Replicas) => true,
        (Kind::PowerLoss | Kind::Replicas, Kind::Answers(symptom) | Kind::Objects(symptom)) => {
            symptom >= Symptom::Lost
        }
        (Kind::Answers(cause), Kind::Answers(symptom))
        | (Kind::Objects(cause), Kind::Objects(symptom)) => cause <= symptom,
        (Kind::Answers(_), Kind::Objects(_)) | (Kind::PowerLoss | Kind::Replicas, Kind::Groups) => {
            true
        }
        // A total also goes wrong by what happens within a group.
        (Kind::Answers(_) | Kind::Objects(_), Kind::Groups) => {
            one.finding.anomaly == Anomaly::WrongTotal
        }
        _ => false,
    }
}

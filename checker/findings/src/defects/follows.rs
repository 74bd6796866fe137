//! Decides whether a defect is the consequence of another one.
//!
//! When a user accepts a cause as a known finding, its consequences are accepted too, so a wrong match could hide a
//! bug. A plausible order of events is therefore not enough, and the two defects must also share a node or a [`Link`].

use std::collections::BTreeSet;

use elle_rs::history::Key;
use keyquake_invariants::Anomaly;
use keyquake_judge::Finding;
use keyquake_record::node_position;

use super::clients::Symptom;
use super::disks::PLAINTEXT_ENTRIES;
use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::severity::Severity;

/// Evidence that two findings can have in common, in addition to their node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    /// A client's key. The keys of different workloads are disjoint.
    Key(Key),
    /// An operation, by its object history and its index.
    Operation(Option<String>, u64),
    LogIndex(u64),
    /// An operator step, by its position in the plan.
    Step(u32),
}

/// Disk anomalies, each with the anomalies that it can cause.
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
    (Anomaly::AppliedIndexRegressed, &[Anomaly::SidecarsDiffer]),
    (
        Anomaly::DroppedKeyInUse,
        &[
            Anomaly::KeyUnknown,
            Anomaly::KeyMissing,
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
            Anomaly::KeyMissing,
            Anomaly::SidecarsDiffer,
        ],
    ),
    (Anomaly::BindingIncomplete, &[Anomaly::Undiagnosed]),
    (Anomaly::SealedUnderAnotherKey, &[Anomaly::Undiagnosed]),
];
/// Anomalies in which a node changes its sidecar after its last start. They do not depend on the sidecar's earlier
/// contents, so they are never a consequence of missing keys.
const LATER: [Anomaly; 2] = [Anomaly::Phase1Off, Anomaly::CutoverOff];
const DIFFERENCES: [Anomaly; 3] = [
    Anomaly::SidecarsDiffer,
    Anomaly::CutoversDiffer,
    Anomaly::KeysDiffer,
];
const PLAINTEXT_COPY: (&str, &str) = (
    "disks: values in the clear: database",
    "disks: values in the clear: snapshot",
);
/// Stale reads from the same node are attributed to the same cause if they are at most this far apart.
const SAME_STALENESS_NS: u64 = 1_000_000_000;
/// An outage may start up to this long before its cause is recorded.
const RECORDED_LATE_NS: u64 = 2_000_000_000;

pub fn links(finding: &Finding, context: Option<&FindingContext>) -> BTreeSet<Link> {
    let mut links = BTreeSet::from_iter(finding.key.map(Link::Key));
    links.extend(
        finding
            .ops
            .iter()
            .map(|&index| Link::Operation(finding.history.clone(), index)),
    );
    let operations = context
        .into_iter()
        .flat_map(|context| context.operations(finding));
    links.extend(
        operations
            .flat_map(|operation| &operation.keys)
            .copied()
            .map(Link::Key),
    );
    let locations = finding.also.iter().chain([&finding.location]);
    links.extend(
        locations
            .filter_map(|location| location.log_index)
            .map(Link::LogIndex),
    );
    links.extend(
        finding
            .said
            .as_deref()
            .and_then(halted_at)
            .map(Link::LogIndex),
    );
    let is_step = finding.anomaly == Anomaly::UnexpectedOutcome;
    if let Some(step) = context
        .filter(|_| is_step)
        .and_then(|context| context.violated_step(finding.time_ns?))
    {
        links.insert(Link::Step(step.event.fault));
        links.extend(step.facts.log_index.map(Link::LogIndex));
    }
    links
}

/// Returns the node that responded to a finding's last read, and the time of the response.
pub fn reader(finding: &Finding, context: &FindingContext) -> Option<(u16, u64)> {
    let reads = context
        .operations(finding)
        .filter(|operation| !operation.changes);
    let last = reads.max_by_key(|read| read.invoked_ns)?;
    Some((last.node?, last.last_ns()))
}

/// Returns the log index in a store's halt message, such as `entry_index=17`.
fn halted_at(line: &str) -> Option<u64> {
    let (_, rest) = line.split_once("entry_index")?;
    let mut numbers = rest.split(|character: char| !character.is_ascii_digit());
    numbers.find(|digits| !digits.is_empty())?.parse().ok()
}

pub fn follows(one: &Defect<'_>, cause: &Defect<'_>) -> bool {
    let is_later = cause.time_ns() <= one.time_ns().saturating_add(RECORDED_LATE_NS);
    let is_same_node = cause.node().is_some() && cause.node() == one.node();
    let is_linked = !one.links.is_disjoint(&cause.links);
    let is_same_finding = !one.finding.ops.is_empty()
        && (&one.finding.anomaly, &one.finding.ops) == (&cause.finding.anomaly, &cause.finding.ops);
    match (cause.kind, one.kind) {
        _ if is_same_finding => cause.kind < one.kind,
        (Kind::Step, Kind::Step)
            if !one.finding.ops.is_empty() && !cause.finding.ops.is_empty() =>
        {
            is_linked && Symptom::of(cause.finding) < Symptom::of(one.finding)
        }
        (Kind::Step, Kind::Step) => (is_same_node || is_linked) && cause.time_ns() < one.time_ns(),
        (Kind::Step, Kind::Keys | Kind::Process | Kind::Disk) => {
            (is_same_node || is_linked) && is_later
        }
        // Any node that stops can affect the availability of the whole cluster.
        (Kind::Step, Kind::Service) => {
            is_later && (is_same_node || cause.severity() == Severity::Availability)
        }
        (Kind::Process | Kind::Service, Kind::Service) => is_later,
        (Kind::Keys, Kind::Service) => {
            is_same_node || is_later && cause.severity() == Severity::Availability
        }
        (Kind::Keys, Kind::Disk) => is_same_node && !one.finding.is_any(&LATER),
        (Kind::Keys, Kind::Keys) => is_same_node && one.finding.anomaly != Anomaly::EpochRegressed,
        (Kind::Keys, Kind::Process) => is_same_node,
        // A node that is down misses the key changes that the other nodes apply.
        (Kind::Process, Kind::Disk) => {
            is_same_node && one.finding.anomaly == Anomaly::SidecarsDiffer
        }
        (Kind::Process, Kind::Process) => is_same_node && cause.time_ns() <= one.time_ns(),
        // A log entry that should have been encrypted halts the nodes that fail to decode it.
        (Kind::Disk, Kind::Process) => is_linked && cause.name == PLAINTEXT_ENTRIES,
        // A snapshot is a copy of the database, so plaintext in the database also appears in the snapshot.
        (Kind::Disk, Kind::Disk) if (&*cause.name, &*one.name) == PLAINTEXT_COPY => is_same_node,
        (Kind::Disk, Kind::Disk) => {
            let effects = DISKS
                .iter()
                .find(|(known, _)| cause.finding.anomaly == *known);
            // A difference between nodes is reported on only one of them, so its cause may be on another node.
            let is_related = is_same_node
                || is_linked
                || cause.node().is_none()
                || one.finding.is_any(&DIFFERENCES);
            is_related && effects.is_some_and(|(_, all)| one.finding.is_any(all))
        }
        (Kind::PowerLoss | Kind::Replicas, Kind::Responses(symptom) | Kind::Objects(symptom)) => {
            (is_same_node || is_linked) && symptom >= Symptom::Lost
        }
        (Kind::Responses(cause), Kind::Responses(symptom))
        | (Kind::Objects(cause), Kind::Objects(symptom)) => is_linked && cause <= symptom,
        // A node that serves stale reads does so in every workload.
        (Kind::Responses(Symptom::Order), Kind::Objects(Symptom::Order)) => {
            let is_near = |((node, time), (other, other_time)): ((u16, u64), (u16, u64))| {
                node == other && time.abs_diff(other_time) <= SAME_STALENESS_NS
            };
            cause.finding.anomaly == Anomaly::StaleRead
                && one.reader.zip(cause.reader).is_some_and(is_near)
        }
        // A node that returns an incorrect value also returns an incorrect revision with it.
        (Kind::PowerLoss | Kind::Responses(_) | Kind::Objects(_), Kind::Revisions) => {
            cause.reader.is_some_and(|(node, time)| {
                one.node().and_then(node_position) == Some(node)
                    && time.abs_diff(one.time_ns()) <= SAME_STALENESS_NS
            })
        }
        // Watches are checked against the revisions that all nodes report, so a node with wrong revisions also fails
        // the watch checks.
        (Kind::Revisions, Kind::Watches) => is_same_node && is_later,
        (Kind::PowerLoss, Kind::Groups) => is_linked,
        _ => false,
    }
}

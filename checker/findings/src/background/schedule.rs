//! Selects the faults, tasks and operator steps that may have contributed to a violation.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use elle_rs::history::{FaultStep, words};
use keyquake_judge::Violation;
use keyquake_nemesis::{DISK_SLOW, FAULTS, FILE_DAMAGE, FaultKind};
use keyquake_record::{FaultInterval, fault_number};

use super::{Site, is_on_disk, seconds};
use crate::context::FindingContext;
use crate::defects::power_loss;

/// The maximum number of entries to describe.
const ENTRIES_MAX: usize = 6;

/// Describes the entries that overlap a violation, and the earlier ones that its node may not have recovered from.
pub(super) fn describe(
    violation: &Violation,
    site: &Site,
    context: &FindingContext,
) -> Vec<String> {
    let lost_in = power_loss(violation, context).map(|fault| fault.position);
    let is_active =
        |entry: &FaultInterval| entry.end_ns().is_none_or(|end_ns| end_ns >= site.from_ns);
    let is_relevant = |entry: &&FaultInterval| {
        let is_on_node = site
            .node
            .is_some_and(|node| entry.nodes.is_empty() || entry.nodes.contains(&node));
        // Every replica applies these changes, whichever node received the request.
        let is_replicated = entry.facts.key_change.is_some() || entry.facts.membership.is_some();
        let is_lasting = match fault_kind(entry) {
            Some(kind) => is_on_node && (site.is_stall || !kind.needs_links),
            None => {
                is_on_node || is_replicated && (site.node.is_some() || violation.ops.is_empty())
            }
        };
        let has_contributed = match entry.at(FaultStep::Effective) {
            Some(_) => is_active(entry) || is_lasting,
            // A task that crashes its node is recorded as ineffective.
            None => is_active(entry) && fault_kind(entry).is_none(),
        };
        lost_in == Some(entry.position) || entry.start_ns() <= site.until_ns && has_contributed
    };
    let mut entries = Vec::from_iter(context.timeline.faults.values().filter(is_relevant));
    // An outage is explained by the entries at its start, and any other violation by the latest ones.
    let focus_ns = if violation.outage.is_some() {
        site.from_ns
    } else {
        site.until_ns
    };
    entries.sort_by_key(|entry| {
        let is_crucial = lost_in == Some(entry.position) || alters_disk(entry);
        (Reverse(is_crucial), entry.start_ns().abs_diff(focus_ns))
    });
    let mut seen = BTreeSet::new();
    entries.retain(|entry| {
        let name = if fault_kind(entry).is_some() {
            &entry.facts.kind
        } else {
            &entry.title
        };
        seen.insert(name) || is_active(entry) || lost_in == Some(entry.position)
    });
    entries.truncate(ENTRIES_MAX);
    entries.sort_by_key(|entry| entry.start_ns());
    if entries.is_empty() && !violation.ops.is_empty() && !is_on_disk(violation) {
        return vec!["No fault or step was active during these requests".to_owned()];
    }
    entries.into_iter().map(line).collect()
}

/// Returns `None` for a task or an operator step.
fn fault_kind(entry: &FaultInterval) -> Option<&'static FaultKind> {
    FAULTS
        .iter()
        .copied()
        .find(|kind| kind.name == entry.facts.kind)
}

fn alters_disk(entry: &FaultInterval) -> bool {
    fault_kind(entry).is_some_and(|kind| {
        (kind.needs_power || kind.needs_disks) && *kind != DISK_SLOW || *kind == FILE_DAMAGE
    })
}

fn line(entry: &FaultInterval) -> String {
    let noun = if fault_kind(entry).is_some() {
        "Fault"
    } else {
        "Step"
    };
    let mut text = format!("{noun} {} ({})", fault_number(entry.position), entry.title);
    let cuts = &entry.facts.cuts;
    if !cuts.is_empty() {
        let links = cuts
            .iter()
            .map(|&(from, to)| format!("{}→{}", words::node(from), words::node(to)));
        text += &format!(" cut {}", Vec::from_iter(links).join(", "));
    } else if !entry.nodes.is_empty() {
        let nodes = entry
            .nodes
            .iter()
            .map(|node| words::node(*node).to_string());
        text += &format!(" on {}", Vec::from_iter(nodes).join(", "));
    }
    let start = seconds(entry.start_ns());
    text += &match entry.end_ns().map(seconds) {
        Some(end) if end == start => format!(" at {start}"),
        Some(end) => format!(" from {start} to {end}"),
        None => format!(" from {start}"),
    };
    let result = match entry.at(FaultStep::Effective) {
        Some(event) => alters_disk(entry).then_some(event),
        None => entry.at(FaultStep::Ineffective),
    };
    match result {
        Some(event) => format!("{text}: {}", event.evidence),
        None => text,
    }
}

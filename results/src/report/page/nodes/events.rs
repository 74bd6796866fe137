//! The table of process starts, sidecar changes and disk copies below the timeline.

use keyquake_audit::{EvidenceIndex, NodeCopy, NodeProcess, SidecarCopy};
use maud::{Html, html};

use crate::report::describe::{shortened, timestamp};
use crate::report::page::View;

/// The maximum number of table rows. A run of several hours has thousands of process starts.
const EVENTS_SHOWN: usize = 400;
const TEXT_LENGTH: usize = 300;

/// An event that concerns the keys or processes of a node.
struct NodeEvent {
    time_ns: u64,
    node: String,
    what: String,
    /// Whether the node refused to start or halted.
    is_stop: bool,
}

/// Renders the collapsed table, or nothing if the run did not record its processes.
pub fn details(view: &View) -> Html {
    let evidence = &view.sources.evidence;
    html! {
        @if !evidence.loads.is_empty() {
            details {
                summary { "Processes, sidecars and disk copies" }
                p.soft {
                    "Copies: " (evidence.collections.len()) ", "
                    (format!("{:.1} MB", evidence.bytes as f64 / 1e6)) " in total; longest pause: "
                    (pause_length(longest_pause(evidence))) "."
                }
                div.scroll { (table(&node_events(view, evidence))) }
            }
        }
        @if !evidence.lost.is_empty() { p { "Not collected: " (evidence.lost.join("; ")) } }
    }
}

/// Describes a copy of a node's files, including how long the node was paused for it.
fn copied(copy: &NodeCopy, why: &str) -> String {
    match copy.stopped_ns {
        0 => format!("files copied ({why}): {}", copy.state),
        ns => format!(
            "paused for {} while its files were copied ({why})",
            pause_length(ns)
        ),
    }
}

/// Formats the length of a pause.
fn pause_length(ns: u64) -> String {
    format!("{:.1} ms", ns as f64 / 1e6)
}

fn longest_pause(evidence: &EvidenceIndex) -> u64 {
    let copies = evidence.collections.iter().flat_map(|one| &one.nodes);
    copies.map(|copy| copy.stopped_ns).max().unwrap_or_default()
}

fn release_and_flags(load: &NodeProcess) -> String {
    match load.flags.as_str() {
        "" => load.release.clone(),
        flags => format!("{}, {flags}", load.release),
    }
}

fn sidecar_state(state: &SidecarCopy) -> String {
    if state.file.is_none() {
        return "no sidecar".to_owned();
    }
    let (storage, raft) = state.active;
    let mut parts = vec![format!(
        "storage key {storage} at epoch {}, raft key {raft}",
        state.epoch
    )];
    if state.storage_on {
        parts.push("values encrypted".to_owned());
    }
    if state.raft_cutover > 0 {
        parts.push(format!("log encrypted after index {}", state.raft_cutover));
    }
    parts.join(", ")
}

/// Returns the events of all nodes in chronological order.
fn node_events(view: &View, evidence: &EvidenceIndex) -> Vec<NodeEvent> {
    let mut all = Vec::new();
    let mut add = |time_ns, node: &str, what: String, is_stop| {
        all.push(NodeEvent {
            time_ns,
            node: node.to_owned(),
            what,
            is_stop,
        });
    };
    for load in &evidence.loads {
        let start_label = format!(
            "started with release {} (pid {})",
            release_and_flags(load),
            load.pid
        );
        add(load.begun_ns, &load.node, start_label, false);
        if let Some(ended_ns) = load.ended_ns {
            let exit_label = load.ending.as_deref().unwrap_or("exited");
            add(ended_ns, &load.node, exit_label.to_owned(), false);
        }
    }
    for state in &evidence.sidecars {
        let what = format!("sidecar: {}", sidecar_state(state));
        add(state.time_ns, &state.node, what, false);
    }
    for collection in &evidence.collections {
        for copy in collection.nodes.iter().filter(|copy| copy.stopped_ns > 0) {
            add(
                copy.time_ns,
                &copy.node,
                copied(copy, &collection.why),
                false,
            );
        }
    }
    let outcomes = view.collected.events.outcomes.iter();
    for outcome in outcomes
        .filter(|one| one.is_halt_or_rejection())
        .map(|one| &one.event)
    {
        let Some(node) = outcome.node else {
            continue;
        };
        let what = format!("{}: {}", outcome.observed, outcome.evidence);
        let what = shortened(&what, TEXT_LENGTH);
        add(outcome.time_ns, &view.run.node_name(node), what, true);
    }
    all.sort_by_key(|event| event.time_ns);
    all
}

fn table(events: &[NodeEvent]) -> Html {
    html! {
        table {
            thead { tr {
                th.num scope="col" { "Time" } th scope="col" { "Node" } th scope="col" { "Event" }
            } }
            tbody {
                @for event in events.iter().take(EVENTS_SHOWN) {
                    tr {
                        td.num { (timestamp(event.time_ns)) }
                        td { (event.node) }
                        td.wrap { @if event.is_stop { "✗ " } (event.what) }
                    }
                }
            }
        }
        @if let Some(hidden @ 1..) = events.len().checked_sub(EVENTS_SHOWN) {
            p.soft { "And " (hidden) " more in evidence/evidence.json." }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_reports_pause_length() {
        let copy = |state: &str, stopped_ns| NodeCopy {
            node: "n1".to_owned(),
            folder: String::new(),
            raft_id: "n1".to_owned(),
            time_ns: 5,
            state: state.to_owned(),
            stopped_ns,
            pid: None,
        };
        assert_eq!(
            copied(&copy("stopped", 12_340_000), "after fault 3 (kill)"),
            "paused for 12.3 ms while its files were copied (after fault 3 (kill))"
        );
        assert_eq!(
            copied(&copy("down", 0), "n1 went down"),
            "files copied (n1 went down): down"
        );
    }
}

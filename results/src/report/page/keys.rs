//! The chart of encryption keys over time. Below the faults, each node has a lane that shows its processes, its sidecar
//! state, and the times at which it refused to start or halted.

use keyquake_audit::{EvidenceIndex, NodeCopy, ProcessLoad, SidecarCopy};
use maud::{Markup, html};

use super::View;
use super::chart::{self, round, swatch};
use super::timeline::TimeChart;
use crate::report::describe::{shortened, timestamp};

const LANE: f64 = 56.0;
/// The vertical offsets of the process bar and the sidecar bar within a node's lane.
const PROCESS: f64 = 6.0;
const SIDECAR: f64 = 28.0;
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

/// Renders the chart and its table, or nothing if no evidence was collected.
pub fn section(view: &View) -> Markup {
    let Some(evidence) = view.evidence.filter(|evidence| !evidence.loads.is_empty()) else {
        return html! {};
    };
    let events = node_events(view, evidence);
    html! {
        section aria-labelledby="keys" {
            h2 id="keys" { "Keys over time" }
            figure {
                figcaption {
                    span.soft {
                        "Each node has a lane. The upper bar shows its processes, with their release and flags. "
                        "The lower bar shows its sidecar state, and a vertical line marks each change. "
                        "✗ means that the node refused to start or halted. A tick at the bottom marks when its "
                        "files were copied, and the tick's width shows how long the node was paused. "
                        "Copies: " (evidence.collections.len()) ", "
                        (format!("{:.1} MB", evidence.bytes as f64 / 1e6)) " in total; longest pause: "
                        (pause_length(longest_pause(evidence))) "."
                    }
                }
                ul.legend {
                    @for (class, name) in [
                        ("key-none", "no keys"), ("key-first", "keys, data unencrypted"),
                        ("key-storage", "values encrypted"), ("key-raft", "values and log encrypted"),
                    ] { li { (swatch(class)) (name) } }
                }
                (diagram(view, evidence, &events))
                details {
                    summary { "Events as a table" }
                    div.scroll { (table(&events)) }
                }
                @if !evidence.lost.is_empty() {
                    p { "Not collected: " (evidence.lost.join("; ")) }
                }
            }
        }
    }
}

fn diagram(view: &View, evidence: &EvidenceIndex, events: &[NodeEvent]) -> Markup {
    let time = TimeChart::compact(view.run, view.collected);
    let top = time.top() + 6.0;
    let nodes = nodes(evidence);
    let bottom = top + nodes.len() as f64 * LANE;
    let name = format!(
        "Releases, sidecar states and failed starts of {} over {}. The table below has the same data.",
        crate::counted(nodes.len() as u64, "node"),
        chart::clock(time.duration_s())
    );
    let lanes = html! {
        @for (position, node) in nodes.iter().enumerate() {
            (lane(evidence, node, &time, top + position as f64 * LANE, view.collected.end_ns, events))
        }
    };
    time.render("img", &name, top..bottom, &lanes)
}

/// Returns the sorted names of the nodes that ran.
fn nodes(evidence: &EvidenceIndex) -> Vec<&str> {
    let mut nodes: Vec<&str> = evidence.loads.iter().map(|load| &*load.node).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn lane(
    evidence: &EvidenceIndex,
    node: &str,
    time: &TimeChart,
    top: f64,
    end_ns: u64,
    events: &[NodeEvent],
) -> Markup {
    let loads = evidence.loads.iter().filter(|load| load.node == node);
    let states: Vec<_> = evidence
        .sidecars
        .iter()
        .filter(|state| state.node == node)
        .collect();
    let ends = states
        .iter()
        .skip(1)
        .map(|state| state.time_ns)
        .chain([end_ns]);
    let copies = evidence.collections.iter().filter_map(|collection| {
        let copy = collection.nodes.iter().find(|copy| copy.node == node)?;
        Some((copy, collection.why.as_str()))
    });
    let stops = events
        .iter()
        .filter(|event| event.is_stop && event.node == node);
    html! {
        (time.label(node, top + 26.0))
        (time.rule("lane", top + LANE))
        @for load in loads {
            (time.bar("load", &release_and_flags(load), &release_and_flags(load), load.begun_ns..load.ended_ns.unwrap_or(end_ns), top + PROCESS))
        }
        @for (state, until) in states.iter().zip(ends) {
            @let (class, name) = phase(state);
            (time.bar(class, name, &sidecar_state(state), state.time_ns..until, top + SIDECAR))
        }
        @for state in states.iter().skip(1) {
            path.key-change d=(format!("M{:.1} {}v{}", time.x(state.time_ns), top + SIDECAR - 3.0, TimeChart::BAR_HEIGHT + 6.0)) {}
        }
        @for (copy, why) in copies {
            @let (from, to) = (time.x(copy.time_ns), time.x(copy.time_ns + copy.stopped_ns));
            path.copied d=(format!("M{from:.1} {}v4h{:.1}v-4", top + LANE - 5.0, to - from)) {
                title { (copied(copy, why)) }
            }
        }
        @for stop in stops {
            text.stop x=(round(time.x(stop.time_ns))) y=(top + PROCESS + 13.0) text-anchor="middle" {
                title { (stop.what) } "✗"
            }
        }
    }
}

/// Describes a copy of a node's files, including how long the node was paused for it.
fn copied(copy: &NodeCopy, why: &str) -> String {
    match copy.stopped_ns {
        0 => format!("files copied ({why}): {}", copy.stood),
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

fn release_and_flags(load: &ProcessLoad) -> String {
    match load.flags.as_str() {
        "" => load.release.clone(),
        flags => format!("{}, {flags}", load.release),
    }
}

fn phase(state: &SidecarCopy) -> (&'static str, &'static str) {
    match state {
        _ if state.file.is_none() => ("key-none", "no sidecar"),
        _ if state.raft_cutover > 0 => ("key-raft", "log encrypted"),
        _ if state.storage_on => ("key-storage", "values encrypted"),
        _ if state.active != (0, 0) => ("key-first", "keys"),
        _ => ("key-none", "no keys"),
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

fn table(events: &[NodeEvent]) -> Markup {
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
            stood: state.to_owned(),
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

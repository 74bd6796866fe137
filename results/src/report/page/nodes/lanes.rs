//! The contents of the timeline, independent of its layout.

use std::ops::Range;

use keyquake_audit::SidecarCopy;
use keyquake_record::{FaultInterval, FaultStep, fault_number};
use keyquake_rollout::{Call, Outcome, UNNAMED_RELEASE};

use super::shapes::{LaneBar, LaneMark, LaneSymbol};
use super::{processes, violations};
use crate::report::describe::{fault_tooltip, rounded_seconds};
use crate::report::page::View;
use crate::report::sources::PlannedEffect;

/// The colors of successive keys.
pub const KEY_CLASSES: [&str; 4] = ["key-a", "key-b", "key-c", "key-d"];

/// Returns the ID of a sidecar's active key for one purpose, and whether data is being encrypted with it.
type ActiveKey = fn(&SidecarCopy) -> (u32, bool);

const PURPOSES: [(&str, ActiveKey); 2] = [
    ("storage", |state| (state.active.0, state.storage_on)),
    ("Raft", |state| (state.active.1, state.raft_cutover > 0)),
];

pub struct RunLanes {
    pub violations: Vec<LaneMark>,
    /// The rotations, and the other steps that concern the whole cluster.
    pub cluster: Vec<LaneMark>,
    pub nodes: Vec<NodeLane>,
}

pub struct NodeLane {
    pub name: String,
    /// The faults and steps that targeted the node, ordered by their start.
    pub faults: Vec<LaneBar>,
    /// The release and the role of the node while it ran.
    pub processes: Vec<LaneBar>,
    /// The kills, halts and crashes.
    pub stops: Vec<LaneMark>,
    /// A named row for each kind of key.
    pub keys: Vec<(&'static str, Vec<LaneBar>)>,
}

impl RunLanes {
    pub fn of(view: &View) -> Self {
        let lane = |node| NodeLane {
            name: view.run.node_name(node),
            faults: fault_bars(view, node),
            processes: process_bars(view, node),
            stops: stops(view, node),
            keys: key_rows(view, node),
        };
        let faults = view.collected.faults();
        RunLanes {
            violations: violations::marks(view),
            cluster: faults
                .filter_map(|fault| cluster_mark(view, fault))
                .collect(),
            nodes: (0..view.run.nodes.len() as u16).map(lane).collect(),
        }
    }
}

fn period(time: &Range<u64>) -> String {
    format!(
        "{} to {}",
        rounded_seconds(time.start),
        rounded_seconds(time.end)
    )
}

fn cluster_mark(view: &View, fault: &FaultInterval) -> Option<LaneMark> {
    let response = view.collected.events.response(fault.position);
    let is_accepted = response.is_none_or(|one| one.observed == Some(Outcome::Accepted));
    let has_rotated = match &fault.facts.rotation {
        Some(rotation) => rotation.key_changed == Some(true),
        None => fault.was_effective() && is_accepted,
    };
    let rotation = if has_rotated {
        LaneSymbol::Rotation
    } else {
        LaneSymbol::UnprovenRotation
    };
    let (symbol, labels): (_, &[&str]) = match view.sources.effect(fault) {
        PlannedEffect::Call(Call::RotateStorage) => (rotation, &["rotate storage key", "storage"]),
        PlannedEffect::Call(Call::RotateRaft) => (rotation, &["rotate Raft key", "Raft"]),
        PlannedEffect::NextKey | PlannedEffect::OnlineRotation => (rotation, &["rotate key"]),
        PlannedEffect::Call(Call::EnableStorageEnvelope) => {
            (LaneSymbol::Call, &["encrypt storage"])
        }
        PlannedEffect::Call(Call::EnableRaftEnvelope) => (LaneSymbol::Call, &["encrypt Raft log"]),
        PlannedEffect::Call(call) => (LaneSymbol::Call, &[(*call).into()]),
        PlannedEffect::OtherStep if fault.nodes.is_empty() => {
            (LaneSymbol::Call, &[&fault.facts.kind])
        }
        _ => return None,
    };
    // A step may wait before it sends its request, and a kill delays the response.
    let (from_ns, until_ns) = (
        fault.start_ns(),
        response.map_or(fault.start_ns(), |one| one.event.time_ns),
    );
    let kills = (view.collected.faults())
        .filter(|other| other.start_ns() < until_ns && other.end_ns() >= Some(from_ns))
        .filter_map(|other| killed_ns(view, other, *other.nodes.first()?))
        .filter(|ns| (from_ns..until_ns).contains(ns));
    let suffix = match response.and_then(|one| one.observed.as_ref()) {
        Some(Outcome::Refused(_)) => " (rejected)",
        _ if !fault.was_effective() => " (no effect)",
        _ => "",
    };
    let response = response.map(|one| format!("; response: {}", one.event.observed));
    Some(LaneMark {
        time_ns: kills.min().unwrap_or(until_ns),
        symbol,
        labels: labels
            .iter()
            .map(|label| format!("{label}{suffix}"))
            .collect(),
        tooltip: fault_tooltip(Some(view.run), fault) + &response.unwrap_or_default(),
    })
}

/// Returns when a fault killed a node. The exit may have been observed before the fault confirmed it.
fn killed_ns(view: &View, fault: &FaultInterval, node: u16) -> Option<u64> {
    if *view.sources.effect(fault) != PlannedEffect::Kill || !fault.nodes.contains(&node) {
        return None;
    }
    let (name, confirmed_ns) = (
        view.run.node_name(node),
        fault.time_of(FaultStep::Effective)?,
    );
    let exits = (view.sources.evidence.loads.iter())
        .filter(|process| process.node == name)
        .filter_map(|process| process.ended_ns)
        .filter(|ns| (fault.start_ns()..confirmed_ns).contains(ns));
    Some(exits.max().unwrap_or(confirmed_ns))
}

/// Returns whether a fault belongs in a node's lane. A partition lists all nodes, but if one of them is at an end of
/// every cut link, only that node is affected.
fn affects(fault: &FaultInterval, node: u16) -> bool {
    let is_on_every_cut =
        |node: &u16| (fault.facts.cuts.iter()).all(|(from, to)| from == node || to == node);
    fault.nodes.contains(&node)
        && (is_on_every_cut(&node) || !fault.nodes.iter().any(is_on_every_cut))
}

fn fault_bars(view: &View, node: u16) -> Vec<LaneBar> {
    let bar = |fault: &FaultInterval| {
        // A fault may wait a long time for its trigger, whereas a step is effective only once it is complete.
        let effective_ns = fault.time_of(FaultStep::Effective);
        let (class, from_ns) = match view.sources.effect(fault) {
            PlannedEffect::Call(_) => return None,
            _ if !fault.was_effective() => ("band-armed", fault.start_ns()),
            PlannedEffect::Kill | PlannedEffect::Shutdown | PlannedEffect::OtherFault => {
                ("fault", killed_ns(view, fault, node).or(effective_ns)?)
            }
            _ => ("step", fault.start_ns()),
        };
        let until_ns = fault.end_ns().or(fault.time_of(FaultStep::Ineffective));
        let (number, kind) = (fault_number(fault.position), &fault.facts.kind);
        Some(LaneBar {
            time: from_ns..until_ns.unwrap_or(view.collected.end_ns),
            class,
            labels: vec![format!("{number} {kind}"), kind.clone(), number.to_string()],
            tooltip: fault_tooltip(Some(view.run), fault),
        })
    };
    let faults = view.collected.faults().filter(|fault| affects(fault, node));
    let mut bars = Vec::from_iter(faults.filter_map(bar));
    bars.sort_by_key(|bar| bar.time.start);
    bars
}

fn process_bars(view: &View, node: u16) -> Vec<LaneBar> {
    let joined = |parts: &[&str], separator| {
        Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(separator)
    };
    let mut bars = Vec::new();
    for process in processes::uptimes(view, node) {
        let release = match process.release.as_str() {
            UNNAMED_RELEASE => "",
            release => release,
        };
        for (time, is_leader) in processes::roles(view, node, &process.time) {
            let (class, role) = if is_leader {
                ("leader", "leader")
            } else {
                ("running", "")
            };
            let state = joined(&[class, release, &process.flags], ", ");
            bars.push(LaneBar {
                class,
                labels: vec![joined(&[release, role], " "), release.to_owned()],
                tooltip: format!("{}, {}: {state}", view.run.node_name(node), period(&time)),
                time,
            });
        }
    }
    bars
}

fn stops(view: &View, node: u16) -> Vec<LaneMark> {
    let events = &view.collected.events;
    let mark = |symbol, time_ns, tooltip| LaneMark {
        time_ns,
        symbol,
        labels: Vec::new(),
        tooltip,
    };
    let stop = |time_ns, what: &str| {
        let tooltip = format!(
            "{}, {}: {what}",
            view.run.node_name(node),
            rounded_seconds(time_ns)
        );
        mark(LaneSymbol::Stop, time_ns, tooltip)
    };
    let kills = view.collected.faults().filter_map(|fault| {
        let time_ns = killed_ns(view, fault, node)?;
        let mut tooltip = fault_tooltip(Some(view.run), fault);
        let rotations = (view.collected.faults())
            .filter(|step| step.start_ns() <= time_ns && step.end_ns() >= Some(fault.start_ns()))
            .filter_map(|step| step.facts.rotation.as_ref());
        for kill in rotations
            .flat_map(|rotation| &rotation.kills)
            .filter(|kill| kill.node == node)
        {
            tooltip += &format!("; during a rotation, {kill}");
        }
        Some(mark(LaneSymbol::Kill, time_ns, tooltip))
    });
    let halts = (events.outcomes.iter())
        .filter(|one| one.is_halt_or_rejection() && one.event.node == Some(node))
        .map(|one| stop(one.event.time_ns, &one.event.observed));
    let crashes = (events.exits.iter())
        .filter(|(exit, _)| exit.node == node)
        .map(|(exit, facts)| stop(exit.time_ns, &facts.description));
    kills.chain(halts).chain(crashes).collect()
}

fn key_rows(view: &View, node: u16) -> Vec<(&'static str, Vec<LaneBar>)> {
    if !view.sources.evidence.sidecars.is_empty() {
        let row = |(purpose, active)| (purpose, sidecar_keys(view, node, purpose, active));
        return PURPOSES.map(row).into();
    }
    let store_keys = view.sources.evidence.store_keys.as_ref();
    if let Some(versions) = store_keys.and_then(|keys| keys.versions.as_ref()) {
        let name = view.run.node_name(node);
        let mut reports = Vec::from_iter(versions.iter().filter(|one| one.node == name));
        reports.dedup_by_key(|one| one.version);
        let ends = reports
            .iter()
            .skip(1)
            .map(|one| one.from_ns)
            .chain([view.collected.end_ns]);
        let bars = reports
            .iter()
            .zip(ends)
            .filter(|(one, until_ns)| one.from_ns < *until_ns)
            .map(|(one, until_ns)| {
                key_bar(
                    &name,
                    one.from_ns..until_ns,
                    one.version,
                    one.version as usize,
                )
            });
        return vec![("key", bars.collect())];
    }
    if !view.sources.effects.contains(&PlannedEffect::NextKey) {
        return Vec::new();
    }
    // The store receives its key at startup, so the keys are numbered in the order of their use.
    let restarts = (view.collected.faults())
        .filter(|fault| *view.sources.effect(fault) == PlannedEffect::NextKey)
        .filter_map(|fault| processes::started_ns(view, fault, node));
    let mut edges = Vec::from_iter(restarts.chain([0, view.collected.end_ns]));
    edges.sort_unstable();
    let bars = edges.windows(2).enumerate().map(|(index, edges)| {
        key_bar(
            &view.run.node_name(node),
            edges[0]..edges[1],
            index as u32 + 1,
            index,
        )
    });
    vec![("key", bars.collect())]
}

fn sidecar_keys(view: &View, node: u16, purpose: &str, active: ActiveKey) -> Vec<LaneBar> {
    let (name, sidecars) = (view.run.node_name(node), &view.sources.evidence.sidecars);
    // A key has the same color on all nodes, so that a node that lags behind stands out.
    let mut used = Vec::new();
    for (id, is_used) in sidecars.iter().map(active) {
        if is_used && !used.contains(&id) {
            used.push(id);
        }
    }
    let mut states = Vec::from_iter(sidecars.iter().filter(|state| state.node == name));
    states.dedup_by_key(|state| active(state));
    let ends = states.iter().skip(1).map(|state| state.time_ns);
    let mut bars = Vec::new();
    for (state, until_ns) in states.iter().zip(ends.chain([view.collected.end_ns])) {
        let (id @ 1.., is_used) = active(state) else {
            continue;
        };
        let color = used.iter().position(|other| *other == id).unwrap_or(0);
        let mut bar = key_bar(
            &format!("{name} {purpose}"),
            state.time_ns..until_ns,
            id,
            color,
        );
        if !is_used {
            bar.class = "key-unused";
            bar.tooltip += ", not encrypting yet";
        }
        bars.push(bar);
    }
    bars
}

fn key_bar(row: &str, time: Range<u64>, id: u32, color: usize) -> LaneBar {
    let short = if id < 10_000 {
        id.to_string()
    } else {
        format!("…{:03}", id % 1000)
    };
    LaneBar {
        class: KEY_CLASSES[color % KEY_CLASSES.len()],
        labels: vec![format!("key {short}"), short],
        tooltip: format!("{row}, {}: key {id}", period(&time)),
        time,
    }
}

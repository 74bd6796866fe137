//! Finds the periods in which a fault kept a node down, paused or partitioned from the majority.

use std::collections::BTreeSet;

use keyquake_nemesis::{FAULTS, FaultKind};
use keyquake_operator::MEMBER;
use keyquake_record::{Downtime, FaultInterval, FaultStep, RecordedRun};

pub(super) const MS: u64 = 1_000_000;

/// The end of a fault is recorded only after it has been verified, so the fault may have ended this much earlier.
const END_MARGIN_NS: u64 = 300 * MS;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeState {
    Crashed,
    ShutDown,
    Paused,
    Partitioned,
}

/// A period in which one fault cut off one node.
#[derive(Clone, Copy)]
pub(super) struct Cutoff {
    pub node: u16,
    pub state: NodeState,
    /// The node was cut off between this time and `effective_ns`.
    pub armed_ns: u64,
    pub effective_ns: u64,
    /// The last time at which the node is known to have been in this state.
    pub until_ns: u64,
    /// When healing finished, including any wait for the node to serve requests.
    pub healed_ns: u64,
}

impl Cutoff {
    pub fn covers(&self, time_ns: u64) -> bool {
        self.effective_ns <= time_ns && time_ns <= self.until_ns
    }
}

impl NodeState {
    pub fn has_process(self) -> bool {
        matches!(self, Self::Paused | Self::Partitioned)
    }
}

/// Returns the cutoffs of a run in the order in which they took effect. `nodes` is the initial number of members.
pub(super) fn cutoffs(run: &RecordedRun, nodes: u16) -> Vec<Cutoff> {
    let mut cutoffs = Vec::new();
    for fault in run.timeline.faults.values() {
        let (Some(kind), Some(effective_ns)) =
            (kind_of(fault), fault.time_of(FaultStep::Effective))
        else {
            continue;
        };
        let members = BTreeSet::from_iter((0..nodes).chain(changed_members(run, effective_ns)));
        let healed_ns = fault.end_ns().unwrap_or(run.timeline.end_ns);
        let ended_ns = fault.time_of(FaultStep::Ineffective).unwrap_or(healed_ns);
        for &node in &fault.nodes {
            let state = if kind.is_crash {
                NodeState::Crashed
            } else if kind.stops_nodes() && kind.terminates_nodes {
                NodeState::ShutDown
            } else if kind.stops_nodes() {
                NodeState::Paused
            } else if is_partitioned(fault, node, &members) {
                NodeState::Partitioned
            } else {
                continue;
            };
            // Only the probe shows when a process exited or was restarted.
            let downtime = downtimes(run, node).find(|down| down.until_ns > effective_ns);
            let changed_ns = if state.has_process() {
                downtime.map_or(u64::MAX, |down| down.from_ns)
            } else {
                downtime
                    .filter(|down| down.from_ns <= effective_ns)
                    .map_or(0, |down| down.until_ns)
            };
            cutoffs.push(Cutoff {
                node,
                state,
                armed_ns: fault.start_ns(),
                effective_ns,
                until_ns: ended_ns
                    .min(changed_ns)
                    .saturating_sub(END_MARGIN_NS)
                    .max(effective_ns),
                healed_ns,
            });
        }
    }
    cutoffs.sort_by_key(|cutoff| cutoff.effective_ns);
    cutoffs
}

/// Returns the kind of a fault, or `None` for an operator step.
pub(super) fn kind_of(fault: &FaultInterval) -> Option<&'static FaultKind> {
    FAULTS
        .iter()
        .copied()
        .find(|kind| kind.name == fault.facts.kind)
}

/// Returns the nodes that may have joined or left the cluster by this time.
pub(super) fn changed_members(run: &RecordedRun, time_ns: u64) -> impl Iterator<Item = u16> {
    run.timeline
        .faults
        .values()
        .filter(move |step| step.facts.kind == MEMBER.name && step.start_ns() < time_ns)
        .flat_map(|step| step.nodes.iter().copied())
}

/// Returns the periods in which the node had no process, oldest first.
pub(super) fn downtimes(run: &RecordedRun, node: u16) -> impl Iterator<Item = &Downtime> {
    run.observations
        .probes
        .iter()
        .flat_map(|probes| &probes.downtimes)
        .filter(move |down| down.node == node)
}

/// Returns whether the fault leaves a node reachable for clients, but without two-way links to a majority.
fn is_partitioned(fault: &FaultInterval, node: u16, members: &BTreeSet<u16>) -> bool {
    let cuts = match &fault.facts.impaired {
        Some(links) if links.blocks_all && !links.with_clients.contains(&node) => {
            &links.between_nodes
        }
        Some(_) => return false,
        None => &fault.facts.cuts,
    };
    let is_connected =
        |peer: &&u16| !cuts.contains(&(node, **peer)) && !cuts.contains(&(**peer, node));
    members.iter().filter(is_connected).count() * 2 <= members.len()
}

//! When each node ran, with which release, and when it was the leader.

use std::ops::Range;

use keyquake_record::{FaultInterval, FaultStep, SubjectKind};
use keyquake_rollout::Outcome;

use crate::report::page::View;
use crate::report::sources::PlannedEffect;

/// Only changes of the leader are recorded. A leader that restarts is taken to be reelected if no other leader is
/// observed within this time.
const ELECTION_NS: u64 = 5_000_000_000;

/// The lifetime of one process.
pub struct Uptime {
    pub time: Range<u64>,
    pub release: String,
    /// The encryption flags, if they were recorded.
    pub flags: String,
}

/// Returns the processes of a node in order. Only runs with encryption keys record them. For other runs, they follow
/// from the faults, the steps and the probe.
pub fn uptimes(view: &View, node: u16) -> Vec<Uptime> {
    let (recorded, end_ns) = (&view.sources.evidence.loads, view.collected.end_ns);
    if !recorded.is_empty() {
        let name = view.run.node_name(node);
        let of_node = recorded.iter().filter(|process| process.node == name);
        return Vec::from_iter(of_node.map(|process| Uptime {
            time: process.begun_ns..process.ended_ns.unwrap_or(end_ns),
            release: process.release.clone(),
            flags: process.flags.clone(),
        }));
    }
    let mut downtimes = downtimes(view, node);
    downtimes.sort_by_key(|time| time.start);
    downtimes.push(end_ns..end_ns);
    let (mut uptimes, mut from_ns) = (Vec::new(), 0);
    for down in downtimes {
        if from_ns < down.start {
            uptimes.push(Uptime {
                time: from_ns..down.start,
                release: release_before(view, node, down.start),
                flags: String::new(),
            });
        }
        from_ns = from_ns.max(down.end);
    }
    uptimes
}

/// Returns the periods in which a node had no process. They may overlap, and are empty for a restart of unknown length.
fn downtimes(view: &View, node: u16) -> Vec<Range<u64>> {
    let faults = || {
        view.collected
            .faults()
            .filter(|fault| fault.nodes.contains(&node))
    };
    let starts = Vec::from_iter(faults().filter_map(|fault| started_ns(view, fault, node)));
    let until_next_start = |from_ns: u64| {
        let next = starts.iter().copied().filter(|ns| *ns > from_ns).min();
        from_ns..next.unwrap_or(view.collected.end_ns)
    };
    let mut observed = Vec::new();
    if let Some(probes) = &view.sources.evidence.probes {
        for down in probes.downtimes.iter().filter(|down| down.node == node) {
            observed.push(down.from_ns..down.until_ns);
            if down.until_ns == probes.until_ns {
                observed.push(until_next_start(down.until_ns));
            }
        }
    }
    let mut inferred = Vec::new();
    if usize::from(node + view.sources.spares) >= view.run.nodes.len() {
        inferred.push(until_next_start(0));
    }
    let exits = view.collected.events.exits.iter().map(|(exit, _)| exit);
    inferred.extend(
        exits
            .filter(|exit| exit.node == node)
            .map(|exit| until_next_start(exit.time_ns)),
    );
    for fault in faults() {
        let until_ns = fault.end_ns().unwrap_or(u64::MAX);
        if observed
            .iter()
            .any(|down| down.start <= until_ns && down.end >= fault.start_ns())
        {
            continue;
        }
        inferred.extend(match view.sources.effect(fault) {
            PlannedEffect::Kill | PlannedEffect::Shutdown | PlannedEffect::Remove => {
                fault.time_of(FaultStep::Effective).map(until_next_start)
            }
            _ => started_ns(view, fault, node).map(|ns| ns..ns),
        });
    }
    [observed, inferred].concat()
}

/// Returns when a node served requests again after a fault or step had started it.
pub fn started_ns(view: &View, fault: &FaultInterval, node: u16) -> Option<u64> {
    if !fault.nodes.contains(&node) {
        return None;
    }
    match view.sources.effect(fault) {
        PlannedEffect::Kill | PlannedEffect::Shutdown => fault.time_of(FaultStep::Healed),
        PlannedEffect::Start { .. } | PlannedEffect::NextKey => {
            let mut starts = (view.collected.events.outcomes.iter())
                .filter(|one| one.event.fault == fault.position)
                .filter(|one| one.facts.subject.kind == SubjectKind::Start)
                .peekable();
            if starts.peek().is_none() {
                return fault.time_of(FaultStep::Effective);
            }
            let start = starts.find(|one| one.event.node == Some(node))?;
            (start.observed == Some(Outcome::Serves)).then_some(start.event.time_ns)
        }
        _ => None,
    }
}

fn release_before(view: &View, node: u16, time_ns: u64) -> String {
    let changes = view.collected.faults().filter_map(|fault| {
        let PlannedEffect::Start { release } = view.sources.effect(fault) else {
            return None;
        };
        Some((started_ns(view, fault, node)?, release.as_ref()?))
    });
    let last = changes.filter(|(since_ns, _)| *since_ns < time_ns).max();
    let initial = view
        .run
        .nodes
        .get(usize::from(node))
        .map(|info| &info.release);
    last.map(|(_, release)| release)
        .or(initial)
        .cloned()
        .unwrap_or_default()
}

/// Splits the lifetime of a process into periods, each with whether the node was the leader.
pub fn roles(view: &View, node: u16, process: &Range<u64>) -> Vec<(Range<u64>, bool)> {
    let (name, changes) = (view.run.node_name(node), &view.sources.evidence.leaders);
    let ends = changes.iter().skip(1).map(|change| change.time_ns);
    let (mut periods, mut from_ns) = (Vec::new(), process.start);
    for (change, until_ns) in changes.iter().zip(ends.chain([u64::MAX])) {
        let led = change.time_ns.max(process.start)..until_ns.min(process.end);
        let is_deposed = change.time_ns < process.start && until_ns < process.start + ELECTION_NS;
        if change.node == name && !led.is_empty() && !is_deposed {
            periods.push((from_ns..led.start, false));
            from_ns = led.end;
            periods.push((led, true));
        }
    }
    periods.push((from_ns..process.end, false));
    periods.retain(|(time, _)| !time.is_empty());
    periods
}

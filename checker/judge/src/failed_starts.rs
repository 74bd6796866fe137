//! DUR: acknowledged data is unreadable if no node can start from its files any more.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{
    InvariantVerdict, NodeStart, Observations, Timeline, Verdict, Violation, counted,
};

use crate::expectations::Expectations;
use crate::judgement::Judgement;
use crate::run::violated;

/// Returns a verdict if the last start of every node failed, and another invariant blames the store for that.
pub(crate) fn check(
    result: &Judgement,
    timeline: &Timeline,
    observed: &Observations,
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let end_ns = timeline.read_back_ns?;
    let has = |id: Invariant, verdict| {
        result
            .invariants
            .iter()
            .any(|one| one.id == id && one.verdict == verdict)
    };
    let is_blamed =
        has(Invariant::RolRestart, Verdict::Violated) || has(Invariant::Avail, Verdict::Violated);
    let is_excused = timeline.ends_in_outage || !expectations.damaged_nodes.is_empty();
    let latest = BTreeMap::from_iter(observed.starts.iter().map(|start| (start.node, start)));
    let has_failed = |start: &&NodeStart| {
        let starved = observed.starved.iter();
        let starved_ns: u64 = starved
            .map(|time| {
                time.until_ns
                    .saturating_sub(time.from_ns.max(start.from_ns))
            })
            .sum();
        let is_hung =
            start.until_ns.is_none() && 2 * starved_ns < end_ns.saturating_sub(start.from_ns);
        !start.was_ready && (start.has_failed || is_hung)
    };
    let writes: u64 = result
        .stats
        .workloads
        .values()
        .map(|one| one.ok_writes)
        .sum();
    let time_ns = latest.values().map(|start| start.from_ns).max()?;
    if writes == 0
        || is_excused
        || !is_blamed
        || !latest.values().all(has_failed)
        || has(Invariant::Dur, Verdict::Valid)
    {
        return None;
    }
    let explanation = format!(
        "{} can no longer be read, because no node serves clients after its last start",
        counted(writes, "acknowledged write")
    );
    let violation = Violation {
        time_ns: Some(time_ns),
        ..Violation::of_node(Anomaly::Unreadable, None, explanation)
    };
    Some(violated(
        Invariant::Dur,
        "No node can start from its files".to_owned(),
        vec![violation],
    ))
}

//! Determines whether a run has too few successful operations for a verdict, and can still get enough.

use std::time::Duration;

use keyquake_judge::{Expectations, min_writes};
use keyquake_workloads::COMMANDS;

use crate::running_cluster::RunningCluster;

/// Describes each shortage of operations that the clients can make up for in the time that is `left`, with the position of
/// its workload.
pub(super) fn shortages(
    running: &RunningCluster,
    expectations: &Expectations,
    left: Duration,
) -> Vec<(Option<u16>, String)> {
    let (workloads, live) = (&running.plan.workloads, running.recorder.snapshot());
    let unserved = running.recorder.unserved();
    let has_outage = |position: u16| {
        unserved.iter().any(|one| {
            (one.workload, one.node, &one.command) == (position, None, &None)
                && one.failed_ns.is_some_and(|(first, last)| {
                    last - first > expectations.promises.recovery_bound_ns
                })
        })
    };
    let mut served = (0..)
        .zip(workloads)
        .filter(|(position, options)| options.name != &COMMANDS && !has_outage(*position));
    let of_workloads = served.clone().filter_map(|(position, options)| {
        let (mut ok, mut writes, mut rate) = (0, 0, 0.0);
        for (index, other) in workloads.iter().enumerate() {
            // The checker adds up the workloads of the same name in `history.kqh`.
            if index == usize::from(position)
                || other.name == options.name && options.name.model.is_none()
            {
                let counts = live.workloads.get(index);
                ok += counts.map_or(0, |counts| counts.ok);
                writes += counts.map_or(0, |counts| counts.ok_writes);
                rate += other.rate;
            }
        }
        let (wanted, wanted_writes) = expectations.min_operations(options.name.name);
        let missing = wanted
            .saturating_sub(ok)
            .max(wanted_writes.saturating_sub(writes));
        (missing > 0 && missing as f64 <= rate * left.as_secs_f64()).then(|| {
            (
                Some(position),
                format!(
                    "the {} workload has too few successful operations",
                    options.name
                ),
            )
        })
    });
    let mut all = Vec::from_iter(of_workloads);
    let writes: u64 = live.workloads.iter().map(|one| one.ok_writes).sum();
    // The margin covers the arrivals that are skipped until the clients have stopped.
    if writes < min_writes(running.load.skipped() * 5 / 4) && served.next().is_some() {
        all.push((
            None,
            "the reduced load has left too few successful writes".to_owned(),
        ));
    }
    all
}

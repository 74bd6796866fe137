//! Finds the workloads that have too few successful operations for a verdict, and can still get enough.

use std::time::Duration;

use keyquake_judge::Expectations;
use keyquake_workloads::COMMANDS;

use crate::running_cluster::RunningCluster;

/// Describes the first workload that needs more operations, and can send them in the time that is `left`.
pub(super) fn shortage(
    running: &RunningCluster,
    expectations: &Expectations,
    left: Duration,
) -> Option<String> {
    let (workloads, live) = (&running.plan.workloads, running.recorder.snapshot());
    let unserved = running.recorder.unserved();
    (0..).zip(workloads).find_map(|(position, options)| {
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
        let has_outage = unserved.iter().any(|one| {
            (one.workload, one.node, &one.command) == (position, None, &None)
                && one.failed_ns.is_some_and(|(first, last)| {
                    last - first > expectations.promises.recovery_bound_ns
                })
        });
        let can_catch_up =
            options.name != &COMMANDS && !has_outage && missing as f64 <= rate * left.as_secs_f64();
        (missing > 0 && can_catch_up).then(|| {
            format!(
                "the {} workload has too few successful operations",
                options.name
            )
        })
    })
}

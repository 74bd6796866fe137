//! Keeps the clients running after the planned end of a run, until its history can decide the verdict.
//!
//! That takes longer if the store has an [outage](outages), or if too few [operations] have succeeded. If only some
//! workloads are affected, the others slow down. Their load would cost CPU time, and could prolong the overtime.

mod operations;
mod outages;
mod stalls;

use std::time::Duration;

use keyquake_judge::{RecoveryStarts, recovery_starts};
use keyquake_record::RecordedRun;
use tokio::time::sleep;

pub use self::stalls::WorkloadWaits;
use crate::probe::Probe;
use crate::running_cluster::RunningCluster;
use crate::scheduling::DelayWatch;

/// The longest overtime, unless the recovery bound needs more.
pub(super) const LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The overtime after which its reason is reported to the observer.
const NOTICEABLE_NS: u64 = 2_000_000_000;

/// Returns when the clients may stop. Call it at the planned end, after the last fault has been healed.
pub async fn overtime(
    running: &RunningCluster,
    probe: &Probe,
    delays: &DelayWatch,
    waits: &WorkloadWaits,
    needs_operations: bool,
) {
    let planned_ns = running.now_ns();
    let expectations = keyquake_check::run_expectations(&running.plan, &RecordedRun::default());
    let limits = outages::Limits::new(planned_ns, running.system.facts().recovery_bound, LIMIT);
    probe.hurry();
    let starts = read_recovery_starts(running, probe).await;
    let (mut is_announced, mut polled_ns) = (false, planned_ns);
    loop {
        sleep(POLL_INTERVAL).await;
        let (now_ns, load) = (running.now_ns(), delays.load());
        let suspects = outages::suspects(running, probe, planned_ns).into_iter();
        let outages = suspects.filter(|one| {
            starts
                .get(&one.node)
                .is_some_and(|start_ns| limits.is_undecided(one, *start_ns, now_ns, &load))
        });
        let mut reasons = Vec::from_iter(outages.map(|one| (one.workload, one.to_string())));
        let waited = Duration::from_nanos(now_ns - std::mem::replace(&mut polled_ns, now_ns));
        waits.add(reasons.iter().map(|(workload, _)| *workload), waited);
        if let Some(left) = LIMIT
            .checked_sub(Duration::from_nanos(now_ns - planned_ns))
            .filter(|_| needs_operations)
        {
            reasons.extend(operations::shortages(running, &expectations, left));
        }
        running.load.slow_all_but(
            reasons
                .iter()
                .filter_map(|(workload, _)| *workload)
                .collect(),
        );
        let Some((_, reason)) = reasons.first() else {
            return;
        };
        if !is_announced && now_ns - planned_ns > NOTICEABLE_NS {
            is_announced = true;
            running.observer.note(&format!(
                "the run continues beyond its planned time, because {reason}"
            ));
        }
    }
}

/// Asks the availability checker which nodes must serve now, and since when.
async fn read_recovery_starts(running: &RunningCluster, probe: &Probe) -> RecoveryStarts {
    let events = running.recorder.timeline();
    let (path, plan, now_ns) = (
        running.history.clone(),
        running.plan.clone(),
        running.now_ns(),
    );
    // Open downtimes end with the log, so it must extend beyond the time in question.
    let probes = probe.log(now_ns + 1);
    let read = tokio::task::spawn_blocking(move || {
        let mut run = RecordedRun::with_events(&path, events, now_ns).ok()?;
        run.observations.probes = probes;
        let expectations = keyquake_check::run_expectations(&plan, &run);
        Some(recovery_starts(&run, &expectations, now_ns))
    });
    // The checker reports unreadable facts, and waiting would not repair them.
    read.await.ok().flatten().unwrap_or_default()
}

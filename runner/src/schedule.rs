//! Executes the entries of a plan, and suspends them before a [closing restart](super::closing_restart).

use std::pin::pin;
use std::time::Duration;

use keyquake_audit::{CatchUp, MemberService, ReplicaProgress};
use keyquake_nemesis::ScheduleReport;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::catch_up::wait_for_catch_up;
use super::overtime::LIMIT;
use super::running_cluster::RunningCluster;

/// How long the clients continue after the last fault or step, so that it is followed by reads and writes.
const TAIL: Duration = Duration::from_secs(2);
/// The time that requests in flight get to complete before a closing restart.
const DRAIN_TIME: Duration = Duration::from_millis(100);
/// How long the clients continue after a closing restart, whose nodes already serve by then.
const CLOSING_TAIL: Duration = Duration::from_millis(500);

/// Executes the plan's entries until `end_faults` becomes true. Also returns how long the clients must then continue, or
/// `None` if the closing restart was skipped, and the run is therefore over.
pub(super) async fn run_schedule<F: Future<Output = ()>>(
    running: &RunningCluster,
    overtime: impl Fn() -> F,
    end_faults: &watch::Sender<bool>,
) -> (ScheduleReport, Option<Duration>) {
    let started = Instant::now();
    let mut schedule = pin!(running.run_nemesis(end_faults.subscribe()));
    tokio::select! {
        biased;
        () = running.closing.due() => {}
        report = &mut schedule => {
            let tail = if running.plan.faults.is_empty() { Duration::ZERO } else { TAIL };
            return (report, Some(running.plan.time.saturating_sub(started.elapsed()).max(tail)));
        }
    }
    // The schedule makes no progress until it is polled again.
    let mut ended = end_faults.subscribe();
    let tail = tokio::select! {
        _ = ended.wait_for(|ended| *ended) => Some(TAIL),
        is_recovered = wait_for_recovery(running, overtime()) => is_recovered.then_some(CLOSING_TAIL),
    };
    if tail.is_none() {
        let note = "skipping the last restart, because the cluster has not recovered from the earlier faults";
        running.observer.note(note);
        end_faults.send_replace(true);
    }
    let report = schedule.await;
    running.load.limit_writes(None);
    (report, tail)
}

/// Waits as long as the run would have without the restart. Returns whether all members have caught up and serve.
async fn wait_for_recovery(running: &RunningCluster, overtime: impl Future<Output = ()>) -> bool {
    if let Some(finished) = running.closing.last_finished() {
        sleep_until(finished + TAIL).await;
    }
    let planned_end = Instant::now();
    overtime.await;
    if planned_end.elapsed() >= LIMIT {
        // The host is too slow for a verdict, and the restart would be followed by as much overtime again.
        return false;
    }
    // A replay may still have to reach the number of writes that it recorded for the restart.
    let last = running.plan.faults.last();
    if last.is_some_and(|restart| restart.progress.writes.is_none()) {
        // Further requests would cost CPU time, and most of them would find their node down.
        running.load.limit_writes(Some(0));
        sleep(DRAIN_TIME).await;
    }
    let evidence = wait_for_catch_up(running).await;
    let mut groups = evidence.settled.iter().chain(&evidence.further_groups);
    groups.all(is_recovered)
}

fn is_recovered(group: &CatchUp) -> bool {
    let serves = |service: &MemberService| {
        service.ended.is_none() && service.protocols.values().all(Option::is_none)
    };
    let has_caught_up =
        |node: &ReplicaProgress| node.excused.is_some() || node.applied >= Some(group.index);
    (group.nodes.iter()).all(|node| has_caught_up(node) && node.service.as_ref().is_none_or(serves))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_lags_or_does_not_serve_has_not_recovered() {
        let exited = MemberService {
            ended: Some("exited with code 1".to_owned()),
            ..MemberService::default()
        };
        for (applied, is_excused, service, expected) in [
            (Some(7), false, Some(MemberService::default()), true),
            (Some(6), false, None, false),
            (None, false, None, false),
            (None, true, None, true),
            (None, true, Some(exited), false),
        ] {
            let group = CatchUp {
                index: 7,
                waited_ns: 0,
                until_ns: None,
                nodes: vec![ReplicaProgress {
                    node: "n1".to_owned(),
                    applied,
                    moved: false,
                    excused: is_excused.then(String::new),
                    service,
                }],
            };
            assert_eq!(is_recovered(&group), expected, "{group:?}");
        }
    }
}

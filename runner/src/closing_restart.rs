//! Postpones a restart at the very end of a plan until the cluster has recovered from the earlier entries.
//!
//! Such a restart reveals damage to stored state. It would also repair a stalled replica or end an outage before either
//! counts as a violation, so it must wait for the checks that otherwise end a run.

use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keyquake_audit::{CatchUp, MemberService, ReplicaProgress};
use keyquake_nemesis::{KILL, RESTART, ScheduleReport};
use keyquake_plan::Plan;
use tokio::sync::{SetOnce, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::catch_up::wait_for_catch_up;
use super::drive::TAIL;
use super::overtime::LIMIT;
use super::running_cluster::RunningCluster;

/// The duration of a closing restart.
pub const CLOSING_DOWNTIME: Duration = Duration::from_millis(100);
/// The time that requests in flight get to complete before it.
const DRAIN_TIME: Duration = Duration::from_millis(100);
/// How long the clients continue after a closing restart, whose nodes already serve by then.
const CLOSING_TAIL: Duration = Duration::from_millis(500);

/// Returns the index of the plan's last entry, if that is a `kill` or `restart` for the last [`CLOSING_DOWNTIME`] of
/// the plan's time.
pub fn closing_restart(plan: &Plan) -> Option<usize> {
    let (last, earlier) = plan.faults.split_last()?;
    let is_last_moment =
        last.when.is_none() && last.hold == CLOSING_DOWNTIME && last.at + last.hold == plan.time;
    (is_last_moment && [&KILL, &RESTART].contains(&last.kind)).then_some(earlier.len())
}

pub(super) struct ClosingRestart {
    entry: Option<usize>,
    /// The number of entries that have finished, and when the last of them did.
    finished: Mutex<(usize, Option<Instant>)>,
    is_due: SetOnce<()>,
}

impl ClosingRestart {
    pub fn new(plan: &Plan) -> ClosingRestart {
        ClosingRestart {
            entry: closing_restart(plan),
            finished: Mutex::default(),
            is_due: SetOnce::new(),
        }
    }

    fn finished(&self) -> MutexGuard<'_, (usize, Option<Instant>)> {
        self.finished.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn record_finished_entry(&self) {
        let mut finished = self.finished();
        *finished = (finished.0 + 1, Some(Instant::now()));
    }

    /// Records that an entry is due. Returns true if it must yield, so that [`run_schedule`] can suspend the schedule.
    /// That is safe only if no other entry is running.
    pub fn intercept(&self, entry: usize) -> bool {
        self.entry == Some(entry) && self.finished().0 == entry && self.is_due.set(()).is_ok()
    }
}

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
        _ = running.closing.is_due.wait() => {}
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
    let last_finished = running.closing.finished().1;
    if let Some(finished) = last_finished {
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

    fn plan(last: &str) -> Plan {
        Plan::parse(&format!(
            r#"
            format = 1
            seed = 1
            time = "5s"
            cluster = {{ system = "reference", nodes = 3 }}
            workloads = [{{ name = "register" }}]
            faults = [{{ at = "1s", for = "1s", fault = "pause", target = "n1" }}, {{ target = "all", {last} }}]
            "#
        ))
        .unwrap()
    }

    #[test]
    fn only_a_restart_that_ends_with_the_plan_closes_it() {
        for (last, expected) in [
            (
                r#"at = "4900ms", for = "100ms", fault = "restart""#,
                Some(1),
            ),
            (r#"at = "4900ms", for = "100ms", fault = "kill""#, Some(1)),
            (r#"at = "4900ms", for = "100ms", fault = "pause""#, None),
            (r#"at = "3s", for = "100ms", fault = "restart""#, None),
            (r#"at = "4s", for = "1s", fault = "kill""#, None),
        ] {
            assert_eq!(closing_restart(&plan(last)), expected, "{last}");
        }
    }

    #[test]
    fn the_schedule_is_not_suspended_during_another_entry() {
        let closing = ClosingRestart::new(&plan(r#"at = "4900ms", for = "100ms", fault = "kill""#));
        assert!(!closing.intercept(0) && !closing.intercept(1));
        closing.record_finished_entry();
        assert!(closing.intercept(1));
    }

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

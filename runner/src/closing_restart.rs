//! Postpones a restart at the very end of a plan until the cluster has recovered from the earlier entries.
//!
//! Such a restart reveals damage to stored state. It would also repair a stalled replica or end an outage before either
//! counts as a violation, so it must wait for the checks that otherwise end a run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keyquake_nemesis::{KILL, RESTART};
use keyquake_plan::Plan;
use tokio::sync::SetOnce;
use tokio::time::Instant;

/// The duration of a closing restart.
pub const CLOSING_DOWNTIME: Duration = Duration::from_millis(100);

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

    pub fn last_finished(&self) -> Option<Instant> {
        self.finished().1
    }

    /// Waits until [`Self::intercept`] has held back the restart.
    pub async fn due(&self) {
        self.is_due.wait().await;
    }

    /// Records that an entry is due. Returns true if it must yield, so that the schedule can be suspended.
    /// That is safe only if no other entry is running.
    pub fn intercept(&self, entry: usize) -> bool {
        self.entry == Some(entry) && self.finished().0 == entry && self.is_due.set(()).is_ok()
    }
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
}

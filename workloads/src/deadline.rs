//! Determines when the workloads end.

use std::time::Duration;

use tokio::time::Instant;

/// How much longer the clients of an open-ended workload assume that it runs. This caps their timeouts.
const LOOKAHEAD: Duration = Duration::from_secs(2);

/// The time at which the workloads stop sending operations.
#[derive(Clone)]
pub(crate) struct Deadline {
    /// The end of the plan's time.
    pub(crate) planned: Instant,
    pub(crate) is_open_ended: bool,
}

impl Deadline {
    /// Returns the expected end. For an open-ended workload, it is always in the future.
    pub(crate) fn expected(&self, now: Instant) -> Instant {
        if self.is_open_ended {
            self.planned.max(now + LOOKAHEAD)
        } else {
            self.planned
        }
    }
}

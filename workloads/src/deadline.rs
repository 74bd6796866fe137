//! Estimates how much longer the workloads run, which caps the timeouts of their clients.

use std::time::Duration;

use tokio::time::Instant;

/// The lowest estimate. Workloads continue after their planned end, until they are stopped.
const LOOKAHEAD: Duration = Duration::from_secs(2);

pub(crate) fn time_left(planned_end: Instant, now: Instant) -> Duration {
    planned_end.saturating_duration_since(now).max(LOOKAHEAD)
}

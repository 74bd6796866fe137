//! Starts each entry at the store's recorded progress, regardless of the host's speed.
//!
//! On a slower host, the entry waits for the workloads. On a faster host, the workloads wait for the entry. Starting the
//! entry early instead would shorten the gaps in which elections and timeouts happen.
//!
//! Writes are counted from the previous entry, so that a difference that cannot be avoided delays only one entry.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::planned::PlannedFault;
use crate::slow_progress::{SLOWDOWN_MAX, STALL_MAX};
use crate::trigger::Watcher;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The number of writes that the workloads keep until an entry is due, so that it starts under load.
const RESERVED_WRITES: u64 = 20;
/// The number of writes that may be missing, because they can be in flight.
const TOLERANCE: u64 = 5;
/// An entry that follows the previous one this closely depends on the exact gap, and never waits.
const CLOSE_GAP: Duration = Duration::from_millis(200);
/// The longest wait is at least this long, however short the planned gap is.
const PATIENCE_MIN: Duration = Duration::from_secs(20);
/// The longest wait and stall during another fault. The wait extends that fault, which may itself block the writes.
const OVERLAP_LIMITS: (Duration, Duration) = (Duration::from_secs(4), Duration::from_millis(500));
/// The time that followers get to take a snapshot after the leader.
const SNAPSHOT_LAG: Duration = Duration::from_millis(300);

pub(super) struct ReplayPace<'a> {
    watcher: &'a dyn Watcher,
    previous: Mutex<PreviousEntry>,
}

#[derive(Clone, Copy, Default)]
struct PreviousEntry {
    at: Duration,
    /// The writes before the entry in the recorded run and in this one.
    recorded: u64,
    actual: u64,
    /// Whether the entry started without its progress.
    timed_out: bool,
}

impl<'a> ReplayPace<'a> {
    pub fn new(watcher: &'a dyn Watcher) -> Self {
        ReplayPace {
            watcher,
            previous: Mutex::default(),
        }
    }

    fn previous(&self) -> MutexGuard<'_, PreviousEntry> {
        self.previous.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn writes(&self) -> u64 {
        self.watcher.store_progress().writes.unwrap_or_default()
    }

    fn target_writes(&self, next: &PlannedFault) -> Option<u64> {
        let previous = self.previous();
        Some(previous.actual + next.progress.writes?.saturating_sub(previous.recorded))
    }

    /// Returns the number of writes that the workloads may reach before the next entry is due.
    pub fn write_limit(&self, next: &PlannedFault) -> Option<u64> {
        let limit = self.target_writes(next)?.saturating_sub(RESERVED_WRITES);
        // Clients must keep sending requests during an outage, in which none is acknowledged.
        Some(limit.max(self.writes() + RESERVED_WRITES))
    }

    /// Waits until the store has made the progress of an entry that is due, or cannot make it in time.
    pub async fn wait_for(&self, entry: &PlannedFault, is_overlapping: bool) {
        let previous = *self.previous();
        let gap = entry.at.saturating_sub(previous.at);
        let is_stalled = previous.timed_out && previous.actual == self.writes();
        let (patience, stall_max) = if gap <= CLOSE_GAP || is_stalled {
            Default::default()
        } else if is_overlapping {
            OVERLAP_LIMITS
        } else {
            ((gap * (SLOWDOWN_MAX - 1)).max(PATIENCE_MIN), STALL_MAX)
        };
        let timed_out = !self.reach(entry, patience, stall_max).await;
        let mut previous = self.previous();
        (previous.at, previous.timed_out) = (entry.at, timed_out);
        let actual = self.writes();
        previous.recorded = entry
            .progress
            .writes
            .unwrap_or(previous.recorded + actual - previous.actual);
        previous.actual = actual;
    }

    /// Returns whether the store made the progress.
    async fn reach(&self, entry: &PlannedFault, patience: Duration, stall_max: Duration) -> bool {
        let target = self.target_writes(entry).unwrap_or_default();
        let lacks_snapshot = || {
            let snapshots = self.watcher.store_progress().snapshots;
            snapshots.is_some() && snapshots < entry.progress.snapshots
        };
        let (started, awaits_snapshot) = (Instant::now(), lacks_snapshot());
        let (mut writes, mut advanced) = (self.writes(), started);
        // The tolerance applies only to starting a wait, or it would add up over the entries.
        let mut tolerance = TOLERANCE;
        while writes + tolerance < target || lacks_snapshot() {
            if started.elapsed() >= patience || advanced.elapsed() >= stall_max {
                return false;
            }
            sleep(POLL_INTERVAL).await;
            tolerance = 0;
            if self.writes() > writes {
                (writes, advanced) = (self.writes(), Instant::now());
            }
        }
        if awaits_snapshot {
            sleep(SNAPSHOT_LAG).await;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;

    use super::*;
    use crate::{KILL, Progress, StoreProgress, Target};

    /// A store that acknowledges writes at a constant rate, and takes a snapshot after every 500.
    struct Steady(Instant, u64);

    #[async_trait]
    impl Watcher for Steady {
        fn store_progress(&self) -> StoreProgress {
            let writes = self.0.elapsed().as_millis() as u64 * self.1 / 1000;
            StoreProgress {
                writes: Some(writes),
                snapshots: Some(writes / 500),
                ..StoreProgress::default()
            }
        }
        fn operations_done(&self) -> u64 {
            unreachable!()
        }
        async fn query(&self, _: u16, _: &str) -> Result<String, String> {
            unreachable!()
        }
        async fn progress(&self, _: u16) -> Result<Progress, String> {
            unreachable!()
        }
    }

    /// Returns the seconds at which entries start that are planned two seconds apart.
    async fn starts(rate: u64, recorded: [(Option<u64>, Option<u64>); 2]) -> Vec<u64> {
        let store = Steady(Instant::now(), rate);
        let (pace, mut starts) = (ReplayPace::new(&store), Vec::new());
        for (number, counts) in (1..).zip(recorded) {
            let mut entry = PlannedFault::held(number * 2_000, 100, &KILL, Target::Leader);
            (entry.progress.writes, entry.progress.snapshots) = counts;
            sleep(Duration::from_secs(2)).await;
            pace.wait_for(&entry, false).await;
            starts.push(store.0.elapsed().as_secs());
        }
        starts
    }

    #[tokio::test(start_paused = true)]
    async fn waits_for_a_slower_store() {
        let recorded = [(Some(400), None), (Some(800), None)];
        assert_eq!(starts(200, recorded).await, [2, 4]);
        assert_eq!(starts(50, recorded).await, [8, 16]);
        assert_eq!(starts(50, [(None, Some(1)), (None, None)]).await, [10, 12]);
        assert_eq!(starts(50, [(None, None); 2]).await, [2, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_progress_delays_only_one_entry() {
        let recorded = [(Some(10_000), None), (Some(10_100), None)];
        assert_eq!(starts(50, recorded).await, [22, 24]);
        assert_eq!(starts(0, recorded).await, [7, 9]);
    }
}

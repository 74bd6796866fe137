//! Extends a wait for the store's progress. A slow host needs longer than planned to reach the same count.

use std::time::Duration;

use tokio::time::Instant;

/// A wait lasts at most this many times as long as planned.
pub(crate) const SLOWDOWN_MAX: u32 = 6;
/// How long a count may stall. This exceeds the pauses of the workloads.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(5);

pub struct SlowProgress {
    deadline: Instant,
    count: Option<u64>,
    advanced: Option<Instant>,
}

impl SlowProgress {
    pub fn start(planned: Duration) -> Self {
        SlowProgress {
            deadline: Instant::now() + planned * SLOWDOWN_MAX,
            count: None,
            advanced: None,
        }
    }

    pub fn observe(&mut self, count: u64) {
        if self.count.replace(count).is_some_and(|last| last < count) {
            self.advanced = Some(Instant::now());
        }
    }

    /// Returns whether to keep waiting after the planned time.
    pub fn continues(&self) -> bool {
        Instant::now() < self.deadline && self.advanced.is_some_and(|at| at.elapsed() < STALL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn continues_for_a_limited_time_while_the_count_rises() {
        for (last_count, expected_s) in [(0, 10), (20, 25), (u64::MAX, 60)] {
            let (mut progress, mut seconds) = (SlowProgress::start(Duration::from_secs(10)), 0);
            while seconds < 10 || progress.continues() {
                progress.observe(last_count.min(seconds));
                tokio::time::sleep(Duration::from_secs(1)).await;
                seconds += 1;
            }
            assert_eq!(seconds, expected_s);
        }
    }
}

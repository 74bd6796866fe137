//! Exponential backoff after trials that failed to run, and the rule for aborting a campaign.

use std::time::{Duration, Instant};

use keyquake_trials::clock;

/// The initial delay. It doubles with each further failure.
const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// The minimum number of consecutive failures before a campaign is aborted.
const FAILURES: u32 = 6;
/// A campaign is aborted only if the consecutive failures have also lasted for at least `1 / PART` of the campaign's
/// duration.
const PART: u32 = 20;

/// Tracks consecutive trials that failed to run.
pub struct FailureBackoff {
    failures: u32,
    since: Instant,
    limit: Duration,
}

impl FailureBackoff {
    /// Creates the backoff for a campaign of duration `time`.
    pub fn new(time: Duration) -> FailureBackoff {
        FailureBackoff {
            failures: 0,
            since: clock::now(),
            limit: time / PART,
        }
    }

    /// Records a trial that failed to run. Returns the number of consecutive failures if the campaign should be
    /// aborted.
    pub fn failed(&mut self, now: Instant) -> Option<u32> {
        if self.failures == 0 {
            self.since = now;
        }
        self.failures += 1;
        let is_over = self.failures >= FAILURES && now.duration_since(self.since) >= self.limit;
        is_over.then_some(self.failures)
    }

    pub fn ran(&mut self) {
        self.failures = 0;
    }

    /// Returns the delay before the next trial.
    pub fn wait(&self) -> Duration {
        match self.failures.checked_sub(1) {
            None => Duration::ZERO,
            Some(doubled) => (FIRST_WAIT * (1 << doubled.min(12))).min(LONGEST_WAIT),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backs_off_and_eventually_aborts() {
        let run = |time: Duration| {
            let mut backoff = FailureBackoff::new(time);
            let mut now = Instant::now();
            let started = now;
            loop {
                if let Some(failures) = backoff.failed(now) {
                    return (failures, now - started);
                }
                now += backoff.wait();
            }
        };
        let (failures, took) = run(Duration::from_secs(60));
        assert_eq!(failures, 6);
        assert!(took < Duration::from_secs(5), "{took:?}");
        let (failures, took) = run(Duration::from_secs(8 * 3600));
        assert!(failures < 40, "{failures}");
        assert!(took < Duration::from_secs(1800), "{took:?}");
    }

    #[test]
    fn successful_trial_resets_backoff() {
        let mut backoff = FailureBackoff::new(Duration::ZERO);
        for _ in 0..5 {
            assert_eq!(backoff.failed(Instant::now()), None);
        }
        backoff.ran();
        assert_eq!(backoff.wait(), Duration::ZERO);
        assert_eq!(backoff.failed(Instant::now()), None);
    }
}

//! How long a campaign waits after trials that could not be run, and when it gives up.

use std::time::{Duration, Instant};

use keyquake_trials::clock;

/// The first wait; each further one is twice as long.
const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// A campaign does not give up after fewer failures in a row.
const FAILURES: u32 = 6;
/// Failures have to last for this part of the campaign's time: 1/20.
const PART: u32 = 20;

/// Trials in a row that could not be run.
pub struct Patience {
    failures: u32,
    since: Instant,
    limit: Duration,
}

impl Patience {
    /// `time` is that of the campaign.
    pub fn new(time: Duration) -> Patience {
        Patience {
            failures: 0,
            since: clock::now(),
            limit: time / PART,
        }
    }

    /// Counts a trial that could not be run. Gives the number of failures in a row if there are too many.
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

    /// The time before the next trial.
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
    fn it_waits_longer_each_time_and_ends_in_time() {
        let run = |time: Duration| {
            let mut patience = Patience::new(time);
            let mut now = Instant::now();
            let begun = now;
            loop {
                if let Some(failures) = patience.failed(now) {
                    return (failures, now - begun);
                }
                now += patience.wait();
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
    fn a_trial_that_runs_ends_the_row() {
        let mut patience = Patience::new(Duration::ZERO);
        for _ in 0..5 {
            assert_eq!(patience.failed(Instant::now()), None);
        }
        patience.ran();
        assert_eq!(patience.wait(), Duration::ZERO);
        assert_eq!(patience.failed(Instant::now()), None);
    }
}

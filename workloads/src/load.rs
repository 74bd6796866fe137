//! Load profiles, which vary a workload's rate over time.
//!
//! The average is about the rate in the plan, except during pauses, when no operations are sent.

use std::time::Duration;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Load {
    Steady,
    /// Alternates one second of high load with three seconds of low load.
    Bursts,
    /// Increases from 0.2 to 1.8 times the rate.
    Ramp,
    /// Alternates five seconds of load with three seconds without operations.
    Pauses,
}

const BURSTS_S: (f64, f64) = (1.0, 3.0);
const PAUSES_S: (f64, f64) = (5.0, 3.0);

impl Load {
    /// Returns the positive factor by which to multiply the rate once `passed` out of `total_duration` has elapsed.
    pub(crate) fn share(self, passed: Duration, total_duration: Duration) -> f64 {
        let passed_s = passed.as_secs_f64();
        match self {
            Load::Steady | Load::Pauses => 1.0,
            Load::Bursts if passed_s % (BURSTS_S.0 + BURSTS_S.1) < BURSTS_S.0 => 2.5,
            Load::Bursts => 0.5,
            Load::Ramp => {
                0.2 + 1.6 * (passed_s / total_duration.as_secs_f64().max(passed_s).max(0.001))
            }
        }
    }

    /// Returns the remaining length of the current pause, or zero outside of a pause. There are no pauses after
    /// `total_duration`, when the clients only continue for the sake of late faults and steps.
    pub(crate) fn quiet_for(self, passed: Duration, total_duration: Duration) -> Duration {
        let (busy_s, quiet_s) = PAUSES_S;
        let at_s = passed.as_secs_f64() % (busy_s + quiet_s);
        match self {
            Load::Pauses if at_s >= busy_s => Duration::from_secs_f64(busy_s + quiet_s - at_s)
                .min(total_duration.saturating_sub(passed)),
            _ => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_rate_matches_plan() {
        let total_duration = Duration::from_secs(40);
        for load in [Load::Steady, Load::Bursts, Load::Ramp] {
            let shares =
                (0..4_000).map(|n| load.share(Duration::from_millis(n * 10), total_duration));
            let mean = shares.sum::<f64>() / 4_000.0;
            assert!((0.99..1.01).contains(&mean), "{load:?}: {mean}");
        }
    }

    #[test]
    fn reports_remaining_pause() {
        let at = |ms| {
            Load::Pauses
                .quiet_for(Duration::from_millis(ms), Duration::MAX)
                .as_millis()
        };
        assert_eq!(
            [at(0), at(4_900), at(5_500), at(7_900), at(8_000)],
            [0, 0, 2_500, 100, 0]
        );
        assert_eq!(
            Load::Bursts.quiet_for(Duration::from_secs(6), Duration::MAX),
            Duration::ZERO
        );
    }
}

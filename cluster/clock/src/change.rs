//! Types that describe a clock change, and statistics on how a process has read its changed clocks.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How the clocks of a process differ from the host's clocks. The default is no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClockChange {
    /// The offset of the wall clock in nanoseconds. A negative offset sets the clock back.
    pub offset: i64,
    /// The number of nanoseconds by which the wall clock jumps at the start of the change, and again once per `every`.
    pub jump: i64,
    /// An offset in nanoseconds that is alternately added to and subtracted from the wall clock, switching once per
    /// `every`.
    pub swing: i64,
    /// The period of `jump` and `swing`. Zero means that the first period never ends.
    pub every: Duration,
    /// The fraction of elapsed time that the wall clock gains, or loses if negative.
    pub drift: f64,
    /// Like `drift`, but for the monotonic clock. No other field affects that clock. Must be greater than -1 because a
    /// monotonic clock never goes backwards.
    pub monotonic_drift: f64,
}

impl ClockChange {
    /// Returns bounds on how far either clock can be ahead, in nanoseconds, if this change lasts for `time`. The
    /// range always includes zero.
    pub fn errors_within(&self, time: Duration) -> RangeInclusive<i64> {
        let turns = time.as_nanos().checked_div(self.every.as_nanos());
        let leaps = i64::try_from(1 + turns.unwrap_or(0)).unwrap_or(i64::MAX);
        let gained = |drift: f64| (time.as_nanos() as f64 * drift) as i64;
        let parts = [
            self.offset,
            self.jump.saturating_mul(leaps),
            self.swing,
            self.swing.saturating_neg(),
            gained(self.drift),
            gained(self.monotonic_drift),
        ];
        let sum = |side: fn(i64, i64) -> i64| {
            let of_side = parts.iter().map(|part| side(*part, 0));
            of_side.fold(0, i64::saturating_add)
        };
        sum(i64::min)..=sum(i64::max)
    }
}

/// Statistics on a process's clock reads since its clocks were last changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReadings {
    pub wall: ClockReading,
    pub monotonic: ClockReading,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    /// The number of times that the process has read the clock.
    pub times: u64,
    /// How far the last reading was ahead of the host's clock, in nanoseconds.
    pub ahead: i64,
}

impl fmt::Display for ClockReading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let apart = Duration::from_nanos(self.ahead.unsigned_abs());
        match self.ahead {
            0 => f.write_str("accurate"),
            1.. => write!(f, "{:.3} s ahead", apart.as_secs_f64()),
            _ => write!(f, "{:.3} s behind", apart.as_secs_f64()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_bounds_include_all_components() {
        const SECOND: i64 = 1_000_000_000;
        let time = Duration::from_secs(4);
        assert_eq!(ClockChange::default().errors_within(time), 0..=0);
        let change = ClockChange {
            offset: -30 * SECOND,
            jump: 2 * SECOND,
            swing: -SECOND,
            every: Duration::from_millis(1_500),
            drift: 0.25,
            monotonic_drift: -0.5,
        };
        // The lower bound comes from the offset, the swing and the monotonic drift. The upper bound comes from three
        // jumps, the swing and the drift.
        assert_eq!(change.errors_within(time), -33 * SECOND..=8 * SECOND);
    }
}

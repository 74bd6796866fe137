//! A change of clocks, as its user describes it, and what a process has read since.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How clocks differ from the machine's. The default is no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClockChange {
    /// The wall clock is ahead by this many nanoseconds, or behind if negative.
    pub offset: i64,
    /// The wall clock leaps by this again and again, for the first time at once.
    pub jump: i64,
    /// The wall clock is ahead by this in one turn, and behind by it in the next.
    pub swing: i64,
    /// The time between two leaps, and of one turn. Zero stands for ever.
    pub every: Duration,
    /// The wall clock gains this part of the time that goes by, or loses it if negative.
    pub drift: f64,
    /// The same for the monotonic clock, which is changed by nothing else. More than -1, as that clock
    /// never goes backwards.
    pub monotonic_drift: f64,
}

impl ClockChange {
    /// Bounds of how far either clock is ahead, in nanoseconds, while this change lasts for `time`. They include zero.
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

/// What a process has read since its clocks were last changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReadings {
    pub wall: ClockReading,
    pub monotonic: ClockReading,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    /// How often the process has read the clock.
    pub times: u64,
    /// By how many nanoseconds its last reading was ahead of the machine's clock.
    pub ahead: i64,
}

impl fmt::Display for ClockReading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let apart = Duration::from_nanos(self.ahead.unsigned_abs());
        match self.ahead {
            0 => f.write_str("right"),
            1.. => write!(f, "{:.3} s ahead", apart.as_secs_f64()),
            _ => write!(f, "{:.3} s behind", apart.as_secs_f64()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_bounded_by_all_parts_of_a_change() {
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
        // Behind: offset, swing, monotonic drift. Ahead: three jumps, swing, drift.
        assert_eq!(change.errors_within(time), -33 * SECOND..=8 * SECOND);
    }
}

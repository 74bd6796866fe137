//! The periods of a run in which clients reduced their load, because the store could not keep up.

use serde::{Deserialize, Serialize};

/// A period of reduced load. Its times are on the history's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackoffPeriod {
    pub from_ms: u64,
    pub until_ms: u64,
    /// The number of planned operations that were sent.
    pub sent: u64,
    /// The number of planned operations that were skipped.
    pub skipped: u64,
}

impl BackoffPeriod {
    /// Returns the fraction of the planned operations that were sent.
    pub fn share(&self) -> f64 {
        self.sent as f64 / (self.sent as f64 + self.skipped as f64).max(1.0)
    }
}

/// Describes when and how far the load was reduced. Returns `None` if it never was.
pub fn describe_backoff(periods: &[BackoffPeriod]) -> Option<String> {
    let lowest = periods
        .iter()
        .min_by(|a, b| a.share().total_cmp(&b.share()))?;
    let sum = |of: fn(&BackoffPeriod) -> u64| periods.iter().map(of).fold(0, u64::saturating_add);
    let total = BackoffPeriod {
        from_ms: periods.first()?.from_ms,
        until_ms: periods.last()?.until_ms,
        sent: sum(|period| period.sent),
        skipped: sum(|period| period.skipped),
    };
    let seconds = |ms: u64| format!("{:.0} s", ms as f64 / 1e3);
    let (from, until) = (seconds(total.from_ms), seconds(total.until_ms));
    let when = if periods.len() == 1 {
        format!("from {from} to {until}")
    } else {
        format!(
            "for {} between {from} and {until} (lowest: {:.0}% at {})",
            seconds(sum(|period| period.until_ms.saturating_sub(period.from_ms))),
            lowest.share() * 100.0,
            seconds(lowest.from_ms)
        )
    };
    Some(format!(
        "the store could not keep up, so clients sent {:.0}% of the planned load {when}",
        total.share() * 100.0
    ))
}

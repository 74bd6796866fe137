//! The node's wall clock, which determines key expiry.

use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the milliseconds since the Unix epoch.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    // If the clock is set before 1970, no key expires.
    since.map_or(0, |since| since.as_millis() as u64)
}

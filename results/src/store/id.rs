//! Run IDs, which consist of the UTC time in milliseconds and the seed. Sorting them as text sorts them by time.

use jiff::Timestamp;

/// Returns the ID of a run that starts at `now`: `20261124T154835.481Z-s42`. The `mark` distinguishes it from runs on
/// other hosts: `20261124T154835.481Z-s42-3f0a1`.
pub fn of(seed: u64, now: Timestamp, mark: Option<&str>) -> String {
    let id = format!("{}-s{seed}", now.strftime("%Y%m%dT%H%M%S%.3fZ"));
    match mark {
        None => id,
        Some(mark) => format!("{id}-{mark}"),
    }
}

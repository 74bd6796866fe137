//! The last tries to reach a share, when there is nothing else to do.

use std::time::Duration;

use crate::clock;

/// How often the share is tried, and the time between.
const TRIES: usize = 3;
const PAUSE: Duration = Duration::from_secs(5);

/// Repeats what needs the share until it is done. The error is that of the last try.
pub fn try_again<T>(mut bring: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    for _ in 1..TRIES {
        if let Ok(done) = bring() {
            return Ok(done);
        }
        clock::sleep(PAUSE);
    }
    bring()
}

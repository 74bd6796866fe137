//! The clock that schedules trials: deadlines, backoff, and the timestamps of campaigns, gates and shards.
//!
//! It is the system clock, unless a test installs a simulated one. There is one clock per process, because timestamps
//! from different modules are compared with each other. Code that observes the host reads the system clock directly:
//! CPU load, the progress display, and timeouts of child processes and network requests.

use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

static INSTALLED: OnceLock<Arc<dyn Clock>> = OnceLock::new();

/// A source of time.
pub trait Clock: Send + Sync {
    /// Returns the monotonic time.
    fn now(&self) -> Instant;

    /// Returns the wall-clock time.
    fn timestamp(&self) -> Timestamp;

    /// Returns after `duration` has passed.
    fn sleep(&self, duration: Duration);

    /// Reports that the trial engine is about to block until one of the `running` trials ends. No other trial can start
    /// before then, so a simulated clock can skip ahead to the earliest end time.
    fn engine_idle(&self, _running: usize) {}
}

struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn timestamp(&self) -> Timestamp {
        Timestamp::now()
    }

    fn sleep(&self, duration: Duration) {
        thread::sleep(duration);
    }
}

/// Replaces the system clock for the rest of the process.
///
/// # Panics
/// If a clock is already installed.
pub fn install(clock: Arc<dyn Clock>) {
    assert!(INSTALLED.set(clock).is_ok(), "a clock is already installed");
}

fn current() -> &'static dyn Clock {
    INSTALLED.get().map_or(&SystemClock, Arc::as_ref)
}

/// Returns the monotonic time.
pub fn now() -> Instant {
    current().now()
}

/// Returns the wall-clock time.
pub fn timestamp() -> Timestamp {
    current().timestamp()
}

/// Returns the wall-clock time in the host's time zone.
pub fn local() -> ZonedDateTime {
    ZonedDateTime::new(timestamp(), TimeZone::system())
}

/// Returns after `duration` has passed.
pub fn sleep(duration: Duration) {
    current().sleep(duration);
}

/// See [`Clock::engine_idle`].
pub fn engine_idle(running: usize) {
    current().engine_idle(running);
}

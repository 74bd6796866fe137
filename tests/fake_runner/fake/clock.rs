//! A discrete-event clock. It ends one trial at a time, and only while the trial engine is idle, so concurrent trials
//! end in the same order regardless of thread scheduling.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use keyquake::StopToken;
use keyquake::entry::Clock;

/// The simulated time at which each test starts. It is later than any recording.
const START: &str = "2030-01-01T12:00:00Z";
/// The minimum time between the ends of two trials. Run IDs have this resolution.
const TICK: Duration = Duration::from_millis(1);
/// How often a waiting trial polls its stop token, in real time.
const POLL: Duration = Duration::from_millis(20);

/// Returns a test's simulated time, given its state directory.
pub fn read_time(state: &Path) -> Timestamp {
    let saved = fs::read_to_string(state.join("time"));
    let text = saved.as_deref().unwrap_or(START);
    text.parse().expect("a timestamp")
}

/// Sets the simulated time at which the test's next process starts.
pub fn write_time(state: &Path, time: Timestamp) {
    fs::write(state.join("time"), time.to_string()).expect("the state directory is writable");
}

pub struct SimulatedClock {
    state: PathBuf,
    start: (Instant, Timestamp),
    schedule: Mutex<Schedule>,
    changed: Condvar,
}

#[derive(Default)]
struct Schedule {
    elapsed: Duration,
    waiting: Vec<TrialEnd>,
    arrivals: u64,
    /// Set once a trial has been stopped. All trials share one stop token, so from then on no trial waits for the
    /// clock.
    stopped: bool,
}

/// The scheduled end of a trial. Fields are in sort order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct TrialEnd {
    at: Duration,
    key: String,
    /// The final tie-breaker. It depends on thread scheduling, but only affects the order of interchangeable trials.
    arrival: u64,
}

impl SimulatedClock {
    /// Resumes the clock just after the time at which the test's previous process exited.
    pub fn resume(state: &Path) -> SimulatedClock {
        SimulatedClock {
            state: state.to_owned(),
            start: (Instant::now(), read_time(state) + TICK),
            schedule: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Saves the time for the test's next process.
    pub fn save(&self) {
        write_time(&self.state, self.timestamp());
    }

    /// Blocks a trial for `duration` of simulated time. Trials that end at the same time are ordered by `key`.
    ///
    /// Returns false if the trial was stopped first.
    pub fn wait_for_end(&self, duration: Duration, key: &str, stop: &StopToken) -> bool {
        let mut schedule = self.schedule();
        schedule.arrivals += 1;
        let end = TrialEnd {
            at: schedule.elapsed + duration,
            key: key.to_owned(),
            arrival: schedule.arrivals,
        };
        schedule.waiting.push(end.clone());
        self.changed.notify_all();
        while schedule.waiting.contains(&end) && !stop.is_stopped() {
            (schedule, _) = self.changed.wait_timeout(schedule, POLL).expect("no panic");
        }
        schedule.stopped |= stop.is_stopped();
        self.changed.notify_all();
        !schedule.stopped
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().expect("no panic")
    }
}

impl Clock for SimulatedClock {
    fn now(&self) -> Instant {
        self.start.0 + self.schedule().elapsed
    }

    fn timestamp(&self) -> Timestamp {
        self.start.1 + self.schedule().elapsed
    }

    /// Advances the simulated time immediately. No trial can end in the meantime, because commands sleep only while no
    /// trial is running.
    fn sleep(&self, duration: Duration) {
        self.schedule().elapsed += duration;
    }

    fn engine_idle(&self, running: usize) {
        let is_starting =
            |schedule: &mut Schedule| !schedule.stopped && schedule.waiting.len() < running;
        let started = self.changed.wait_while(self.schedule(), is_starting);
        let mut schedule = started.expect("no panic");
        if schedule.stopped {
            return;
        }
        schedule.waiting.sort();
        let first = schedule.waiting.remove(0);
        schedule.elapsed = first.at.max(schedule.elapsed + TICK);
        self.changed.notify_all();
    }
}

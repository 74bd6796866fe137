//! Notices when the machine has no time for the store's processes.
//!
//! The kernel tells for how long something has waited for a processor (`/proc/pressure/cpu`). Where it does not, the
//! number of processes that can run is compared with that of the processors.

use std::fs;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use keyquake_audit::MachineLoad;
use keyquake_record::StarvedTime;
use tokio::task::JoinHandle;

const PRESSURE: &str = "/proc/pressure/cpu";
const PROCESSES: &str = "/proc/stat";
/// How often the machine is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// The least length of a window. It ends when the kernel updates its count, every 2 s.
const WINDOW: Duration = Duration::from_millis(1_500);
/// Percent of a window with waiting processes above which the store can't be blamed for being slow.
const STARVED_ABOVE: u64 = 80;
/// The same, above which the store may be slower than at other times.
const BUSY_ABOVE: u64 = 50;

/// Watches the machine until it is dropped.
pub struct MachineWatch {
    seen: Arc<Mutex<Pressure>>,
    task: JoinHandle<()>,
}

impl MachineWatch {
    /// Begins to watch; `begun` is time zero of the run's history. Needs a tokio runtime around it.
    pub fn start(begun: Instant) -> MachineWatch {
        let seen = Arc::new(Mutex::new(Pressure::default()));
        let task = tokio::spawn({
            let seen = seen.clone();
            async move {
                let mut source = Source::choose();
                loop {
                    let (now, waited) = (begun.elapsed(), source.waited());
                    {
                        let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                        seen.source = source.name();
                        seen.look(now, waited);
                    }
                    tokio::time::sleep(LOOK_EVERY).await;
                }
            }
        });
        MachineWatch { seen, task }
    }

    /// The load since the start.
    pub fn load(&self) -> MachineLoad {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.load()
    }
}

impl Drop for MachineWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The kernel's file that shows how long processes have waited for a processor.
enum Source {
    Pressure,
    /// The waits are added up here.
    Processes {
        waited: Duration,
        last: Instant,
    },
}

impl Source {
    fn choose() -> Source {
        match pressure_total(&fs::read_to_string(PRESSURE).unwrap_or_default()) {
            Some(_) => Source::Pressure,
            None => Source::Processes {
                waited: Duration::ZERO,
                last: Instant::now(),
            },
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Source::Pressure => PRESSURE,
            Source::Processes { .. } => PROCESSES,
        }
    }

    /// Total time in which a process has waited. Only differences count.
    fn waited(&mut self) -> Option<Duration> {
        match self {
            Source::Pressure => pressure_total(&fs::read_to_string(PRESSURE).ok()?),
            Source::Processes { waited, last } => {
                let running = running(&fs::read_to_string(PROCESSES).ok()?)?;
                let processors = std::thread::available_parallelism().ok()?.get() as u64;
                let passed = last.elapsed();
                *last = Instant::now();
                if running > processors {
                    *waited += passed;
                }
                Some(*waited)
            }
        }
    }
}

/// The time in which something waited, from the line `some avg10=… total=MICROSECONDS`.
fn pressure_total(text: &str) -> Option<Duration> {
    let some = text.lines().find(|line| line.starts_with("some "))?;
    let (_, total) = some.rsplit_once("total=")?;
    Some(Duration::from_micros(total.trim().parse().ok()?))
}

/// The number of processes that run or could run.
fn running(text: &str) -> Option<u64> {
    let mut lines = text.lines();
    let number = lines.find_map(|line| line.strip_prefix("procs_running "));
    number?.trim().parse().ok()
}

/// The windows of a run.
#[derive(Default)]
struct Pressure {
    source: &'static str,
    /// Start of the first and of the current window, each with the count at that time.
    first: Option<(Duration, Duration)>,
    window: Option<(Duration, Duration)>,
    /// Whether the current window began with an update of the count.
    is_exact: bool,
    /// The latest count.
    last: Option<(Duration, Duration)>,
    starved: Vec<StarvedTime>,
    busy: Vec<StarvedTime>,
}

impl Pressure {
    /// Adds the count at a time of the run.
    fn look(&mut self, now: Duration, waited: Option<Duration>) {
        let Some(waited) = waited else { return };
        let look = (now, waited);
        self.first.get_or_insert(look);
        let is_new = self.last.replace(look).is_some_and(|last| last.1 != waited);
        let window = *self.window.get_or_insert(look);
        let lasted = now - window.0;
        if lasted < WINDOW || !is_new && lasted < 2 * WINDOW {
            return;
        }
        self.window = Some(look);
        if std::mem::replace(&mut self.is_exact, true) {
            let (from_ns, until_ns) = (window.0.as_nanos() as u64, now.as_nanos() as u64);
            let percent = percent(window, look);
            let times = [
                (STARVED_ABOVE, &mut self.starved),
                (BUSY_ABOVE, &mut self.busy),
            ];
            for (_, times) in times.into_iter().filter(|(above, _)| percent > *above) {
                match times.last_mut().filter(|last| last.until_ns == from_ns) {
                    Some(last) => last.until_ns = until_ns,
                    None => times.push(StarvedTime { from_ns, until_ns }),
                }
            }
        }
    }

    fn load(&self) -> MachineLoad {
        let all = self.first.zip(self.last);
        MachineLoad {
            source: self.source.to_owned(),
            waiting_percent: all.map_or(0, |(first, last)| percent(first, last)),
            starved: self.starved.clone(),
            busy: self.busy.clone(),
        }
    }
}

/// Percent of the time between two looks in which a process waited.
fn percent(from: (Duration, Duration), until: (Duration, Duration)) -> u64 {
    let waited = until.1.saturating_sub(from.1).as_micros() as u64;
    let passed = until.0.saturating_sub(from.0).as_micros() as u64;
    (100 * waited / passed.max(1)).min(100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_in_which_something_waits_most_of_the_time_are_put_together() {
        let mut seen = Pressure::default();
        let mut waited = Duration::from_secs(1000);
        let mut now = Duration::from_secs(3);
        // Idle for 10 s, starved for 10 s, busy for 10 s.
        for percent in [0, 95, 60] {
            for _ in 0..40 {
                seen.look(now, Some(waited));
                now += Duration::from_millis(250);
                waited += Duration::from_millis(250) * percent / 100;
            }
        }
        let load = seen.load();
        let [starved] = load.starved[..] else {
            panic!("{load:?}");
        };
        let seconds = |ns: u64| ns / 1_000_000_000;
        assert_eq!(
            (seconds(starved.from_ns), seconds(starved.until_ns)),
            (13, 22)
        );
        let [busy] = load.busy[..] else {
            panic!("{load:?}");
        };
        assert_eq!((seconds(busy.from_ns), seconds(busy.until_ns)), (13, 31));
        assert!((48..=53).contains(&load.waiting_percent), "{load:?}");
        assert_eq!(load.starved_ns(0, starved.from_ns + 5), 5);
    }

    #[test]
    fn both_sources_are_read() {
        let text =
            "some avg10=98.34 avg60=79.77 avg300=31.01 total=138660313\nfull avg10=0.00 total=0\n";
        assert_eq!(
            pressure_total(text),
            Some(Duration::from_micros(138_660_313))
        );
        assert_eq!(pressure_total(""), None);
        assert_eq!(
            running("ctxt 7\nprocs_running 3\nprocs_blocked 0\n"),
            Some(3)
        );
        let mut fallback = Source::Processes {
            waited: Duration::ZERO,
            last: Instant::now(),
        };
        assert!(fallback.waited().is_some(), "every Linux has {PROCESSES}");
    }
}

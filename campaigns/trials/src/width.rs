//! The number of trials side by side: a fixed one, or as many as the machine bears.

use std::fs;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use super::own_limits::{OwnGroups, ProcessorQuota};

/// With more clusters, shared disks and the kernel are the limit, and not the processors.
const MOST: usize = 16;
/// Trials for each processor where the width is fixed: clusters mostly wait.
const FOR_EACH_PROCESSOR: usize = 3;
/// Above this load of the processors, repeating late trials costs more than one trial more brings.
const TOO_BUSY: f64 = 0.97;
/// Below this load of the processors, another trial is added.
const ROOM: f64 = 0.88;
/// Part of the memory that stays free.
const FREE_MEMORY: f64 = 0.25;
/// Memory that the nodes and clients of a trial take, in bytes.
const MEMORY_OF_TRIAL: u64 = 256 << 20;
/// Time between two measurements; shorter ones vary too much.
const LOOK: Duration = Duration::from_secs(20);

/// The number of trials side by side.
pub struct Width {
    pub now: usize,
    /// `None` for a fixed number.
    load: Option<Load>,
}

/// A measurement of the machine, to compare the next one with.
struct Load {
    since: Instant,
    processors: ProcessorTimes,
    groups: OwnGroups,
    quotas: Vec<ProcessorQuota>,
}

/// Ticks of the processors that this process may use, since the machine was started.
#[derive(Clone, Copy, Default)]
struct ProcessorTimes {
    busy: u64,
    all: u64,
}

impl Width {
    /// Begins with one trial for each processor that this process may use, or fewer if its memory is too small.
    pub fn measured() -> Width {
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let groups = OwnGroups::find();
        let quotas = groups.quotas();
        let quota = quotas.iter().map(|quota| quota.processors.ceil() as usize);
        let memory = groups
            .free_memory()
            .map(|(_, bytes)| bytes / MEMORY_OF_TRIAL);
        let limits = quota.chain(memory.map(|trials| trials as usize));
        Width {
            now: limits.fold(processors.min(MOST), usize::min).max(1),
            load: Some(Load {
                since: Instant::now(),
                processors: ProcessorTimes::read(),
                quotas,
                groups,
            }),
        }
    }

    /// The number that was asked for, or three trials for each processor.
    pub fn fixed(given: Option<u32>) -> Width {
        let usual = || Width::measured().now * FOR_EACH_PROCESSOR;
        Width {
            now: given.map_or_else(usual, |number| number as usize),
            load: None,
        }
    }

    /// Whether only one trial was asked for at a time.
    pub fn is_one(&self) -> bool {
        self.load.is_none() && self.now == 1
    }

    /// Measures the machine's load, and changes the number by one at most.
    pub fn adapt(&mut self) {
        let Some(before) = &mut self.load else {
            return;
        };
        if before.since.elapsed() < LOOK {
            return;
        }
        let (processors, quotas) = (ProcessorTimes::read(), before.groups.quotas());
        let elapsed = before.since.elapsed();
        // This process may be at its limit on an idle machine, or far from it on a busy one.
        let of_quotas = quotas
            .iter()
            .filter_map(|quota| quota.busy_since(&before.quotas, elapsed));
        let busy = of_quotas.fold(processors.busy_since(before.processors), f64::max);
        let of_groups = before.groups.free_memory().map(|(part, _)| part);
        let free = free_memory().into_iter().chain(of_groups);
        self.now = next(self.now, busy, free.fold(1.0, f64::min));
        before.since = Instant::now();
        (before.processors, before.quotas) = (processors, quotas);
    }
}

/// The next number; `busy` is the busy part of the processors' time, `free_memory` the free part of the memory.
fn next(now: usize, busy: f64, free_memory: f64) -> usize {
    match (busy, free_memory) {
        _ if busy > TOO_BUSY || free_memory < FREE_MEMORY => now.saturating_sub(1).max(1),
        _ if busy < ROOM && free_memory > 2.0 * FREE_MEMORY => (now + 1).min(MOST),
        _ => now,
    }
}

impl ProcessorTimes {
    /// Zero if the kernel has no such file: then memory alone limits the number of trials.
    fn read() -> ProcessorTimes {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        ProcessorTimes::parse(&text, &allowed_processors(&status))
    }

    /// The sum over these processors, from the lines of `/proc/stat`.
    fn parse(stat: &str, allowed: &[RangeInclusive<usize>]) -> ProcessorTimes {
        let mut sum = ProcessorTimes::default();
        for line in stat.lines() {
            let mut words = line.split_whitespace();
            let number = words.next().and_then(|name| name.strip_prefix("cpu"));
            let number = number.and_then(|number| number.parse().ok());
            if !number.is_some_and(|number| allowed.iter().any(|range| range.contains(&number))) {
                continue;
            }
            // user nice system idle iowait irq softirq steal
            let times: Vec<u64> = words.take(8).filter_map(|time| time.parse().ok()).collect();
            let all: u64 = times.iter().sum();
            let idle: u64 = times.iter().skip(3).take(2).sum();
            sum.busy += all - idle;
            sum.all += all;
        }
        sum
    }

    fn busy_since(self, before: ProcessorTimes) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.busy.saturating_sub(before.busy) as f64 / all as f64
    }
}

/// The processors that a process may use, as its `/proc/self/status` has them: "0-3,7". Batch systems give each job some.
fn allowed_processors(status: &str) -> Vec<RangeInclusive<usize>> {
    let mut lines = status.lines();
    let list = lines.find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let ranges = list.unwrap_or_default().trim().split(',');
    let ranges = ranges.filter_map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse().ok()?..=last.parse().ok()?)
    });
    ranges.collect()
}

/// The free part of the machine's memory.
fn free_memory() -> Option<f64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let number = |name: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().strip_suffix("kB")?.trim().parse().ok()
    };
    Some(number("MemAvailable:")? / number("MemTotal:")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_while_there_is_room_and_gives_way_where_there_is_none() {
        assert_eq!(next(2, 0.3, 0.9), 3);
        assert_eq!(next(2, 0.9, 0.9), 2);
        assert_eq!(next(2, 0.98, 0.9), 1);
        assert_eq!(next(1, 0.98, 0.9), 1);
        assert_eq!(next(4, 0.3, 0.1), 3);
        assert_eq!(next(4, 0.3, 0.4), 4);
        assert_eq!(next(MOST, 0.1, 0.9), MOST);
    }

    #[test]
    fn only_processors_that_this_process_may_use_count() {
        let stat = "cpu  9 9 9 9 9 9 9 9 9 9\n\
                    cpu0 10 0 0 90 0 0 0 0 0 0\n\
                    cpu1 50 0 0 50 0 0 0 0 0 0\n\
                    cpu2 90 0 0 0 10 0 0 0 0 0\nintr 1\n";
        let busy = |list: &str| {
            let allowed = allowed_processors(&format!("Name:\tx\nCpus_allowed_list:\t{list}\n"));
            let times = ProcessorTimes::parse(stat, &allowed);
            (times.busy, times.all)
        };
        assert_eq!(busy("0-2"), (150, 300));
        assert_eq!(busy("0,2"), (100, 200));
        assert_eq!(busy("1"), (50, 100));
    }

    #[test]
    fn this_machine_says_how_busy_it_is() {
        let before = ProcessorTimes::default();
        let busy = ProcessorTimes::read().busy_since(before);
        assert!(busy > 0.0 && busy <= 1.0, "{busy}");
        assert!(free_memory().is_some_and(|free| free > 0.0 && free < 1.0));
    }
}

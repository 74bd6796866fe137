//! The width, which is the number of concurrent trials. It is either fixed or adapts to the host's load.

use std::fs;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use procfs::process::Status;
use procfs::{Current, FromRead, Meminfo};

use super::own_limits::{CpuQuota, OwnCgroups};

/// The maximum number of concurrent trials when adapting to the load. With more clusters, the shared disks and the
/// kernel become the bottleneck instead of the CPUs.
const MOST: usize = 16;
/// The default number of concurrent trials per CPU, if the concurrency is fixed. It is above 1 because clusters spend
/// most of their time waiting.
const TRIALS_PER_CPU: usize = 3;
/// Above this CPU utilization, the cost of repeating trials that were slowed by load outweighs the benefit of one more
/// concurrent trial.
const TOO_BUSY: f64 = 0.97;
/// Below this CPU utilization, one more concurrent trial is allowed.
const NOT_BUSY: f64 = 0.88;
/// The fraction of memory that must stay free.
const FREE_MEMORY: f64 = 0.25;
/// The memory that the nodes and clients of one trial use, in bytes.
const MEMORY_OF_TRIAL: u64 = 256 << 20;
/// The interval between load measurements. Shorter intervals are too noisy.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(20);

/// The number of concurrent trials.
#[derive(Clone)]
pub struct Width {
    pub now: usize,
    /// The last measurement of the host's load, or `None` if the concurrency is fixed.
    load: Option<Load>,
}

/// The previous sample of the host's load.
#[derive(Clone)]
struct Load {
    /// The range within which the width may change.
    limits: RangeInclusive<usize>,
    since: Instant,
    cpu_times: CpuTimes,
    groups: OwnCgroups,
    quotas: Vec<CpuQuota>,
}

/// The ticks since boot, for the CPUs that this process may use.
#[derive(Clone, Copy, Default)]
struct CpuTimes {
    busy: u64,
    all: u64,
}

impl Width {
    /// Returns a concurrency limit that adapts to the host's load. It starts at one trial per available CPU, or fewer
    /// if memory is limited.
    pub fn measured() -> Width {
        Width::per_cpu(1)
    }

    /// Like [`Self::measured`], for trials most of which have a light load.
    pub fn of_light_trials() -> Width {
        Width::per_cpu(2)
    }

    /// Returns a fixed limit if one is `given`, and else [`Self::of_light_trials`].
    pub fn given_or_light(given: Option<u32>) -> Width {
        given.map_or_else(Width::of_light_trials, |_| Width::fixed(given))
    }

    fn per_cpu(trials: usize) -> Width {
        let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let groups = OwnCgroups::find();
        let quotas = groups.quotas();
        let quota = quotas
            .iter()
            .map(|quota| quota.cpus.ceil() as usize * trials);
        let memory = groups
            .free_memory()
            .map(|(_, bytes)| bytes / MEMORY_OF_TRIAL);
        let limits = quota.chain(memory.map(|trials| trials as usize));
        Width {
            now: limits.fold((cpus * trials).min(MOST), usize::min).max(1),
            load: Some(Load {
                limits: 1..=MOST,
                since: Instant::now(),
                cpu_times: CpuTimes::read(),
                quotas,
                groups,
            }),
        }
    }

    /// Returns a concurrency limit that starts at `start`, and follows the host's load by up to half of that.
    pub fn around(start: u32) -> Width {
        let start = start as usize;
        let limits = start - start / 2..=start + start / 2;
        Width {
            now: start,
            load: Width::measured().load.map(|load| Load { limits, ..load }),
        }
    }

    /// Returns a fixed concurrency limit, which is `given` or else three trials per CPU.
    pub fn fixed(given: Option<u32>) -> Width {
        let usual = || Width::measured().now * TRIALS_PER_CPU;
        Width {
            now: given.map_or_else(usual, |number| number as usize),
            load: None,
        }
    }

    /// Returns whether the concurrency limit is fixed, instead of adapting to the load.
    pub fn is_fixed(&self) -> bool {
        self.load.is_none()
    }

    /// Measures the host's load, and changes the concurrency limit by at most one. `running` is the number of trials
    /// that were running.
    pub fn adapt(&mut self, running: usize) {
        let Some(before) = &mut self.load else {
            return;
        };
        if before.since.elapsed() < SAMPLE_INTERVAL {
            return;
        }
        let (cpus, quotas) = (CpuTimes::read(), before.groups.quotas());
        let elapsed = before.since.elapsed();
        // Use the higher of the host's CPU utilization and the utilization of the cgroup quotas, because either can be
        // the bottleneck.
        let of_quotas = quotas
            .iter()
            .filter_map(|quota| quota.busy_since(&before.quotas, elapsed));
        let busy = of_quotas.fold(cpus.busy_since(before.cpu_times), f64::max);
        let of_groups = before.groups.free_memory().map(|(part, _)| part);
        let free = free_memory().into_iter().chain(of_groups);
        self.now = next(
            self.now,
            running,
            busy,
            free.fold(1.0, f64::min),
            &before.limits,
        );
        before.since = Instant::now();
        (before.cpu_times, before.quotas) = (cpus, quotas);
    }
}

/// Returns the next concurrency limit. `busy` is the CPU utilization and `free_memory` the fraction of free memory.
fn next(
    now: usize,
    running: usize,
    busy: f64,
    free_memory: f64,
    limits: &RangeInclusive<usize>,
) -> usize {
    let wanted = match (busy, free_memory) {
        // The last reduction takes effect only when a trial ends.
        _ if busy > TOO_BUSY && running > now && free_memory >= FREE_MEMORY => now,
        _ if busy > TOO_BUSY || free_memory < FREE_MEMORY => now.saturating_sub(1),
        // If fewer trials ran than allowed, for example because one ran in isolation, low load does not show that the
        // host can handle more.
        _ if running < now => now,
        _ if busy < NOT_BUSY && free_memory > 2.0 * FREE_MEMORY => now + 1,
        _ => now,
    };
    wanted.clamp(*limits.start(), *limits.end())
}

impl CpuTimes {
    /// Reads `/proc/stat`. If it is missing, returns zeros, and only memory limits the number of trials.
    fn read() -> CpuTimes {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        // Batch systems restrict each job to a subset of the CPUs.
        let status = Status::from_file("/proc/self/status").ok();
        let allowed = status.and_then(|status| status.cpus_allowed_list);
        CpuTimes::parse(&text, &allowed.unwrap_or_default())
    }

    /// Sums the lines of `/proc/stat` for the `allowed` ranges of CPUs. `procfs` omits the CPU numbers, which have gaps
    /// if a CPU is offline.
    fn parse(stat: &str, allowed: &[(u32, u32)]) -> CpuTimes {
        let mut sum = CpuTimes::default();
        for line in stat.lines() {
            let mut tokens = line.split_whitespace();
            let number = tokens
                .next()
                .and_then(|name| name.strip_prefix("cpu"))
                .and_then(|number| number.parse().ok());
            if !number.is_some_and(|number| {
                allowed
                    .iter()
                    .any(|&(first, last)| (first..=last).contains(&number))
            }) {
                continue;
            }
            // The columns are user, nice, system, idle, iowait, irq, softirq and steal.
            let times: Vec<u64> = tokens
                .take(8)
                .filter_map(|time| time.parse().ok())
                .collect();
            let all: u64 = times.iter().sum();
            let idle: u64 = times.iter().skip(3).take(2).sum();
            sum.busy += all - idle;
            sum.all += all;
        }
        sum
    }

    fn busy_since(self, before: CpuTimes) -> f64 {
        let all = self.all.saturating_sub(before.all).max(1);
        self.busy.saturating_sub(before.busy) as f64 / all as f64
    }
}

/// Returns the fraction of the host's memory that is available.
fn free_memory() -> Option<f64> {
    let memory = Meminfo::current().ok()?;
    Some(memory.mem_available? as f64 / memory.mem_total as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn width_stays_within_its_limits() {
        let limits = Width::around(4).load.unwrap().limits;
        assert_eq!(
            [2, 3, 4].map(|now| next(now, now, 1.0, 0.9, &limits)),
            [2, 2, 3]
        );
        assert_eq!(
            [2, 5, 6].map(|now| next(now, now, 0.1, 0.9, &limits)),
            [3, 6, 6]
        );
    }

    #[test]
    fn width_adapts_to_cpu_and_memory() {
        let next = |now, running, busy, free| next(now, running, busy, free, &(1..=MOST));
        assert_eq!(next(2, 2, 0.3, 0.9), 3);
        assert_eq!(next(2, 2, 0.9, 0.9), 2);
        assert_eq!(next(2, 2, 0.98, 0.9), 1);
        assert_eq!(next(3, 4, 0.98, 0.9), 3);
        assert_eq!(next(1, 1, 0.98, 0.9), 1);
        assert_eq!(next(4, 4, 0.3, 0.1), 3);
        assert_eq!(next(4, 4, 0.3, 0.4), 4);
        assert_eq!(next(3, 1, 0.3, 0.9), 3);
        assert_eq!(next(MOST, MOST, 0.1, 0.9), MOST);
    }

    #[test]
    fn counts_only_allowed_cpus() {
        let stat = "cpu  9 9 9 9 9 9 9 9 9 9\n\
                    cpu0 10 0 0 90 0 0 0 0 0 0\n\
                    cpu1 50 0 0 50 0 0 0 0 0 0\n\
                    cpu2 90 0 0 0 10 0 0 0 0 0\nintr 1\n";
        let busy = |allowed: &[(u32, u32)]| {
            let times = CpuTimes::parse(stat, allowed);
            (times.busy, times.all)
        };
        assert_eq!(busy(&[(0, 2)]), (150, 300));
        assert_eq!(busy(&[(0, 0), (2, 2)]), (100, 200));
        assert_eq!(busy(&[(1, 1)]), (50, 100));
    }

    #[test]
    fn reads_the_load_of_this_host() {
        let before = CpuTimes::default();
        let busy = CpuTimes::read().busy_since(before);
        assert!(busy > 0.0 && busy <= 1.0, "{busy}");
        assert!(free_memory().is_some_and(|free| free > 0.0 && free < 1.0));
    }
}

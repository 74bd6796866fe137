//! Measures how long the nodes and clients wait for a CPU, to determine when the store can't be blamed for being slow.
//!
//! The host's overall load is not used, because it would also excuse a node that is sleeping or deadlocked. Such a node
//! does not wait for a CPU, no matter how busy the host is. The kernel reports each thread's scheduling delay in
//! `/proc/PID/task/TID/schedstat`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use anyhow::anyhow;
use keyquake_audit::CpuLoad;
use keyquake_cluster::{NodeStatus, threads};
use keyquake_plan::Plan;
use keyquake_record::StarvedTime;
use tokio::task::JoinHandle;

use crate::running_cluster::RunningCluster;

const WINDOW: Duration = Duration::from_secs(1);
/// A node is starved if one of its threads waits for a CPU for more than this percentage of a sampling window.
const STARVED_ABOVE: u64 = 50;
/// If a thread waits for a CPU for more than this percentage of a sampling window, the host is considered busy, and
/// that window is excluded from latency comparisons.
const BUSY_ABOVE: u64 = 35;
/// The delay of a client thread counts only if it waits this long for each time slice, on average. All clients share a
/// few threads, so on any busy host these wait for most of the time, but too briefly to make a request time out.
const CLIENT_SLICE_WAIT_NS: u64 = 10_000_000;
/// A busy period between two starved ones counts as starved if it is shorter than this. It is too short for the nodes to
/// work off their backlog, so the requests in it time out too.
const RESPITE_NS: u64 = 3 * WINDOW.as_nanos() as u64;
/// A sampling window that lasts this long shows that keyquake itself was stopped, for example in a paused VM or a
/// throttled control group. The delay counters don't advance during such a stop.
const STOPPED_NS: u64 = 2 * WINDOW.as_nanos() as u64;

static KERNEL: LazyLock<KernelSupport> =
    LazyLock::new(|| KernelSupport::of(Path::new("/proc/thread-self")));

/// Which of the optional files in `/proc` the kernel provides. While sampling, a missing file looks like a thread that
/// has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KernelSupport {
    Full,
    NoChildren,
    NoDelays,
}

impl KernelSupport {
    /// Inspects the directory of a running thread.
    fn of(thread: &Path) -> KernelSupport {
        // Some kernels report zeros if the accounting is disabled, although the thread has had a time slice.
        if matches!(read(thread, "schedstat").trim(), "" | "0 0 0") {
            KernelSupport::NoDelays
        } else if thread.join("children").exists() {
            KernelSupport::Full
        } else {
            KernelSupport::NoChildren
        }
    }

    fn source(self) -> &'static str {
        match self {
            KernelSupport::Full => "/proc/PID/task/TID/schedstat",
            KernelSupport::NoChildren => "/proc/PID/task/TID/schedstat, without child processes",
            KernelSupport::NoDelays => "not measured",
        }
    }

    fn warning(self) -> Option<anyhow::Error> {
        let (processes, file, option) = match self {
            KernelSupport::Full => return None,
            KernelSupport::NoChildren => (
                "the nodes' child processes",
                "children",
                "CONFIG_PROC_CHILDREN",
            ),
            KernelSupport::NoDelays => ("the nodes", "schedstat", "CONFIG_SCHED_INFO"),
        };
        Some(anyhow!(
            "CPU starvation of {processes} is not measured, because the kernel does not provide \
             /proc/PID/task/TID/{file} ({option}); confirm any outage or slowdown on an idle host"
        ))
    }
}

/// Returns a warning if this kernel does not report all scheduling delays.
pub fn unmeasured_load() -> Option<anyhow::Error> {
    KERNEL.warning()
}

/// Samples the scheduling delay of the nodes and clients until it is dropped.
pub struct DelayWatch {
    windows: Arc<Mutex<DelayWindows>>,
    task: JoinHandle<()>,
}

impl DelayWatch {
    pub fn start(running: Arc<RunningCluster>) -> DelayWatch {
        if let Some(warning) = unmeasured_load() {
            running.observer.warn(&warning);
        }
        // Sample in any case, because detecting that keyquake was stopped needs no kernel support.
        let windows = Arc::<Mutex<DelayWindows>>::default();
        let task = tokio::spawn(sample(running, windows.clone()));
        DelayWatch { windows, task }
    }

    /// Returns the scheduling delays that were measured since sampling started.
    pub fn load(&self) -> CpuLoad {
        let windows = self.windows.lock().unwrap_or_else(PoisonError::into_inner);
        CpuLoad {
            source: KERNEL.source().to_owned(),
            waiting_percent: 100 * windows.waited_ns / windows.total_ns.max(1),
            starved: windows.starved.clone(),
            busy: windows.busy.clone(),
        }
    }
}

impl Drop for DelayWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn sample(running: Arc<RunningCluster>, windows: Arc<Mutex<DelayWindows>>) {
    let (mut nodes_before, mut clients_before) = (node_delays(&running), client_delays());
    let mut from_ns = running.now_ns();
    loop {
        tokio::time::sleep(WINDOW).await;
        let (nodes, clients) = (node_delays(&running), client_delays());
        let until_ns = running.now_ns();
        let waited_ns = u64::max(
            longest_wait(&nodes_before, &nodes, 0),
            longest_wait(&clients_before, &clients, CLIENT_SLICE_WAIT_NS),
        );
        let mut windows = windows.lock().unwrap_or_else(PoisonError::into_inner);
        windows.add(StarvedTime { from_ns, until_ns }, waited_ns);
        (nodes_before, clients_before, from_ns) = (nodes, clients, until_ns);
    }
}

/// How long a thread has waited for a CPU, and how many time slices it has received.
#[derive(Clone, Copy)]
struct Delay {
    total_ns: u64,
    slices: u64,
}

/// The delay of each thread, keyed by its directory in `/proc`.
type Delays = HashMap<PathBuf, Delay>;

/// Returns the delays of the threads that run the clients. These have the name of the calling thread, because the
/// sampler runs on the same runtime.
///
/// The clients can starve while the nodes are scheduled immediately: nodes in control groups get their own share of
/// the CPU time, whereas keyquake shares one with everything else in its group.
fn client_delays() -> Delays {
    own_delays(&[&read(Path::new("/proc/thread-self"), "comm")])
}

fn node_delays(running: &RunningCluster) -> Delays {
    let mut delays = own_delays(&io_threads(&running.plan));
    let faults = running.active.now();
    for node in 0..running.cluster.node_count() {
        // Skip nodes whose CPU time is limited by a fault. Their delays are intentional, and must not excuse slow
        // responses from other nodes.
        let mut limits = faults.iter().filter(|fault| fault.kind.needs_groups);
        if !limits.any(|fault| fault.nodes.contains(&node))
            && let NodeStatus::Running { pid } = running.cluster.status(node)
        {
            read_delays(pid, &mut delays);
        }
    }
    delays
}

/// Returns the name prefixes of keyquake's threads that forward this plan's packets and serve its disk requests. A node
/// can't make progress while such a thread waits for a CPU, even if the node itself gets CPU time.
///
/// Concurrent trials have threads of the same names. Those share this process's CPU time, so they starve together.
fn io_threads(plan: &Plan) -> Vec<&'static str> {
    let switch = plan.needs_switch().then_some("switch");
    let disks = plan.needs_power().then_some("fuser");
    switch.into_iter().chain(disks).collect()
}

/// Returns the delays of keyquake's own threads whose names start with one of the `prefixes`.
fn own_delays(prefixes: &[&str]) -> Delays {
    let is_named = |thread: &PathBuf| {
        let starts_name = |prefix| read(thread, "comm").starts_with(prefix);
        prefixes.iter().any(starts_name)
    };
    let named = threads(std::process::id())
        .map(|(_, dir)| dir)
        .filter(is_named);
    named.filter_map(with_delay).collect()
}

/// Adds the delays of all threads of a process and its descendants.
fn read_delays(pid: u32, delays: &mut Delays) {
    for (_, thread) in threads(pid) {
        for child in read(&thread, "children")
            .split_whitespace()
            .flat_map(str::parse)
        {
            read_delays(child, delays);
        }
        delays.extend(with_delay(thread));
    }
}

/// Returns a thread and its delay, or `None` if the thread has exited.
fn with_delay(thread: PathBuf) -> Option<(PathBuf, Delay)> {
    // The fields are the CPU time, the delay, and the number of time slices.
    let text = read(&thread, "schedstat");
    let field = |index| text.split_whitespace().nth(index)?.parse().ok();
    let (total_ns, slices) = (field(1)?, field(2)?);
    Some((thread, Delay { total_ns, slices }))
}

fn read(thread: &Path, file: &str) -> String {
    fs::read_to_string(thread.join(file)).unwrap_or_default()
}

/// Returns the longest time that any one thread waited between two samples. The sum over all threads would exceed the
/// window even on a host with enough CPU time, because threads also wait for each other. Threads that waited less than
/// `slice_wait_ns` per time slice are ignored.
fn longest_wait(before: &Delays, now: &Delays, slice_wait_ns: u64) -> u64 {
    let wait = |(thread, now): (&PathBuf, &Delay)| {
        let before = before.get(thread)?;
        let waited_ns = now.total_ns.checked_sub(before.total_ns)?;
        let slices = now.slices.checked_sub(before.slices)?;
        (waited_ns >= slices * slice_wait_ns).then_some(waited_ns)
    };
    now.iter().filter_map(wait).max().unwrap_or(0)
}

#[derive(Default)]
struct DelayWindows {
    total_ns: u64,
    waited_ns: u64,
    starved: Vec<StarvedTime>,
    busy: Vec<StarvedTime>,
}

impl DelayWindows {
    fn add(&mut self, window: StarvedTime, waited_ns: u64) {
        let length_ns = window.until_ns - window.from_ns;
        let waited_ns = if length_ns >= STOPPED_NS {
            length_ns
        } else {
            waited_ns.min(length_ns)
        };
        self.total_ns += length_ns;
        self.waited_ns += waited_ns;
        if 100 * waited_ns <= BUSY_ABOVE * length_ns {
            return;
        }
        let busy_since_ns = extend(&mut self.busy, window, window.from_ns);
        if 100 * waited_ns > STARVED_ABOVE * length_ns {
            let since_ns = busy_since_ns.max(window.from_ns.saturating_sub(RESPITE_NS - 1));
            extend(&mut self.starved, window, since_ns);
        }
    }
}

/// Adds a window to the last period if that lasted until at least `since_ns`, or else starts a new period. Returns the
/// start of the period.
fn extend(periods: &mut Vec<StarvedTime>, window: StarvedTime, since_ns: u64) -> u64 {
    let continued = periods.pop_if(|last| last.until_ns >= since_ns);
    let from_ns = continued.unwrap_or(window).from_ns;
    periods.push(StarvedTime { from_ns, ..window });
    from_ns
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A listing of `/proc/PID/task` can skip a thread while the thread of another test exits.
    const LISTINGS: usize = 20;

    #[test]
    fn measures_only_the_io_threads_that_the_plan_uses() {
        let is_measured = |name: &str, fault: &str| {
            let plan = Plan::parse(&format!(
                "format = 1\nseed = 1\ntime = '9s'\n\
                 faults = [{{ at = '1s', for = '1s', target = 'n1', fault = {fault} }}]\n\
                 [cluster]\nsystem = 'reference'\nnodes = 3\n[[workloads]]\nname = 'register'\n"
            ));
            let prefixes = io_threads(&plan.unwrap());
            let thread = std::thread::Builder::new().name(name.to_owned());
            let check = move || {
                let own = Path::new("/proc").join(fs::read_link("/proc/thread-self").unwrap());
                (0..LISTINGS).any(|_| own_delays(&prefixes).contains_key(&own))
            };
            thread.spawn(check).unwrap().join().unwrap()
        };
        assert!(is_measured("switch", "'network-hold'"));
        assert!(is_measured("fuser-0", "'power-loss'"));
        assert!(!is_measured("switch", "'power-loss'"));
        assert!(!is_measured("trial", "'network-hold'"));
    }

    #[test]
    fn measures_every_worker_of_the_runtime() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("client-worker")
            .build()
            .unwrap();
        // A worker has its name only once it has started, so each of them must run a task.
        let barrier = Arc::new(std::sync::Barrier::new(2));
        let tasks = [barrier.clone(), barrier].map(|barrier| {
            runtime.spawn(async move {
                barrier.wait();
                let counts = (0..LISTINGS).map(|_| client_delays().len());
                counts.max().unwrap()
            })
        });
        assert_eq!(tasks.map(|task| runtime.block_on(task).unwrap()), [2, 2]);
    }

    #[test]
    fn a_client_starves_only_if_each_of_its_waits_is_long() {
        const MS: u64 = 1_000_000;
        let sample =
            |total_ns, slices| Delays::from([(PathBuf::new(), Delay { total_ns, slices })]);
        let wait = |slices: u64, slice_wait_ns| {
            longest_wait(
                &sample(100 * MS, 500),
                &sample(1_000 * MS, 500 + slices),
                slice_wait_ns,
            )
        };
        assert_eq!(wait(35, CLIENT_SLICE_WAIT_NS), 900 * MS);
        assert_eq!(wait(200, CLIENT_SLICE_WAIT_NS), 0);
        assert_eq!(wait(200, 0), 900 * MS);
    }

    /// Returns the starved and the busy periods of consecutive windows, in seconds. Each window is given by its length,
    /// and its delay as a percentage of a second.
    fn periods(samples: &[(u64, u64)]) -> [Vec<(u64, u64)>; 2] {
        const SECOND: u64 = 1_000_000_000;
        let mut windows = DelayWindows::default();
        let mut from_ns = 0;
        for (seconds, percent) in samples {
            let until_ns = from_ns + seconds * SECOND;
            windows.add(StarvedTime { from_ns, until_ns }, SECOND * percent / 100);
            from_ns = until_ns;
        }
        let seconds = |one: &StarvedTime| (one.from_ns / SECOND, one.until_ns / SECOND);
        [windows.starved, windows.busy].map(|periods| periods.iter().map(seconds).collect())
    }

    #[test]
    fn merges_consecutive_windows_above_a_threshold() {
        // The last window is three times as long as it should be.
        let [starved, busy] = periods(&[(1, 0), (1, 95), (1, 85), (1, 40), (1, 10), (3, 0)]);
        assert_eq!(starved, [(1, 3), (5, 8)]);
        assert_eq!(busy, [(1, 4), (5, 8)]);
    }

    #[test]
    fn only_a_short_and_busy_respite_counts_as_starved() {
        let starved = |percents: &[u64]| {
            let [starved, _] = periods(&Vec::from_iter(percents.iter().map(|one| (1, *one))));
            starved
        };
        assert_eq!(starved(&[40, 60, 45, 60, 40, 40, 60, 40]), [(1, 7)]);
        assert_eq!(starved(&[60, 40, 40, 40, 60]), [(0, 1), (4, 5)]);
        assert_eq!(starved(&[60, 20, 60]), [(0, 1), (2, 3)]);
    }

    #[test]
    fn a_paused_process_does_not_wait() {
        use nix::sys::signal::{Signal, kill};
        use nix::sys::wait::{WaitPidFlag, waitpid};
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .spawn()
            .unwrap();
        let pid = nix::unistd::Pid::from_raw(child.id() as i32);
        kill(pid, Signal::SIGSTOP).unwrap();
        waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
        let [mut before, mut now] = [Delays::new(), Delays::new()];
        read_delays(child.id(), &mut before);
        std::thread::sleep(Duration::from_millis(20));
        read_delays(child.id(), &mut now);
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!((now.len(), longest_wait(&before, &now, 0)), (1, 0));
    }

    #[test]
    fn warns_of_missing_kernel_support() {
        let thread = tempfile::tempdir().unwrap();
        let write = |file, text| fs::write(thread.path().join(file), text).unwrap();
        let warning = || {
            KernelSupport::of(thread.path())
                .warning()
                .map(|error| error.to_string())
        };
        assert!(warning().unwrap().contains("CONFIG_SCHED_INFO"));
        write("schedstat", "0 0 0\n");
        assert!(warning().unwrap().contains("CONFIG_SCHED_INFO"));
        write("schedstat", "0 0 1\n");
        assert!(warning().unwrap().contains("CONFIG_PROC_CHILDREN"));
        write("children", "");
        assert_eq!(warning(), None);
    }
}

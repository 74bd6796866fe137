//! The availability probe, which writes and reads a dedicated key on every node, independently of the workloads.
//!
//! Workloads can miss an outage: their clients may all wait at a dead leader, or may be in a pause. The probe starts
//! its requests on a timer, so a request that hangs does not block the next one.

use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use elle_rs::history::{Action, Key};
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use keyquake_record::{Downtime, ProbeGap, ProbeLog, ProbeOperation};
use keyquake_systems::{Canary, SLOTS};
use keyquake_workloads::{Client, Completion, Connect, Protocol};
use tokio::sync::{Notify, watch};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::running_cluster::RunningCluster;

/// The time between two requests to a node. Writes and reads alternate.
const INTERVAL: Duration = Duration::from_millis(250);
/// The request timeout. Together with the interval, it limits the number of outstanding requests per node.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often a request without a response is repeated within the store's recovery bound. On a slow store, more frequent
/// writes of the same key conflict with each other, until the probe alone overloads the store.
const REPEATS_PER_BOUND: u32 = 10;
/// The minimum length of a gap between successful requests. Shorter gaps are not recorded.
const GAP_MIN_NS: u64 = 1_200_000_000;
/// The probe's first key. It is in slot 0, and no workload uses keys this large.
const FIRST_KEY: Key = Key::MAX - 255;
const OPERATIONS: [ProbeOperation; 2] = [ProbeOperation::Write, ProbeOperation::Read];

#[derive(Default)]
pub struct Probe {
    /// One tracker per node, or none if the probe does not run.
    trackers: Mutex<Vec<Tracker>>,
    hurry: Notify,
}

impl Probe {
    /// Probes all nodes until `stop` is true. Returns `None` if the plan turns the probe off or the store has no
    /// registers.
    pub async fn run(
        &self,
        running: &RunningCluster,
        stop: watch::Receiver<bool>,
    ) -> Option<ProbeLog> {
        // Mark the probe's values with a different canary than the workloads use, so that the disk audit does not
        // confuse them with values in the history.
        let canary = Canary::of_seed(!running.plan.seed);
        let connect = running.system.connect(&running.specs, canary);
        if !running.plan.probe || !connect.capabilities(Protocol::Resp).registers {
            return None;
        }
        let (nodes, from_ns) = (0..running.cluster.node_count(), running.now_ns());
        *self.trackers() = nodes
            .clone()
            .map(|node| Tracker::new(node, from_ns))
            .collect();
        join_all(nodes.map(|node| probe_node(self, running, &*connect, node, stop.clone()))).await;
        self.log(running.now_ns())
    }

    fn trackers(&self) -> MutexGuard<'_, Vec<Tracker>> {
        self.trackers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the next write and read to every node now.
    pub fn hurry(&self) {
        self.hurry.notify_waiters();
    }

    /// Returns the gap since the last success, however short, for each node and operation.
    pub fn open_gaps(&self) -> Vec<ProbeGap> {
        self.trackers()
            .iter()
            .flat_map(|tracker| tracker.open.clone())
            .collect()
    }

    /// Returns the log as if the probe had stopped at `until_ns`.
    pub fn log(&self, until_ns: u64) -> Option<ProbeLog> {
        let trackers = self.trackers().clone();
        let mut log = ProbeLog {
            nodes: trackers.len() as u16,
            from_ns: trackers.first()?.started_ns,
            until_ns,
            ..ProbeLog::default()
        };
        for mut tracker in trackers {
            tracker.finish(until_ns);
            log.gaps.append(&mut tracker.gaps);
            log.downtimes.append(&mut tracker.downtimes);
        }
        Some(log)
    }
}

async fn probe_node(
    probe: &Probe,
    running: &RunningCluster,
    connect: &dyn Connect,
    node: u16,
    mut stop: watch::Receiver<bool>,
) {
    // Each node has its own key, so that writes don't conflict. The keys belong to the first Raft group, because the
    // run only records the leader of that group.
    let slots = running.plan.cluster.sharding().slots;
    let slot = slots.iter().position(|group| *group == 1).unwrap_or(0);
    let key = FIRST_KEY + (usize::from(node) * SLOTS + slot) as Key;
    let index = usize::from(node);
    let mut idle: Vec<Box<dyn Client>> = Vec::new();
    let mut requests = FuturesUnordered::new();
    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut pacer = Pacer::new(running.system.facts().recovery_bound);
    let mut hurry = pin!(probe.hurry.notified().fuse());
    let mut is_hurried = false;
    loop {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => return,
            () = &mut hurry => {
                hurry.set(probe.hurry.notified().fuse());
                is_hurried = true;
                ticks.reset_immediately();
            }
            Some((sequence, result)) = requests.next() => match (pacer.complete(sequence), result) {
                (operation, Ok(client)) => {
                    probe.trackers()[index].succeeded(operation, running.now_ns());
                    idle.push(client);
                }
                (operation, Err(error)) => probe.trackers()[index].failed(operation, error),
            },
            _ = ticks.tick() => {
                if std::mem::take(&mut is_hurried) {
                    ticks.reset_immediately();
                }
                let pid = running.cluster.liveness(node).pid();
                probe.trackers()[index].observe_process(pid, running.now_ns());
                if pid.is_some() && let Some(sequence) = pacer.tick() {
                    let client = idle.pop().unwrap_or_else(|| connect.connect(Protocol::Resp, node));
                    // Keep at most one idle client. A burst of late responses would otherwise leave many connections
                    // open.
                    idle.truncate(1);
                    requests.push(request(client, key, sequence));
                }
            }
        }
    }
}

/// Sends the request with this sequence number. Returns the client for reuse if the request succeeded.
async fn request(
    mut client: Box<dyn Client>,
    key: Key,
    sequence: u64,
) -> (u64, Result<Box<dyn Client>, String>) {
    let operation = OPERATIONS[(sequence % 2) as usize];
    let action = match operation {
        // Make each value unique, because the audit reports any value that is stored twice.
        ProbeOperation::Write => Action::Write {
            key,
            value: sequence + 1,
        },
        ProbeOperation::Read => Action::Read { key, value: None },
    };
    let result = match timeout(TIMEOUT, client.invoke(&action)).await {
        Ok(Completion::Ok(_) | Completion::Corrupt { .. }) => Ok(client),
        Ok(Completion::Fail(error) | Completion::Info(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no response within {} s", TIMEOUT.as_secs())),
    };
    (sequence, result)
}

/// Decides at which ticks a node is sent a request. The number of the tick is the request's sequence number.
struct Pacer {
    ticks: u64,
    /// The number of ticks after which a pending request is repeated.
    repeat_after: u64,
    /// The latest write and the latest read, while they are pending.
    pending: [Option<u64>; 2],
}

impl Pacer {
    fn new(recovery_bound: Duration) -> Pacer {
        Pacer {
            ticks: 0,
            repeat_after: (recovery_bound / REPEATS_PER_BOUND).div_duration_f64(INTERVAL) as u64,
            pending: [None; 2],
        }
    }

    /// Returns the sequence number of the request to send, if one is due.
    fn tick(&mut self) -> Option<u64> {
        let sequence = self.ticks;
        self.ticks += 1;
        let pending = &mut self.pending[(sequence % 2) as usize];
        if pending.is_some_and(|sent| sequence - sent < self.repeat_after) {
            return None;
        }
        *pending = Some(sequence);
        Some(sequence)
    }

    /// Records that a request has completed, and returns its operation.
    fn complete(&mut self, sequence: u64) -> ProbeOperation {
        let index = (sequence % 2) as usize;
        self.pending[index].take_if(|sent| *sent == sequence);
        OPERATIONS[index]
    }
}

/// Tracks two kinds of periods for one node: gaps, in which no probe request succeeded, and downtimes, in which the
/// node's process was not running.
#[derive(Clone)]
struct Tracker {
    started_ns: u64,
    /// For writes and for reads, the current gap since the last successful request.
    open: [ProbeGap; 2],
    gaps: Vec<ProbeGap>,
    node: u16,
    pid: Option<u32>,
    /// When the node's process was last seen running, or `None` before the first observation.
    up_ns: Option<u64>,
    downtimes: Vec<Downtime>,
}

impl Tracker {
    fn new(node: u16, now_ns: u64) -> Tracker {
        Tracker {
            started_ns: now_ns,
            open: OPERATIONS.map(|operation| ProbeGap {
                node,
                operation,
                from_ns: now_ns,
                until_ns: now_ns,
                error: None,
            }),
            gaps: Vec::new(),
            node,
            pid: None,
            up_ns: None,
            downtimes: Vec::new(),
        }
    }

    fn succeeded(&mut self, operation: ProbeOperation, now_ns: u64) {
        let open = &mut self.open[operation as usize];
        open.until_ns = now_ns;
        if now_ns - open.from_ns >= GAP_MIN_NS {
            self.gaps.push(open.clone());
        }
        (open.from_ns, open.error) = (now_ns, None);
    }

    fn failed(&mut self, operation: ProbeOperation, error: String) {
        self.open[operation as usize].error.get_or_insert(error);
    }

    /// Records the node's current PID, or `None` if it is down. A restart between two observations is recorded as a
    /// downtime too.
    fn observe_process(&mut self, pid: Option<u32>, now_ns: u64) {
        let is_first = self.up_ns.is_none();
        let up_ns = *self.up_ns.get_or_insert(now_ns);
        if pid.is_some() {
            if pid != self.pid && !is_first {
                self.add_downtime(up_ns, now_ns);
            }
            self.up_ns = Some(now_ns);
        }
        self.pid = pid;
    }

    fn add_downtime(&mut self, from_ns: u64, until_ns: u64) {
        self.downtimes.push(Downtime {
            node: self.node,
            from_ns,
            until_ns,
        });
    }

    /// Closes the open gaps and the open downtime.
    fn finish(&mut self, now_ns: u64) {
        for operation in OPERATIONS {
            self.succeeded(operation, now_ns);
        }
        if let (None, Some(up_ns)) = (self.pid, self.up_ns) {
            self.add_downtime(up_ns, now_ns);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn repeats_pending_requests_ten_times_per_recovery_bound() {
        // Writes hang, and reads complete immediately.
        let sent = |bound_s| {
            let mut pacer = Pacer::new(Duration::from_secs(bound_s));
            let mut sent = Vec::new();
            for tick in 0..8 {
                sent.extend(pacer.tick());
                if tick % 2 == 1 {
                    pacer.complete(tick);
                }
            }
            sent
        };
        assert_eq!(sent(5), [0, 1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(sent(15), [0, 1, 3, 5, 6, 7]);
    }

    #[test]
    fn records_long_gaps_with_their_first_error() {
        let mut tracker = Tracker::new(1, 0);
        tracker.failed(ProbeOperation::Write, "early".to_owned());
        tracker.succeeded(ProbeOperation::Write, SECOND);
        tracker.failed(ProbeOperation::Write, "first".to_owned());
        tracker.failed(ProbeOperation::Write, "second".to_owned());
        tracker.succeeded(ProbeOperation::Write, 4 * SECOND);
        tracker.finish(5 * SECOND);
        let gaps = tracker.gaps.iter().map(|gap| {
            (
                gap.operation,
                gap.from_ns,
                gap.until_ns,
                gap.error.as_deref(),
            )
        });
        let expected = [
            (ProbeOperation::Write, SECOND, 4 * SECOND, Some("first")),
            (ProbeOperation::Read, 0, 5 * SECOND, None),
        ];
        assert_eq!(Vec::from_iter(gaps), expected);
    }

    #[test]
    fn records_downtimes_and_restarts() {
        let downtimes = |pids: &[Option<u32>]| {
            let mut tracker = Tracker::new(1, 0);
            for (now_ns, pid) in (0..).zip(pids) {
                tracker.observe_process(*pid, now_ns);
            }
            tracker.finish(10);
            Vec::from_iter(
                tracker
                    .downtimes
                    .iter()
                    .map(|down| (down.from_ns, down.until_ns)),
            )
        };
        assert_eq!(downtimes(&[Some(7), Some(7)]), []);
        assert_eq!(
            downtimes(&[Some(7), None, None, Some(8), Some(9)]),
            [(0, 3), (3, 4)]
        );
        assert_eq!(downtimes(&[None, Some(7), None]), [(0, 1), (1, 10)]);
    }
}

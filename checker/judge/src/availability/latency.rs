//! AVAIL: the store does not slow down, regardless of faults, operator steps or which node is the leader.
//!
//! The check compares latencies within fault-free periods, in three ways. It compares the end of the run with its
//! start, the time after each fault or step with the time before it, and each node's time as leader with the rest of
//! the run.
//!
//! A busy host only causes temporary slowdowns, whereas a degraded store is slow all the time. The check therefore
//! reports a period as slow only if even its fastest time window is slow.
//!
//! While the load backs off, it holds the latency constant, so a slowdown appears as a loss of throughput instead.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Kind, Op, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{Leadership, Location, Violation, grouped};
use rustc_hash::FxHashMap;

use super::times::Times;
use crate::run::seconds;

const WINDOW_NS: u64 = 500_000_000;
/// The minimum number of responses in a window. A window with fewer is merged with the next one.
const RESPONSES_MIN: u64 = 10;
/// Limits on the number of time windows in a comparison. The first is the minimum that each compared period must have.
/// The second is the maximum that is taken from the start or the end of the run.
const COMPARED: (usize, usize) = (4, 10);
/// The lengths of the two baselines, in time windows from the start of the run. Latency at the end of the run is
/// compared with both. The long baseline tolerates a slow startup. The short one detects a slowdown that begins so
/// early that it affects most of the long baseline.
const BASELINES: [usize; 2] = [COMPARED.1, COMPARED.0];
/// A slowdown is reported as a violation if the latency has grown both by a factor of `TIMES` and by at least
/// `LONGER_NS`. A busy host can cause smaller differences.
const TIMES: u64 = 3;
const LONGER_NS: u64 = 50_000_000;
/// The thresholds for a smaller but suspicious increase in median latency, as a factor and an absolute increase in
/// nanoseconds. Other users of the disk can also cause such an increase, so it only makes the run inconclusive.
const SUSPICIOUS: (u64, u64) = (10, 5_000_000);

/// The responses that clients received in one time window.
#[derive(Clone, Copy, Default)]
struct Responses {
    waited_ns: u64,
    successes: u64,
    all: u64,
    windows: u64,
}

impl Responses {
    fn add(&mut self, other: Responses) {
        self.waited_ns += other.waited_ns;
        self.successes += other.successes;
        self.all += other.all;
        self.windows += other.windows;
    }

    fn wait_ns(&self) -> u64 {
        self.waited_ns / self.successes.max(1)
    }

    fn per_second(&self) -> u64 {
        self.successes * 1_000_000_000 / (WINDOW_NS * self.windows.max(1))
    }
}

/// The responses of the cluster or of one node, by window number.
type Windows = BTreeMap<u64, Responses>;

/// Collects the latencies of a run, one operation at a time.
#[derive(Default)]
pub(crate) struct LatencyTracker {
    /// The times in which an operation must start and complete to be counted.
    times: Times,
    reduced_load: Times,
    /// The invocation time of each process's current operation.
    open: FxHashMap<u32, u64>,
    all: Windows,
    nodes: BTreeMap<u16, Windows>,
}

/// A slowdown of the store or of one of its nodes.
pub(crate) struct Slowdown {
    node: Option<u16>,
    /// The start of the slow period.
    since_ns: u64,
    /// The start of its last time window.
    until_ns: u64,
    when: Compared,
    before: Speed,
    after: Speed,
    /// Whether the store is certainly at fault, because neither host load nor a running operator step can explain the
    /// increase in latency.
    pub is_certain: bool,
}

/// The two periods that are compared.
#[derive(Clone, Copy)]
enum Compared {
    Ends,
    /// The periods after and before a fault or step.
    Change,
    /// The periods in which this node was the leader, and those in which another node was.
    Leader(u16),
    /// The start and the end of the run, including the time during operator steps.
    EndsWithSteps,
}

#[derive(Clone, Copy)]
struct Speed {
    wait_ns: u64,
    per_second: u64,
}

impl LatencyTracker {
    pub fn new(times: Times, reduced_load: Times) -> LatencyTracker {
        LatencyTracker {
            times,
            reduced_load,
            ..LatencyTracker::default()
        }
    }

    pub fn operation(&mut self, op: &Op) {
        if op.kind == Kind::Invoke {
            self.open.insert(op.process, op.time_ns);
            return;
        }
        let Some(invoked_ns) = self.open.remove(&op.process) else {
            return;
        };
        let time = invoked_ns..op.time_ns;
        if self.times.within(time.clone()).next() != Some(time) {
            return;
        }
        let window = op.time_ns / WINDOW_NS;
        let response = Responses {
            // Ignore failed requests, because an unresponsive node is unavailable rather than slow.
            waited_ns: if op.kind == Kind::Ok {
                op.time_ns - invoked_ns
            } else {
                0
            },
            successes: u64::from(op.kind == Kind::Ok),
            all: 1,
            windows: 0,
        };
        let of_node = op.node.map(|node| self.nodes.entry(node).or_default());
        for windows in [Some(&mut self.all), of_node].into_iter().flatten() {
            let responses = windows.entry(window).or_insert(Responses {
                windows: 1,
                ..Responses::default()
            });
            responses.add(response);
        }
    }

    /// Returns the slowdowns of the whole store and of its nodes. `changes` holds the times at which faults and steps
    /// ended.
    pub fn slowdowns(&self, changes: &[u64], leaders: &[Leadership]) -> Vec<Slowdown> {
        let all = enough(&self.all);
        let ends_of_all = BASELINES
            .into_iter()
            .filter_map(|baseline| ends(&all, baseline))
            .map(|(first, last)| (Compared::Ends, first, last));
        let changes = changes.iter().map(|change_ns| {
            let (before, later) = all.split_at(all.partition_point(|(at, _)| at < change_ns));
            let last = |windows: &[(u64, Responses)]| {
                windows[windows.len().saturating_sub(COMPARED.1)..].to_vec()
            };
            // Only report a slowdown that lasts until the end of the run. If the run continues for long after the fault
            // or step, sample only the first and last windows of that period.
            let mut after = later[..later.len().min(COMPARED.1)].to_vec();
            after.extend(last(&later[after.len()..]));
            (Compared::Change, last(before), after)
        });
        let nodes: BTreeSet<u16> = leaders.iter().map(|leader| leader.node).collect();
        let by_leader = nodes.into_iter().map(|node| {
            let led = |at: u64| {
                let next = leaders.partition_point(|leader| leader.since_ns <= at);
                next.checked_sub(1).map(|last| leaders[last].node)
            };
            let (under_it, others) = all.iter().partition(|(at, _)| led(*at) == Some(node));
            (Compared::Leader(node), others, under_it)
        });
        let compared = ends_of_all.chain(changes).chain(by_leader);
        let of_cluster = compared.filter_map(|(when, before, after)| {
            let is_enough = before.len().min(after.len()) >= COMPARED.0;
            let before = median(&before);
            self.lost_throughput(when, before, &after)
                .or_else(|| slower((None, when), before, &after))
                .filter(|_| is_enough)
        });
        let of_nodes = BASELINES
            .into_iter()
            .flat_map(|baseline| self.node_slowdowns(baseline));
        let mut found: Vec<Slowdown> = Vec::new();
        for slowdown in of_cluster.chain(of_nodes) {
            if !found.iter().any(|other| other.contains(&slowdown)) {
                found.push(slowdown);
            }
        }
        found
    }

    /// Returns a slowdown if latency grew at least tenfold between the start and the end of the run, including
    /// latencies measured during operator steps. Such a slowdown only makes the run inconclusive, because a step may
    /// slow down a correct store while it runs.
    pub fn slowdown_during_steps(&self) -> Option<Slowdown> {
        let all = enough(&self.all);
        BASELINES
            .into_iter()
            .filter_map(|baseline| ends(&all, baseline))
            .filter_map(|(first, last)| {
                slower((None, Compared::EndsWithSteps), median(&first), &last)
            })
            .find(|one| one.is_certain && one.after.wait_ns >= one.before.wait_ns * SUSPICIOUS.0)
            .map(|one| Slowdown {
                is_certain: false,
                ..one
            })
    }

    /// Returns a slowdown if the store could not keep up in any of the `last` windows, and served only a fraction of its
    /// earlier throughput. With a fixed number of busy clients, the latency would have grown by the same factor.
    fn lost_throughput(
        &self,
        when: Compared,
        before: Speed,
        last: &[(u64, Responses)],
    ) -> Option<Slowdown> {
        let after = median(last);
        let is_slow = |(at, one): &(u64, Responses)| {
            self.reduced_load.overlap_ns(*at..at + WINDOW_NS) > 0
                && one.wait_ns() >= LONGER_NS
                && one.per_second() * TIMES < before.per_second
        };
        // If the latency has fallen too, the clients have sent less than the store could serve.
        let is_saturated = after.wait_ns >= before.wait_ns * 2 / 3;
        let (since_ns, until_ns) = (last.first()?.0, last.last()?.0);
        (is_saturated && last.iter().all(is_slow)).then_some(Slowdown {
            is_certain: true,
            node: None,
            when,
            since_ns,
            until_ns,
            before,
            after,
        })
    }

    /// Compares each node's latency at the end of the run with the latency in the first `baseline` time windows.
    fn node_slowdowns(&self, baseline: usize) -> Vec<Slowdown> {
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .filter_map(|(node, windows)| Some((*node, ends(&enough(windows), baseline)?)))
            .collect();
        // Followers are slower than the leader, and the leader may have changed, so use the slowest node as the
        // baseline.
        let firsts = nodes.iter().map(|(_, (first, _))| median(first));
        let before = firsts.max_by_key(|speed| speed.wait_ns);
        nodes
            .iter()
            .filter_map(|(node, (_, last))| slower((Some(*node), Compared::Ends), before?, last))
            .collect()
    }
}

/// A list of windows, each with its start time.
type Timed = Vec<(u64, Responses)>;

/// Merges consecutive windows until each has enough responses to be compared.
fn enough(windows: &Windows) -> Timed {
    let (mut enough, mut since_ns, mut open) = (Timed::new(), 0, Responses::default());
    for (at, one) in windows {
        if open.all == 0 {
            since_ns = at * WINDOW_NS;
        }
        open.add(*one);
        if open.all >= RESPONSES_MIN {
            enough.push((since_ns, std::mem::take(&mut open)));
        }
    }
    enough
}

/// Returns the time windows to compare: up to `baseline` from the start of the run, and those from its end. Returns
/// `None` if the run has too few windows.
fn ends(enough: &Timed, baseline: usize) -> Option<(Timed, Timed)> {
    let (min, max) = COMPARED;
    let compared = (enough.len() / 3).min(max);
    (compared >= min).then(|| {
        let last = enough[enough.len() - compared..].to_vec();
        (enough[..compared.min(baseline)].to_vec(), last)
    })
}

fn median(windows: &[(u64, Responses)]) -> Speed {
    let middle = |mut values: Vec<u64>| {
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or_default()
    };
    Speed {
        wait_ns: middle(windows.iter().map(|(_, one)| one.wait_ns()).collect()),
        per_second: middle(windows.iter().map(|(_, one)| one.per_second()).collect()),
    }
}

fn slower(
    (node, when): (Option<u16>, Compared),
    before: Speed,
    last: &[(u64, Responses)],
) -> Option<Slowdown> {
    let after = median(last);
    // Higher latency is expected if the throughput has increased.
    if after.per_second > before.per_second * 5 / 4 {
        return None;
    }
    let best_ns = last.iter().map(|(_, one)| one.wait_ns()).min()?;
    let longer_ns = best_ns.saturating_sub(before.wait_ns);
    let is_certain = longer_ns >= LONGER_NS;
    let is_suspicious = after.wait_ns >= before.wait_ns * SUSPICIOUS.0 && longer_ns >= SUSPICIOUS.1;
    let is_slow = best_ns >= before.wait_ns * TIMES && (is_certain || is_suspicious);
    is_slow.then(|| Slowdown {
        is_certain,
        node,
        when,
        since_ns: last.first().map_or(0, |(at, _)| *at),
        until_ns: last.last().map_or(0, |(at, _)| *at),
        before,
        after,
    })
}

impl Slowdown {
    /// Returns whether another comparison found the same slowdown. Comparisons only sample a slow period, so it is
    /// enough that their times overlap.
    fn contains(&self, other: &Slowdown) -> bool {
        (self.node.is_none() || self.node == other.node)
            && (self.is_certain || !other.is_certain)
            && self.since_ns <= other.until_ns
            && other.since_ns <= self.until_ns
    }

    /// Returns whether the slow period includes any of these times.
    pub fn overlaps(&self, times: &Times) -> bool {
        times.overlap_ns(self.since_ns..self.until_ns + WINDOW_NS) > 0
    }

    /// Returns whether requests may only have queued up: the store was `saturated`, but kept most of its throughput.
    pub fn may_be_queueing(&self, saturated: &Times) -> bool {
        self.overlaps(saturated) && self.after.per_second * 2 >= self.before.per_second
    }

    /// Returns the reason for an inconclusive verdict, for a slowdown that may not be the store's fault.
    pub fn doubt(&self) -> String {
        let advice = match self.when {
            Compared::EndsWithSteps => {
                "Operator steps may explain the slowdown; increase the plan's `time` so that the workloads continue \
                 after the last step"
            }
            _ => {
                "Other users of the host's disk can cause this too; repeat the run on an idle host"
            }
        };
        format!(
            "Possible slowdown: {}. {advice}",
            self.violation().explanation
        )
    }

    pub fn violation(&self) -> Violation {
        let what = self
            .node
            .map_or("the store".to_owned(), |node| words::node(node).to_string());
        let ms = |speed: Speed| speed.wait_ns / 1_000_000;
        let since = seconds(self.since_ns);
        let (when, other) = match self.when {
            Compared::Ends => (format!("from {since} on"), "at the start of the run"),
            Compared::EndsWithSteps => (
                format!("from {since} on, during operator steps,"),
                "at the start of the run",
            ),
            Compared::Change => (
                format!("from {since} on, after a fault or operator step,"),
                "before it",
            ),
            Compared::Leader(node) => {
                let while_it_led = format!(
                    "from {since} on, while {} was the leader,",
                    words::node(node)
                );
                (while_it_led, "under other leaders")
            }
        };
        let explanation = format!(
            "{what} became slower: {when} the latency was {} ms, compared with {} ms {other}. The throughput was \
             {} operations per second, compared with {}. No fault was active in either period",
            ms(self.after),
            ms(self.before),
            grouped(self.after.per_second),
            grouped(self.before.per_second),
        );
        Violation {
            anomaly: Anomaly::Slower.into(),
            location: self.node.map(Location::of_node).unwrap_or_default(),
            explanation,
            time_ns: Some(self.since_ns),
            ..Violation::default()
        }
    }
}

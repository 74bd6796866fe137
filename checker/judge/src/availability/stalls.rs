//! AVAIL: the store does not stall repeatedly.
//!
//! During a stall, operations are in flight and none succeeds. A busy host delays individual operations, but rarely
//! all of them together for this long.

use std::collections::BTreeMap;
use std::ops::Range;

use elle_rs::history::{Action, Kind, Op, Value, words};
use keyquake_invariants::Anomaly;
use keyquake_record::{Location, StarvedTime, Violation};
use rustc_hash::FxHashMap;

use super::requirements::{Demand, Period, Requirements};
use super::starvation::too_busy;
use super::times::Times;
use crate::expectations::Expectations;
use crate::run::{Workload, seconds};

pub(super) const STALLED: &str = "The store or one of its nodes stalled repeatedly";

/// The minimum duration of a stall.
const STALL_NS: u64 = 500_000_000;
/// A stall must also last at least this multiple of the median latency. If all operations are slow, long gaps between
/// successes are normal.
const TIMES: u64 = 2;
/// A stall is certain only at this multiple of the first quartile of the latency. Shorter ones also occur when a busy host
/// slows all requests, by delaying the clients or each of a node's threads a little. That does not count as starvation.
const CERTAIN_TIMES: u64 = 8;
/// Stalls are reported if at least `STALLS_MIN` of them start within `WITHIN_NS`.
const STALLS_MIN: usize = 4;
const WITHIN_NS: u64 = 40_000_000_000;
/// How much time to skip after a fault, while the requests that it delayed are still completing.
const SETTLED_NS: u64 = 1_000_000_000;
/// If all requests have failed and no new one is sent for longer than this, the clients are considered idle, and the
/// gap is not a stall.
const PAUSE_NS: u64 = 250_000_000;
/// The maximum number of stalls that are kept.
const KEPT_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum StallCertainty {
    /// Includes the stalls that a reduced load may have caused. A few slow requests can use up a node's limit, and the
    /// clients then send nothing that the node could serve.
    Unproven,
    Possible,
    Certain,
}

/// A period in which operations were in flight and none succeeded.
struct Stall {
    since_ns: u64,
    lasted_ns: u64,
    /// The number of requests that were in flight at some point during the stall.
    requests: usize,
    /// Whether the request that ended the stall was sent after a pause, so that it says nothing about the earlier time.
    ends_after_pause: bool,
}

impl Stall {
    fn time(&self) -> Range<u64> {
        self.since_ns..self.since_ns + self.lasted_ns
    }

    fn is_unproven(&self, reduced_load: &Times) -> bool {
        (self.requests == 1 || self.ends_after_pause) && reduced_load.overlap_ns(self.time()) > 0
    }
}

/// Collects the stalls of the cluster or of one node.
#[derive(Default)]
struct StallTracker {
    found: Vec<Stall>,
    /// The invocation time of each process that is waiting for a response.
    open: FxHashMap<u32, u64>,
    /// A histogram of the latencies of successful operations, keyed by the bit length of the latency in nanoseconds.
    took: BTreeMap<u32, u64>,
    /// The time since which operations have been in flight without a success.
    waiting_ns: Option<u64>,
    /// The number of requests that have failed since `waiting_ns`.
    failures: usize,
    /// The time at which the last operation in flight failed, leaving none pending.
    failed_ns: Option<u64>,
    /// The time of the last invocation.
    invoked_ns: u64,
    /// The last period longer than [`PAUSE_NS`] in which no request was sent.
    pause: Range<u64>,
    /// The start of the current period in which the store must be available.
    due_since_ns: Option<u64>,
    /// The start of the most recent period of required availability in which an operation succeeded, and the time of
    /// the first such operation.
    served: Option<(u64, u64)>,
}

impl StallTracker {
    /// Returns the start of the period in which the store must be available, or `None` until [`SETTLED_NS`] have passed
    /// since the store recovered and its nodes reconnected.
    fn settled(&mut self, op: &Op, due: &Period) -> Option<u64> {
        let (since_ns, connected_ns) = (due.time.start, *due.members()?.values().max()?);
        let served = self.served.filter(|(of_ns, _)| *of_ns == since_ns);
        let is_first = served.is_none() && op.kind == Kind::Ok;
        let served = served.or(is_first.then_some((since_ns, op.time_ns)));
        self.served = served.or(self.served);
        let (_, first_ns) = served?;
        let settled_ns = first_ns.max(connected_ns).saturating_add(SETTLED_NS);
        (op.time_ns >= settled_ns).then_some(since_ns)
    }

    fn take(&mut self, op: &Op, due: Option<&Period>) {
        let now_ns = op.time_ns;
        let due_since_ns = due.and_then(|due| self.settled(op, due));
        if self.due_since_ns != due_since_ns {
            self.due_since_ns = due_since_ns;
            self.failures = 0;
            self.waiting_ns = (!self.open.is_empty()).then_some(now_ns);
        }
        if op.kind == Kind::Invoke {
            self.open.insert(op.process, now_ns);
            if now_ns.saturating_sub(self.invoked_ns) > PAUSE_NS {
                self.pause = self.invoked_ns..now_ns;
            }
            self.invoked_ns = now_ns;
            let failed_ns = self.failed_ns.take();
            if failed_ns.is_some_and(|failed_ns| now_ns - failed_ns > PAUSE_NS) {
                self.waiting_ns = None;
                self.failures = 0;
            }
            self.waiting_ns.get_or_insert(now_ns);
            return;
        }
        let invoked_ns = self.open.remove(&op.process);
        if op.kind != Kind::Ok {
            self.failures += 1;
            self.failed_ns = self.open.is_empty().then_some(now_ns);
            return;
        }
        let digits = u64::BITS - (now_ns - invoked_ns.unwrap_or(now_ns)).leading_zeros();
        *self.took.entry(digits).or_default() += 1;
        let since_ns = self.waiting_ns.take().filter(|_| due_since_ns.is_some());
        let lasted_ns = since_ns.map_or(0, |since_ns| now_ns - since_ns);
        if let Some(since_ns) = since_ns.filter(|_| lasted_ns >= STALL_NS)
            && self.found.len() < KEPT_MAX
        {
            self.found.push(Stall {
                since_ns,
                lasted_ns,
                requests: 1 + self.failures + self.open.len(),
                ends_after_pause: invoked_ns >= Some(self.pause.end)
                    && self.pause.end > self.pause.start.max(since_ns) + PAUSE_NS,
            });
        }
        self.failures = 0;
        self.waiting_ns = (!self.open.is_empty()).then_some(now_ns);
    }

    /// Returns an upper bound on a percentile of the latency.
    fn latency_ns(&self, percentile: u64) -> u64 {
        let all: u64 = self.took.values().sum();
        let mut faster = 0;
        let mut took = self.took.iter();
        let bucket = took.find(|(_, successes)| {
            faster += **successes;
            100 * faster > percentile * all
        });
        bucket.map_or(0, |(digits, _)| 1 << (*digits).min(u64::BITS - 1))
    }

    /// Returns a violation if there are enough stalls that did not begin or continue at the `ignored` times.
    fn violation(
        &self,
        node: Option<u16>,
        ignored: &Times,
        reduced_load: &Times,
        certainty: StallCertainty,
    ) -> Option<Violation> {
        let possible_ns = TIMES * self.latency_ns(50);
        let least_ns = match certainty {
            StallCertainty::Unproven | StallCertainty::Possible => possible_ns,
            StallCertainty::Certain => possible_ns.max(CERTAIN_TIMES * self.latency_ns(25)),
        };
        let stalls: Vec<&Stall> = self
            .found
            .iter()
            .filter(|stall| stall.lasted_ns >= least_ns && ignored.overlap_ns(stall.time()) == 0)
            .filter(|stall| {
                certainty == StallCertainty::Unproven || !stall.is_unproven(reduced_load)
            })
            .collect();
        let is_close = |stalls: &[&Stall]| match stalls {
            [first, .., last] => last.since_ns - first.since_ns <= WITHIN_NS,
            _ => false,
        };
        if !stalls.windows(STALLS_MIN).any(is_close) {
            return None;
        }
        let (first, last) = (stalls.first()?, stalls.last()?);
        let lasted = stalls.iter().map(|stall| stall.lasted_ns);
        let gaps = stalls
            .windows(2)
            .map(|two| two[1].since_ns - two[0].since_ns);
        let what = node.map_or("the store".to_owned(), |node| words::node(node).to_string());
        let explanation = format!(
            "{what} stalled {} times between {} and {}. Each time, no pending operation succeeded for about {} (at \
             most {}). A stall started about every {}. No fault explains these stalls",
            stalls.len(),
            seconds(first.since_ns),
            seconds(last.since_ns + last.lasted_ns),
            seconds(median(lasted.clone())),
            seconds(lasted.max().unwrap_or_default()),
            seconds(median(gaps)),
        );
        Some(Violation {
            anomaly: Anomaly::Stalls.into(),
            location: node.map(Location::of_node).unwrap_or_default(),
            explanation,
            time_ns: Some(first.since_ns),
            ..Violation::default()
        })
    }
}

fn median(values: impl Iterator<Item = u64>) -> u64 {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Finds stalls, one operation at a time.
pub(crate) struct Stalls<'a> {
    required: &'a Requirements,
    all: StallTracker,
    nodes: BTreeMap<u16, StallTracker>,
    largest_values: Vec<Range<Value>>,
    /// When such a value was in flight. The entries after it in the log have to wait.
    large_transfers: Vec<Range<u64>>,
    reduced_load: Times,
}

impl<'a> Stalls<'a> {
    pub fn new(required: &'a Requirements, expectations: &Expectations) -> Self {
        Stalls {
            required,
            all: StallTracker::default(),
            nodes: BTreeMap::new(),
            largest_values: expectations.largest_values.clone(),
            large_transfers: Vec::new(),
            reduced_load: expectations.reduced_load_ns.iter().cloned().collect(),
        }
    }

    fn has_large_value(&self, action: &Action) -> bool {
        let values = match *action {
            Action::Read { value, .. } => [value, None],
            Action::Write { value, .. } => [Some(value), None],
            Action::Swap { value, old, .. } => [Some(value), old],
            Action::Cas {
                expected, value, ..
            } => [Some(value), Some(expected)],
            Action::Txn { .. } => return false,
        };
        values.iter().flatten().any(|value| {
            self.largest_values
                .iter()
                .any(|range| range.contains(value))
        })
    }

    pub fn operation(&mut self, op: &Op) {
        if op.kind != Kind::Invoke
            && self.has_large_value(&op.action)
            && let Some(&invoked_ns) = self.all.open.get(&op.process)
        {
            self.large_transfers.push(invoked_ns..op.time_ns);
        }
        let due = Some(self.required.at(op.time_ns))
            .filter(|period| matches!(period.demand, Demand::EachOf(_)));
        let of_node = op.node.map(|node| self.nodes.entry(node).or_default());
        let required = self
            .required
            .of(Workload::of(&op.action) == Workload::Register);
        if due.is_some() && !required.at(op.time_ns).counts_requests_to(op.node) {
            self.all.open.remove(&op.process);
            of_node.map(|stalls| stalls.open.remove(&op.process));
            return;
        }
        for stalls in [Some(&mut self.all), of_node].into_iter().flatten() {
            stalls.take(op, due);
        }
    }

    /// Returns a violation for the whole store if it stalls repeatedly, and one for each node that does so at other
    /// times. Stalls during the `overloaded` times or large transfers, or shortly after them, are ignored.
    fn findings(&self, overloaded: &Times, certainty: StallCertainty) -> Vec<Violation> {
        let busy = overloaded
            .iter()
            .chain(&self.large_transfers)
            .map(|time| time.start..time.end.saturating_add(SETTLED_NS));
        // If the whole cluster had only one request, that request may simply be expensive, such as a large write.
        let single = self.all.found.iter().filter(|stall| stall.requests == 1);
        let explained = busy.chain(single.map(Stall::time));
        let violation = |stalls: &StallTracker, node, ignored: &Times| {
            stalls.violation(node, ignored, &self.reduced_load, certainty)
        };
        let of_store = violation(&self.all, None, &explained.clone().collect());
        let reported = self.all.found.iter().filter(|_| of_store.is_some());
        let ignored = explained.chain(reported.map(Stall::time)).collect();
        let of_nodes = self
            .nodes
            .iter()
            .filter_map(|(node, stalls)| violation(stalls, Some(*node), &ignored));
        of_store.into_iter().chain(of_nodes).collect()
    }

    /// Returns the violations, or else the reason why repeated stalls make the verdict inconclusive.
    pub(super) fn finish(&self, busy: &[StarvedTime]) -> (Vec<Violation>, Option<String>) {
        let busy = Times::from(busy);
        let overloaded = Times::from_iter(busy.iter().chain(self.required.starved.iter()).cloned());
        let certain = self.findings(&overloaded, StallCertainty::Certain);
        let stalls = |ignored, certainty| !self.findings(ignored, certainty).is_empty();
        let doubt = if !certain.is_empty() {
            None
        } else if stalls(&overloaded, StallCertainty::Possible) {
            Some(format!(
                "{STALLED}, but most other requests were slow too, so the host may be at fault. Repeat the run on a \
                 less loaded host"
            ))
        } else if stalls(&overloaded, StallCertainty::Unproven) {
            Some(format!(
                "{STALLED}, but the load had backed off, and too few requests were sent to prove it. Repeat the run \
                 with a `--rate` that the store can sustain"
            ))
        } else {
            stalls(&Times::default(), StallCertainty::Unproven)
                .then(|| too_busy(STALLED, &overloaded))
        };
        (certain, doubt)
    }
}

//! Live operation counters and latencies of a run in progress.

use std::fmt;
use std::time::Duration;

use elle_rs::history::{Action, Kind};
use hdrhistogram::Histogram;

use super::Invocation;
use super::unserved::{Unserved, UnservedRequests};
use crate::object::ObjectAction;
use crate::operation::Operation;

/// A snapshot of the counters and latencies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Live {
    /// The statistics of each workload, in plan order.
    pub workloads: Vec<WorkloadLive>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct WorkloadLive {
    /// The number of operations that took effect.
    pub ok: u64,
    /// How many of them were writes, not counting compare-and-set mismatches.
    pub ok_writes: u64,
    /// The number of operations that definitely did not take effect.
    pub fail: u64,
    /// The number of indeterminate operations.
    pub info: u64,
    /// The number of operations in flight.
    pub open: u64,
    /// The statistics of each kind of operation that has occurred.
    pub kinds: Vec<KindLive>,
    /// How far behind schedule operations were sent. High values mean that all clients were busy, so the load was
    /// lower than planned.
    pub lag: Latency,
}

#[derive(Clone, Debug, PartialEq)]
pub struct KindLive {
    pub name: OpName,
    /// The number of operations that took effect.
    pub ok: u64,
    /// The number of operations that definitely did not take effect.
    pub fail: u64,
    /// The number of indeterminate operations.
    pub info: u64,
    /// The time from invocation to completion of the `ok` operations.
    pub latency: Latency,
}

/// Latency percentiles, accurate to about 1%.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Latency {
    pub count: u64,
    /// The median.
    pub p50: Duration,
    pub p95: Duration,
    pub p99: Duration,
    pub max: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OpName {
    /// A read of a register or another object.
    Read,
    Write,
    /// A write that returns the old value.
    Swap,
    /// A compare-and-set.
    Cas,
    Txn,
    /// A write to an object that is neither a register nor a list.
    Change,
}

impl OpName {
    pub fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Action(Action::Read { .. }) => Self::Read,
            Operation::Action(Action::Write { .. }) => Self::Write,
            Operation::Action(Action::Swap { .. }) => Self::Swap,
            Operation::Action(Action::Cas { .. }) => Self::Cas,
            Operation::Action(Action::Txn { .. }) | Operation::Object(ObjectAction::Txn { .. }) => {
                Self::Txn
            }
            Operation::Object(action) if action.changes() => Self::Change,
            Operation::Object(_) => Self::Read,
        }
    }
}

impl fmt::Display for OpName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Swap => "swap",
            Self::Cas => "cas",
            Self::Txn => "txn",
            Self::Change => "change",
        })
    }
}

/// The histogram's lower bound. Shorter durations count as one microsecond.
const LOWEST_NS: u64 = 1_000;

/// The histogram's upper bound. Longer durations count as one hour.
const HIGHEST_NS: u64 = 3_600_000_000_000;

/// A histogram of durations in nanoseconds.
struct Times(Histogram<u64>);

impl Times {
    /// Creates a histogram with two significant digits, which keeps it small and the error within 1%.
    fn new() -> Self {
        let histogram = Histogram::new_with_bounds(LOWEST_NS, HIGHEST_NS, 2);
        Self(histogram.expect("the constant histogram bounds are valid"))
    }

    fn add(&mut self, nanoseconds: u64) {
        self.0.saturating_record(nanoseconds);
    }

    fn latency(&self) -> Latency {
        let at = |quantile| Duration::from_nanos(self.0.value_at_quantile(quantile));
        Latency {
            count: self.0.len(),
            p50: at(0.50),
            p95: at(0.95),
            p99: at(0.99),
            max: Duration::from_nanos(self.0.max()),
        }
    }
}

/// The counters and histograms from which a [`Live`] is computed, and the requests that are waiting for a success.
#[derive(Default)]
pub(super) struct Counters {
    workloads: Vec<Workload>,
    unserved: UnservedRequests,
}

struct Workload {
    /// Includes the `mismatches`.
    ok_writes: u64,
    mismatches: u64,
    open: u64,
    kinds: Vec<(OpName, [u64; 3], Times)>,
    lag: Times,
}

impl Counters {
    pub(super) fn acknowledged_writes(&self) -> u64 {
        self.workloads.iter().map(|one| one.ok_writes).sum()
    }

    fn workload(&mut self, position: u16) -> &mut Workload {
        let position = usize::from(position);
        while self.workloads.len() <= position {
            self.workloads.push(Workload {
                ok_writes: 0,
                mismatches: 0,
                open: 0,
                kinds: Vec::new(),
                lag: Times::new(),
            });
        }
        &mut self.workloads[position]
    }

    pub(super) fn invoked(&mut self, request: &Invocation) {
        self.unserved.invoked(request);
        self.workload(request.workload).open += 1;
    }

    pub(super) fn completed(
        &mut self,
        request: &Invocation,
        kind: Kind,
        is_mismatch: bool,
        now_ns: u64,
    ) {
        self.unserved.completed(request, kind == Kind::Ok, now_ns);
        let name = OpName::of(&request.operation);
        let workload = self.workload(request.workload);
        // There are only a few kinds, so a linear search is faster than hashing.
        let index = match workload.kinds.iter().position(|entry| entry.0 == name) {
            Some(index) => index,
            None => {
                workload.kinds.push((name, [0; 3], Times::new()));
                workload.kinds.len() - 1
            }
        };
        let (_, counts, times) = &mut workload.kinds[index];
        match kind {
            Kind::Ok => {
                counts[0] += 1;
                workload.ok_writes += u64::from(request.operation.changed().is_some());
                workload.mismatches += u64::from(is_mismatch);
                times.add(now_ns - request.time_ns);
            }
            Kind::Fail => counts[1] += 1,
            Kind::Info => counts[2] += 1,
            Kind::Invoke => return,
        }
        workload.open = workload.open.saturating_sub(1);
    }

    pub(super) fn late(&mut self, workload: u16, lag: Duration) {
        let nanoseconds = u64::try_from(lag.as_nanos()).unwrap_or(u64::MAX);
        self.workload(workload).lag.add(nanoseconds);
    }

    pub(super) fn unserved(&self) -> Vec<Unserved> {
        self.unserved.all()
    }

    pub(super) fn snapshot(&self) -> Live {
        let workloads = self.workloads.iter().map(|workload| {
            let mut kinds: Vec<KindLive> = workload
                .kinds
                .iter()
                .map(|(name, [ok, fail, info], times)| KindLive {
                    name: *name,
                    ok: *ok,
                    fail: *fail,
                    info: *info,
                    latency: times.latency(),
                })
                .collect();
            kinds.sort_by_key(|kind| kind.name);
            WorkloadLive {
                ok: kinds.iter().map(|kind| kind.ok).sum(),
                ok_writes: workload.ok_writes - workload.mismatches,
                fail: kinds.iter().map(|kind| kind.fail).sum(),
                info: kinds.iter().map(|kind| kind.info).sum(),
                open: workload.open,
                kinds,
                lag: workload.lag.latency(),
            }
        });
        Live {
            workloads: workloads.collect(),
        }
    }
}

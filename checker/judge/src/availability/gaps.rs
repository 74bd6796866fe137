//! Finds gaps: times in which requests were attempted and none succeeded. The probe and all histories produce them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use elle_rs::history::Kind;
use keyquake_record::{COMPACTED_CLASS, ProbeLog, ProbeOperation, Violation};
use rustc_hash::FxHashMap;

use super::errors::{ErrorTally, class};
use super::requirements::{Activity, Period, Requirements};
use super::times::Times;
use crate::run::Workload;

/// How long a failure stands for the state of the store. The rest of a longer pause between two requests is not part
/// of a gap.
const PAUSE_MAX_NS: u64 = 1_500_000_000;
/// The minimum number of failed requests in a workload's gap.
pub const FAILURES_MIN: u64 = 3;
/// The maximum number of failed operations that a violation lists.
pub(super) const SHOWN: usize = 4;

/// The client that sent a request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Probe,
    Workload {
        /// The object history, or `None` for `history.kqh`.
        history: Option<String>,
        name: &'static str,
        /// The position in the plan, which distinguishes the workloads that share `history.kqh`.
        position: Option<u64>,
    },
}

impl Source {
    pub fn is_register(&self) -> bool {
        match self {
            Source::Probe => true,
            Source::Workload { history, name, .. } => {
                history.is_none() && *name == Workload::Register.name()
            }
        }
    }
}

/// A class of requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scope {
    /// Whether requests are ignored unless a fault is active. This reveals a store that fails during every fault, even
    /// if each fault is shorter than the recovery bound.
    pub only_during_faults: bool,
    pub command: Option<String>,
    /// `None` for all nodes that must serve.
    pub node: Option<u16>,
    pub writes: bool,
}

impl Scope {
    /// Returns the scope without the distinction between reads and writes. Wider extents sort first.
    pub fn extent(&self) -> (bool, Option<&str>, Option<u16>) {
        (self.only_during_faults, self.command.as_deref(), self.node)
    }

    pub fn contains(&self, other: &Scope) -> bool {
        self.writes == other.writes
            && (self.node.is_none() || self.node == other.node)
            && (self.command.is_none() || self.command == other.command)
            && (!self.only_during_faults || other.only_during_faults)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Gap {
    pub source: Source,
    pub scope: Scope,
    /// From the last success, or else 0, to the next success, or else `u64::MAX`.
    pub time: Range<u64>,
    pub attempts: Attempts,
}

/// The failed requests of a gap.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    pub times: Times,
    /// The nodes that received the requests.
    pub nodes: BTreeSet<u16>,
    pub errors: ErrorTally,
    /// The number of requests. The probe does not record it.
    pub count: u64,
    /// The invocation indices of a few requests.
    pub ops: Vec<u64>,
}

/// What clients observed of the store's availability.
#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    pub(super) gaps: Vec<Gap>,
    /// The number of requests that completed while the store had to serve.
    pub(super) requests: u64,
    /// Whether any of those requests succeeded.
    pub(super) has_succeeded: bool,
    pub(super) rejections: Vec<Violation>,
    /// A message for each sequential workload whose writes were still failing when it ended.
    pub(super) unrecovered: Vec<String>,
    /// The number of requests that were skipped, because the store lacks their command.
    pub(super) unsupported: u64,
}

/// An invocation or a completion from any history.
pub(crate) struct RequestEvent<'a> {
    pub index: u64,
    pub time_ns: u64,
    pub process: u32,
    pub kind: Kind,
    pub node: Option<u16>,
    pub writes: bool,
    pub command: Option<&'a str>,
    pub error: Option<&'a str>,
}

/// Finds the gaps of one workload, one event at a time.
pub(crate) struct GapFinder<'a> {
    required: &'a Requirements,
    source: Source,
    /// The index, time and `writes` of each process's current invocation.
    invocations: FxHashMap<u32, (u64, u64, bool)>,
    open: BTreeMap<Scope, OpenGap>,
    found: Service,
}

#[derive(Default)]
struct OpenGap {
    succeeded_ns: u64,
    failed_ns: Option<u64>,
    attempts: Attempts,
}

impl<'a> GapFinder<'a> {
    pub fn new(
        required: &'a Requirements,
        name: &'static str,
        history: Option<String>,
        position: Option<u64>,
    ) -> Self {
        let source = Source::Workload {
            history,
            name,
            position,
        };
        GapFinder {
            required: required.of(source.is_register()),
            source,
            invocations: FxHashMap::default(),
            open: BTreeMap::new(),
            found: Service::default(),
        }
    }

    pub fn event(&mut self, event: &RequestEvent<'_>) {
        if event.kind == Kind::Invoke {
            self.invocations
                .insert(event.process, (event.index, event.time_ns, event.writes));
            return;
        }
        let Some((index, invoked_ns, writes)) = self.invocations.remove(&event.process) else {
            return;
        };
        if event.error.and_then(class) == Some(COMPACTED_CLASS) {
            return;
        }
        if self.required.is_optional(event.error) {
            self.found.unsupported += 1;
            return;
        }
        let period = self.required.at(event.time_ns);
        let (counts, is_ok) = (
            period.counts_requests_to(event.node),
            event.kind == Kind::Ok,
        );
        let has_fault = period.activity == Activity::Fault;
        self.found.requests += u64::from(counts);
        self.found.has_succeeded |= counts && is_ok;
        let is_outsider = period
            .members()
            .zip(event.node)
            .is_some_and(|(all, node)| !all.contains_key(&node));
        for scope in scopes(event, writes) {
            // A node outside of the majority may fail, and its stale responses must not hide a failed failover.
            if scope.node.is_none() && is_outsider && (has_fault || !is_ok) {
                continue;
            }
            let open = self.open.entry(scope.clone()).or_default();
            if scope.only_during_faults && !has_fault {
                open.failed_ns = None;
            } else if !is_ok {
                open.fail(event, index, invoked_ns, counts);
            } else {
                let closed = std::mem::take(open);
                open.succeeded_ns = event.time_ns;
                self.close(scope, closed, event.time_ns);
            }
        }
    }

    fn close(&mut self, scope: Scope, gap: OpenGap, until_ns: u64) {
        // Dropping short gaps bounds the memory for a workload with many conflicts.
        if gap.attempts.count >= FAILURES_MIN
            && gap.attempts.times.total_ns() > self.required.bound_ns / 10
        {
            self.found.gaps.push(Gap {
                source: self.source.clone(),
                scope,
                time: gap.succeeded_ns..until_ns,
                attempts: gap.attempts,
            });
        }
    }

    /// Adds the workload's results to `service`.
    pub fn finish(mut self, service: &mut Service) {
        for (scope, gap) in std::mem::take(&mut self.open) {
            self.close(scope, gap, u64::MAX);
        }
        service.gaps.append(&mut self.found.gaps);
        service.requests += self.found.requests;
        service.unsupported += self.found.unsupported;
        service.has_succeeded |= self.found.has_succeeded;
    }
}

/// Returns the scopes that contain a request.
fn scopes(event: &RequestEvent<'_>, writes: bool) -> impl Iterator<Item = Scope> {
    let of_command = event.command.map(|command| (false, Some(command)));
    [None]
        .into_iter()
        .chain(event.node.map(Some))
        .flat_map(move |node| {
            let variants = [(false, None), (true, None)].into_iter().chain(of_command);
            variants.map(move |(only_during_faults, command)| Scope {
                only_during_faults,
                command: command.map(str::to_owned),
                node,
                writes,
            })
        })
}

impl OpenGap {
    fn fail(&mut self, event: &RequestEvent<'_>, index: u64, invoked_ns: u64, counts: bool) {
        let (attempts, now_ns) = (&mut self.attempts, event.time_ns);
        // Measure from the first failure rather than the last success. After a pause of the whole host, all pending
        // requests fail together, although the next ones succeed.
        if let Some(failed_ns) = self.failed_ns.replace(now_ns) {
            attempts
                .times
                .push(failed_ns..now_ns.min(failed_ns.saturating_add(PAUSE_MAX_NS)));
            attempts.times.push(failed_ns.max(invoked_ns)..now_ns);
        }
        if counts {
            attempts.count += 1;
            attempts.nodes.extend(event.node);
            attempts.errors.add(event.node, event.error);
            if attempts.ops.len() < SHOWN && invoked_ns >= self.succeeded_ns {
                attempts.ops.push(index);
            }
        }
    }
}

impl Service {
    /// Adds the results of the probe. Its failures at the `ignored` times don't count.
    pub(super) fn add_probe(&mut self, log: &ProbeLog, required: &Requirements, ignored: &Times) {
        let gaps = of_probe(log, required, ignored);
        let due = required.times(|period| period.members().is_some());
        let of_cluster = gaps.iter().filter(|gap| gap.scope.node.is_none());
        let served = due.without(&of_cluster.map(|gap| gap.time.clone()).collect());
        // The probe does not count its requests, so take one for each period that it observed.
        self.requests += due.within(log.from_ns..log.until_ns).count() as u64;
        // It omits short gaps, so only a long time without one proves a success.
        self.has_succeeded |= served.overlap_ns(log.from_ns..log.until_ns) > required.bound_ns;
        self.gaps.extend(gaps);
    }
}

/// Returns the probe's gaps, for each node and for the cluster.
fn of_probe(log: &ProbeLog, required: &Requirements, ignored: &Times) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for operation in [ProbeOperation::Write, ProbeOperation::Read] {
        let recorded = || log.gaps.iter().filter(|gap| gap.operation == operation);
        let by_node = BTreeMap::from_iter((0..log.nodes).map(|node| {
            let of_node = recorded().filter(|gap| gap.node == node);
            (
                node,
                Vec::from_iter(of_node.map(|gap| gap.from_ns..gap.until_ns)),
            )
        }));
        let of_cluster = cluster_gaps(&by_node, required)
            .into_iter()
            .map(|time| (None, time));
        let of_nodes = recorded().map(|gap| (Some(gap.node), gap.from_ns..gap.until_ns));
        for (node, time) in of_cluster.chain(of_nodes) {
            let mut attempts = Attempts {
                times: Times::from_iter([time.clone()]).without(ignored),
                ..Attempts::default()
            };
            for gap in recorded().filter(|gap| gap.from_ns < time.end && time.start < gap.until_ns)
            {
                if node.is_none_or(|node| node == gap.node) {
                    attempts.errors.add(Some(gap.node), gap.error.as_deref());
                }
            }
            let writes = operation == ProbeOperation::Write;
            let until_ns = if time.end < log.until_ns {
                time.end
            } else {
                u64::MAX
            };
            gaps.push(Gap {
                source: Source::Probe,
                scope: Scope {
                    node,
                    writes,
                    ..Scope::default()
                },
                time: time.start..until_ns,
                attempts,
            });
        }
    }
    gaps
}

/// Returns the times in which all nodes that had to serve had a gap. Two gaps that touch are separated by a success.
fn cluster_gaps(
    by_node: &BTreeMap<u16, Vec<Range<u64>>>,
    required: &Requirements,
) -> Vec<Range<u64>> {
    let common = |period: &Period| {
        let is_member = |node| period.members().is_none_or(|all| all.contains_key(node));
        let members = by_node.iter().filter(|(node, _)| is_member(*node));
        members.fold(Vec::from([period.time.clone()]), |common, (_, gaps)| {
            let parts = common.iter().flat_map(|time| {
                gaps.iter()
                    .map(|gap| time.start.max(gap.start)..time.end.min(gap.end))
            });
            parts.filter(|part| !part.is_empty()).collect()
        })
    };
    let mut all: Vec<Range<u64>> = Vec::new();
    for period in &required.periods {
        for time in common(period) {
            match all.last_mut() {
                Some(last) if last.end == time.start && time.start == period.time.start => {
                    last.end = time.end
                }
                _ => all.push(time),
            }
        }
    }
    all
}

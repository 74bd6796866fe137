//! AVAIL, as measured by the probe client, which writes and reads a dedicated key on every node: while a majority of
//! the nodes is healthy, writes and reads succeed within the recovery bound.
//!
//! The [`Majorities`] model uses the recorded faults, steps and downtimes to determine when the store must be
//! available. The bound is measured from the last success, or from the last disruption of the leader or the majority,
//! whichever is later.

use std::collections::BTreeSet;
use std::ops::Range;

use elle_rs::history::words;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{ProbeGap, ProbeLog, ProbeOperation, StarvedTime, counted};

use crate::availability::without_starved_times;
use crate::cause;
use crate::context::CheckContext;
use crate::expectations::Expectations;
use crate::finding::{Finding, Location};
use crate::judgement::{InvariantVerdict, Verdict};
use crate::majority::{Majorities, MajorityTime, without};
use crate::run::{Run, seconds, valid, violated};

const ID: Invariant = Invariant::Avail;
const OPERATIONS: [ProbeOperation; 2] = [ProbeOperation::Write, ProbeOperation::Read];

/// Returns the verdict on the probe's results, or `None` if the run had no probe or did not record the cluster's
/// members.
pub(crate) fn check(
    context: &CheckContext,
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let log = expectations.probes.as_ref()?;
    expectations.members?;
    let run = context.run(&context.survey.frame);
    let mut majorities = Majorities::for_probe(expectations, log, &run);
    run.events.iter().for_each(|event| majorities.event(event));
    // A store may reject requests while its Raft groups have different leaders. Skip those periods here, because the
    // availability checks of the workloads report such rejections.
    let apart = expectations.leaders_apart.iter().map(|time| StarvedTime {
        from_ns: time.from_ns,
        until_ns: time.until_ns,
    });
    let due = without(&majorities.found, &Vec::from_iter(apart));
    let check = |due: &[MajorityTime]| Some(verdict(&run, log, due, expectations));
    let starved = &expectations.starved;
    without_starved_times(check(&due), starved, || check(&without(&due, starved)))
}

/// Returns whether a verdict on AVAIL reports an outage.
pub(crate) fn is_outage(verdict: &InvariantVerdict) -> bool {
    verdict.id == ID && verdict.verdict == Verdict::Violated
}

/// A period in which the probe's writes or reads kept failing, although the store had to be available.
struct Outage<'a> {
    /// `None` if the operation failed on all nodes of the majority.
    node: Option<u16>,
    operation: ProbeOperation,
    time: Range<u64>,
    /// The last period with a healthy majority that the outage overlaps.
    period: &'a MajorityTime,
}

impl Outage<'_> {
    fn length_ns(&self) -> u64 {
        self.time.end - self.time.start
    }

    fn overlaps(&self, time: &Range<u64>) -> bool {
        self.time.start < time.end && time.start < self.time.end
    }
}

fn verdict(
    run: &Run<'_>,
    log: &ProbeLog,
    due: &[MajorityTime],
    expectations: &Expectations,
) -> InvariantVerdict {
    let bound_ns = expectations.recovery_bound_ns;
    let mut all = Vec::new();
    for node in [None].into_iter().chain((0..log.nodes).map(Some)) {
        for operation in OPERATIONS {
            let is_forwarded = node.is_some() && operation == ProbeOperation::Write;
            if !(is_forwarded && expectations.changes_at_leader_only) {
                all.extend(outages(log, due, node, operation));
            }
        }
    }
    let longest_ns = all.iter().map(Outage::length_ns).max().unwrap_or(0);
    all.retain(|outage| outage.length_ns() > bound_ns);
    // Report each outage once. A cluster-wide outage is not repeated for each node, and writes and reads are reported
    // together.
    let mut reported: Vec<&Outage<'_>> = Vec::new();
    for outage in &all {
        let covers = |other: &&Outage<'_>| {
            other.overlaps(&outage.time) && other.node.is_none_or(|node| Some(node) == outage.node)
        };
        if !reported.iter().any(covers) {
            reported.push(outage);
        }
    }
    let unchecked = format!(
        "{} of downtime not checked (availability was not required)",
        seconds(unchecked_ns(log, due))
    );
    if reported.is_empty() {
        let (longest, bound) = (seconds(longest_ns), seconds(bound_ns));
        let reason = format!("probe: longest outage {longest}, limit {bound}, {unchecked}");
        return valid(ID, reason);
    }
    let (outages, bound) = (counted(reported.len(), "outage"), seconds(bound_ns));
    let findings = reported
        .iter()
        .map(|outage| finding(run, log, outage, &all, bound_ns));
    let reason = format!("probe: {outages} longer than {bound}, {unchecked}");
    violated(ID, reason, findings.collect())
}

/// Returns the outages of an operation on one node, or on all nodes of the majority.
fn outages<'a>(
    log: &ProbeLog,
    due: &'a [MajorityTime],
    node: Option<u16>,
    operation: ProbeOperation,
) -> Vec<Outage<'a>> {
    let mut outages: Vec<Outage<'a>> = Vec::new();
    for period in due {
        let (nodes, ready_ns) = match node {
            None => (
                period.members.keys().copied().collect(),
                period.quorum_ready_ns(),
            ),
            // An operator step may take a single node out of service, for example to stop it gracefully.
            Some(node) => match period.members.get(&node).filter(|_| !period.has_step) {
                Some(ready_ns) => (
                    BTreeSet::from([node]),
                    period.quorum_ready_ns().max(*ready_ns),
                ),
                None => continue,
            },
        };
        for time in common_gaps(
            log,
            &nodes,
            operation,
            period.since_ns.max(ready_ns)..period.until_ns,
        ) {
            match outages.last_mut() {
                // The outage continues from the previous period, unless a new disruption restarts the recovery timer.
                Some(last) if last.time.end == time.start && ready_ns < time.start => {
                    (last.time.end, last.period) = (time.end, period);
                }
                _ => outages.push(Outage {
                    node,
                    operation,
                    time,
                    period,
                }),
            }
        }
    }
    outages
}

/// Returns the parts of a period in which an operation did not succeed on any of these nodes.
fn common_gaps(
    log: &ProbeLog,
    nodes: &BTreeSet<u16>,
    operation: ProbeOperation,
    period: Range<u64>,
) -> Vec<Range<u64>> {
    let mut common = Vec::from([period]);
    for node in nodes {
        let gaps = log
            .gaps
            .iter()
            .filter(|gap| gap.node == *node && gap.operation == operation);
        let parts = common.iter().flat_map(|time| {
            gaps.clone()
                .map(|gap| time.start.max(gap.from_ns)..time.end.min(gap.until_ns))
        });
        common = parts.filter(|part| !part.is_empty()).collect();
    }
    common
}

/// Returns the total downtime that was not checked because the store did not have to be available. Downtime is time in
/// which no node acknowledged a write.
fn unchecked_ns(log: &ProbeLog, due: &[MajorityTime]) -> u64 {
    let nodes = BTreeSet::from_iter(0..log.nodes);
    let without_service = |period: Range<u64>| -> u64 {
        let gaps = common_gaps(log, &nodes, ProbeOperation::Write, period);
        gaps.iter().map(|gap| gap.end - gap.start).sum()
    };
    let checked = due.iter().map(|period| {
        without_service(period.since_ns.max(period.quorum_ready_ns())..period.until_ns)
    });
    without_service(log.from_ns..log.until_ns).saturating_sub(checked.sum())
}

fn finding(
    run: &Run<'_>,
    log: &ProbeLog,
    outage: &Outage<'_>,
    all: &[Outage<'_>],
    bound_ns: u64,
) -> Finding {
    let Outage {
        node,
        operation,
        time,
        period,
    } = outage;
    let is_other_operation = |other: &Outage<'_>| {
        other.node == *node && other.operation != *operation && other.overlaps(time)
    };
    // `about` is part of the finding's ID, so these strings must not change.
    let about = match operation {
        _ if all.iter().any(is_other_operation) => None,
        ProbeOperation::Write => Some("writes"),
        ProbeOperation::Read => Some("reads"),
    };
    let members = period
        .members
        .keys()
        .map(|node| words::node(*node).to_string());
    let members = Vec::from_iter(members).join(", ");
    let subject = node.map_or("the cluster".to_owned(), |node| {
        words::node(node).to_string()
    });
    let mut explanation = format!(
        "{subject} served no {} from the probe client for {} (from {} to {}), although a majority was up and connected \
         ({members}); the limit is {}",
        about.unwrap_or("requests"),
        seconds(outage.length_ns()),
        seconds(time.start),
        seconds(time.end),
        seconds(bound_ns),
    );
    if let Some(cause) = cause::between(run, time.start, time.end) {
        explanation += &format!(". It started when {}", cause.description);
    }
    let is_affected = |gap: &&ProbeGap| {
        gap.operation == *operation
            && outage.overlaps(&(gap.from_ns..gap.until_ns))
            && node.map_or(period.members.contains_key(&gap.node), |node| {
                node == gap.node
            })
    };
    let mut gaps = log.gaps.iter().filter(is_affected);
    if let Some((node, error)) = gaps.find_map(|gap| Some((gap.node, gap.error.as_ref()?))) {
        explanation += &format!(". First error from {}: {error}", words::node(node));
    }
    let (anomaly, about) = if period.has_fault {
        (Anomaly::MajorityUnserved, None)
    } else {
        (Anomaly::Unavailable, about)
    };
    Finding {
        anomaly: anomaly.into(),
        explanation,
        about: about.map(str::to_owned),
        time_ns: Some(time.start),
        location: node.map(Location::of_node).unwrap_or_default(),
        ..Finding::default()
    }
}

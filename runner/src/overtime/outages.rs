//! Finds the outages that have neither ended nor exceeded the recovery bound.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use keyquake_cluster::node_name;
use keyquake_judge::FAILURES_MIN;
use keyquake_record::{CpuLoad, ProbeGap, ProbeOperation};
use keyquake_workloads::{COMMANDS, Load, Target, Unserved, WorkloadOptions};

use crate::probe::Probe;
use crate::running_cluster::RunningCluster;

/// An outage that starts after the planned end counts from this length on. It is less than the shortest gap that the
/// probe records.
const NEW_OUTAGE_NS: u64 = 1_000_000_000;
/// If a failure is followed by no request for this long, the clients have stopped sending that kind of request. This
/// exceeds the pauses of the workloads.
const ABANDONED_NS: u64 = 4_000_000_000;
/// The time by which an outage must exceed the bound. CPU starvation is known only a second later.
const MARGIN_NS: u64 = 1_500_000_000;

/// Requests or events that a node, or the cluster, may have stopped serving.
pub(super) struct Suspect {
    pub node: Option<u16>,
    /// The position of the workload whose requests are not served.
    pub workload: Option<u16>,
    what: &'static str,
    /// The time for which the outage has been observed.
    observed: Range<u64>,
}

impl fmt::Display for Suspect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = self.node.map_or("the cluster".to_owned(), node_name);
        write!(f, "{subject} is not serving {}", self.what)
    }
}

const WRITES: &str = "writes";
const READS: &str = "reads";

/// Returns everything that has not succeeded since `planned_ns`, or has stopped succeeding since then.
pub(super) fn suspects(running: &RunningCluster, probe: &Probe, planned_ns: u64) -> Vec<Suspect> {
    let overtime = planned_ns..running.now_ns();
    let mut all = of_probe(&probe.open_gaps(), &overtime);
    all.extend(running.recorder.unserved().iter().filter_map(|one| {
        let options = running.plan.workloads.get(usize::from(one.workload))?;
        of_workload(one, options, &overtime)
    }));
    for stall in running.recorder.watch_stalls() {
        if is_suspect(stall.time.start, &overtime) && overtime.end < stall.time.end + ABANDONED_NS {
            all.push(Suspect {
                node: Some(stall.node),
                workload: None,
                what: "a watch",
                observed: stall.time,
            });
        }
    }
    // Nothing restarts a node before the workloads end, and its exit is checked separately.
    all.retain(|one| {
        one.node.is_none_or(|node| {
            running.cluster.liveness(node).is_up()
                && !(one.what == WRITES && running.system.facts().changes_at_leader_only)
        })
    });
    all
}

/// Returns whether to wait for a success that has been due since `since_ns`.
fn is_suspect(since_ns: u64, overtime: &Range<u64>) -> bool {
    since_ns <= overtime.start || since_ns + NEW_OUTAGE_NS <= overtime.end
}

fn of_probe(gaps: &[ProbeGap], overtime: &Range<u64>) -> Vec<Suspect> {
    let mut all = Vec::new();
    for (operation, what) in [
        (ProbeOperation::Write, WRITES),
        (ProbeOperation::Read, READS),
    ] {
        let gaps = gaps.iter().filter(|gap| gap.operation == operation);
        let of_cluster = gaps.clone().map(|gap| (None, gap.from_ns)).max();
        let of_nodes = gaps.map(|gap| (Some(gap.node), gap.from_ns));
        for (node, since_ns) in of_cluster.into_iter().chain(of_nodes) {
            if is_suspect(since_ns, overtime) {
                let observed = since_ns..overtime.end;
                all.push(Suspect {
                    node,
                    workload: None,
                    what,
                    observed,
                });
            }
        }
    }
    all
}

fn of_workload(
    one: &Unserved,
    options: &WorkloadOptions,
    overtime: &Range<u64>,
) -> Option<Suspect> {
    let (first_ns, last_ns) = one.failed_ns.unwrap_or_default();
    let is_repeated = one.failures >= FAILURES_MIN;
    // Single failures are common, and a rare command may not be sent again for a long time.
    let is_due = one.command.is_none() && one.since_ns <= overtime.start
        || is_repeated && last_ns - first_ns >= NEW_OUTAGE_NS;
    let is_sent = (one.in_flight > 0 || overtime.end < last_ns + ABANDONED_NS)
        && (one.node.is_none() || options.target != Target::Leader)
        && options.name != &COMMANDS;
    // The checker does not count the pauses, which cease at the planned end.
    let from_ns = match options.load {
        Load::Pauses => first_ns.max(overtime.start),
        _ => first_ns,
    };
    (is_due && is_sent).then_some(Suspect {
        node: one.node,
        workload: Some(one.workload),
        what: if one.writes { WRITES } else { READS },
        observed: from_ns..if is_repeated { last_ns } else { from_ns },
    })
}

pub(super) struct Limits {
    planned_ns: u64,
    bound_ns: u64,
    /// The longest wait, which matters if the host is overloaded or new outages keep starting.
    wait_max_ns: u64,
}

impl Limits {
    pub fn new(planned_ns: u64, recovery_bound: Duration, limit: Duration) -> Limits {
        Limits {
            planned_ns,
            bound_ns: recovery_bound.as_nanos() as u64,
            wait_max_ns: limit.max(3 * recovery_bound).as_nanos() as u64,
        }
    }

    /// Returns whether to keep observing an outage whose recovery bound started at `start_ns`.
    pub fn is_undecided(
        &self,
        outage: &Suspect,
        start_ns: u64,
        now_ns: u64,
        load: &CpuLoad,
    ) -> bool {
        let (from_ns, until_ns) = (outage.observed.start.max(start_ns), outage.observed.end);
        let counted_ns = until_ns.saturating_sub(from_ns + load.starved_ns(from_ns, until_ns));
        counted_ns <= self.bound_ns + MARGIN_NS
            && now_ns < self.planned_ns.max(start_ns) + self.wait_max_ns
    }
}

#[cfg(test)]
mod tests {
    use keyquake_record::StarvedTime;
    use keyquake_workloads::REGISTER;

    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn an_outage_is_observed_for_one_bound_of_unstarved_time() {
        let limits = Limits::new(
            30 * SECOND,
            Duration::from_secs(15),
            Duration::from_secs(60),
        );
        for (since_s, start_s, starved_s, end_s) in [
            (2, 0, 0, 30),
            (2, 24, 0, 41),
            (29, 24, 0, 46),
            (29, 100, 0, 117),
            (29, 24, 10, 56),
            (29, 24, 1_000, 90),
        ] {
            let load = CpuLoad {
                starved: vec![StarvedTime {
                    from_ns: 30 * SECOND,
                    until_ns: (30 + starved_s) * SECOND,
                }],
                ..CpuLoad::default()
            };
            let end = (30..200).find(|now_s| {
                let outage = Suspect {
                    node: None,
                    workload: None,
                    what: WRITES,
                    observed: since_s * SECOND..now_s * SECOND,
                };
                !limits.is_undecided(&outage, start_s * SECOND, now_s * SECOND, &load)
            });
            assert_eq!(end, Some(end_s));
        }
    }

    #[test]
    fn a_workload_is_suspect_while_it_repeats_its_failing_requests() {
        for (since_s, failures, failed_s, in_flight, expected) in [
            // A request hangs, or has failed, at the planned end.
            (29, 0, None, 1, true),
            (29, 1, Some((29, 29)), 0, true),
            // Nothing has been sent since an old failure.
            (20, 5, Some((20, 22)), 0, false),
            // A single conflict in overtime, and a new outage.
            (31, 1, Some((31, 31)), 1, false),
            (31, 9, Some((31, 32)), 0, true),
        ] {
            let one = Unserved {
                since_ns: since_s * SECOND,
                failures,
                failed_ns: failed_s.map(|(first, last)| (first * SECOND, last * SECOND)),
                in_flight,
                ..Unserved::default()
            };
            let suspect = of_workload(
                &one,
                &WorkloadOptions::of(&REGISTER),
                &(30 * SECOND..32 * SECOND),
            );
            assert_eq!(suspect.is_some(), expected, "{one:?}");
        }
    }
}

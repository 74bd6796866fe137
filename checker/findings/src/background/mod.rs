//! Describes the background of a violation: its workload, the faults and steps on its nodes, and what they logged.
//!
//! This is for display only. Nothing here is part of a finding's identity.

mod logs;
mod schedule;

use std::collections::BTreeSet;
use std::path::Path;

use elle_rs::history::words;
use keyquake_invariants::Anomaly;
use keyquake_judge::Violation;
use keyquake_record::{FaultInterval, RecordedRun, counted, node_position};

use crate::context::{FindingContext, history_of};
use crate::process_logs::{self, ProcessLog};

/// A cause may precede the first operation of a violation by this long.
const LEAD_NS: u64 = 2_000_000_000;

/// Where and when a violation was observed.
struct Site {
    /// The node, if the violation concerns a single one.
    node: Option<u16>,
    from_ns: u64,
    until_ns: u64,
    /// Whether the violation is an outage or a stall, which connection errors and partitions may explain.
    is_stall: bool,
}

/// The sources of the backgrounds of one run's violations.
pub struct Background<'a> {
    run: &'a RecordedRun,
    context: &'a FindingContext,
    logs: Vec<ProcessLog>,
}

impl<'a> Background<'a> {
    /// `logs` is the directory of the nodes' logs. Without it, no log line is quoted.
    pub fn read(run: &'a RecordedRun, context: &'a FindingContext, logs: Option<&Path>) -> Self {
        Background {
            run,
            context,
            logs: logs.map(process_logs::read).unwrap_or_default(),
        }
    }

    /// Returns one line for each fact.
    pub fn describe(&self, violation: &Violation) -> Vec<String> {
        let site = self.site(violation);
        let mut lines = Vec::from_iter(self.workload(violation));
        lines.extend(self.concurrent_writes(violation));
        lines.extend(self.leaders(&site));
        lines.extend(schedule::describe(violation, &site, self.context));
        let first_fault_ns = self
            .run
            .timeline
            .faults
            .values()
            .map(FaultInterval::start_ns)
            .min();
        let healthy_until_ns = first_fault_ns
            .or(self.run.timeline.main_ns)
            .unwrap_or(0)
            .min(site.from_ns);
        lines.extend(logs::describe(
            &self.logs,
            violation,
            &site,
            healthy_until_ns,
        ));
        lines
    }

    fn site(&self, violation: &Violation) -> Site {
        // The operations of a violation on disk only wrote the data, possibly long before it reached that file.
        let operations = self
            .context
            .operations(violation)
            .filter(|_| !is_on_disk(violation));
        let mut times =
            BTreeSet::from_iter(operations.flat_map(|one| [one.invoked_ns, one.last_ns()]));
        if let Some(time_ns) = violation.time_ns {
            times.extend([
                time_ns,
                time_ns + violation.outage.map_or(0, |outage| outage.duration_ns),
            ]);
            // The outcome of a step may be recorded only after a long timeout.
            let step = self.context.violated_step(time_ns);
            times.extend(
                step.and_then(|step| self.run.timeline.faults.get(&step.event.fault))
                    .map(FaultInterval::start_ns),
            );
        }
        let until_ns = times
            .last()
            .copied()
            .or_else(|| self.copied_at(violation))
            .unwrap_or(self.run.timeline.end_ns);
        Site {
            node: violation.location.node.as_deref().and_then(node_position),
            from_ns: times.first().unwrap_or(&until_ns).saturating_sub(LEAD_NS),
            until_ns,
            is_stall: violation.outage.is_some()
                || violation.ops.is_empty() && violation.said.is_none() && !is_on_disk(violation),
        }
    }

    /// Returns when the file of a violation was copied, unless it is part of a node's final state.
    fn copied_at(&self, violation: &Violation) -> Option<u64> {
        let index = self.run.evidence.as_ref()?;
        let file = Path::new(violation.location.file.as_ref()?);
        let sidecars = index
            .sidecars
            .iter()
            .filter_map(|copy| Some((copy.file.as_ref()?, copy.time_ns)));
        let disks = index
            .collections
            .iter()
            .map(|copy| (&copy.folder, copy.time_ns));
        let (_, time_ns) = sidecars
            .chain(disks)
            .find(|(path, _)| file.starts_with(path))?;
        Some(time_ns)
    }

    fn workload(&self, violation: &Violation) -> Option<String> {
        let workload = self
            .context
            .workload(violation)
            .filter(|_| !is_on_disk(violation))?;
        let mut text = format!("Workload: {}", workload.name);
        // The other stores have a single protocol, which plans call `resp` whatever it is.
        if self.context.store.is_none() {
            text += &format!(" over {}", workload.protocol);
        }
        Some(text)
    }

    /// Counts the lost writes that had a concurrent write, which distinguishes a race from a loss of stored data.
    fn concurrent_writes(&self, violation: &Violation) -> Option<String> {
        let key = violation
            .key
            .filter(|_| violation.is_any(&[Anomaly::LostAppend, Anomaly::LostWrite]))?;
        let writes = self.context.writes.get(&key)?;
        let lost = self
            .context
            .operations(violation)
            .filter(|one| one.written.contains(&key));
        let lost = Vec::from_iter(lost.map(|one| (one.invoked_ns, one.last_ns())));
        let overlaps = |one: &&(u64, u64)| {
            writes
                .iter()
                .any(|other| other != *one && other.0 < one.1 && one.0 < other.1)
        };
        let count = lost.iter().filter(overlaps).count();
        (count > 0).then(|| {
            format!(
                "{} overlapped another acknowledged write to key {key}",
                counted(count, "listed write")
            )
        })
    }

    /// Names the leaders, because a follower handles requests in different code.
    fn leaders(&self, site: &Site) -> Option<String> {
        let all = &self.context.leaders;
        let first = all
            .iter()
            .rposition(|one| one.since_ns <= site.from_ns)
            .unwrap_or(0);
        let leaders = all[first..]
            .iter()
            .take_while(|one| one.since_ns <= site.until_ns);
        let leaders = Vec::from_iter(
            leaders.map(|one| format!("{} from {}", words::node(one.node), seconds(one.since_ns))),
        );
        let has_peers = self.context.nodes != Some(1);
        (has_peers && !leaders.is_empty())
            .then(|| format!("Observed leader: {}", leaders.join(", ")))
    }
}

fn is_on_disk(violation: &Violation) -> bool {
    violation.location.file.is_some() && history_of(violation).is_none()
}

fn seconds(time_ns: u64) -> String {
    format!("{:.1} s", time_ns as f64 / 1e9)
}

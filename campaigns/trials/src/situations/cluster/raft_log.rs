//! Finds compactions and snapshot installs in the nodes' output and in the copies of their disks.

use std::path::Path;
use std::time::Duration;

use keyquake_cluster::{node_name, path_ends_with};
use keyquake_plan::Plan;
use keyquake_record::{EvidenceIndex, Timeline, node_output, node_position, read_node_log};
use keyquake_systems::RaftLog;
use walkdir::WalkDir;

#[derive(Default)]
pub(super) struct LogEvents {
    /// Pairs of a node and a time by which it had compacted its log.
    pub compactions: Vec<(u16, u64)>,
    /// Sorted by time.
    pub installs: Vec<InstallMessage>,
}

pub(super) struct InstallMessage {
    pub node: u16,
    pub time_ns: u64,
    /// The node's old commit index and the snapshot's index, if the message has them.
    pub indexes: Option<(u64, u64)>,
}

impl LogEvents {
    pub fn read(run: &Path, plan: &Plan, index: &EvidenceIndex, timeline: &Timeline) -> Self {
        let patterns = keyquake_systems::facts(plan.cluster.system).raft_log;
        let mut events = LogEvents::default();
        for node in 0..plan.all_nodes() {
            let log = read_node_log(&run.join("logs"), &node_name(node)).unwrap_or_default();
            events
                .compactions
                .extend(messages(&log, &patterns.compacted).map(|(time_ns, _)| (node, time_ns)));
            for (time_ns, text) in messages(&log, &patterns.installed) {
                let indexes = patterns
                    .index_labels
                    .and_then(|[old, new]| number_after(text, old).zip(number_after(text, new)));
                events.installs.push(InstallMessage {
                    node,
                    time_ns,
                    indexes,
                });
            }
            for (time_ns, _) in messages(&log, &patterns.sent) {
                let lagging = lagging_node(index, timeline, time_ns);
                events.installs.extend(lagging.map(|node| InstallMessage {
                    node,
                    time_ns,
                    indexes: None,
                }));
            }
        }
        events.installs.sort_by_key(|install| install.time_ns);
        for copy in index.copies() {
            if let Some(node) = node_position(&copy.node)
                && has_snapshot(&run.join(&copy.folder).join("data"), &patterns)
            {
                events.compactions.push((node, copy.time_ns));
            }
        }
        events
    }
}

/// Returns the node that was last restarted, or that was last the only target of a fault.
fn lagging_node(index: &EvidenceIndex, timeline: &Timeline, time_ns: u64) -> Option<u16> {
    let period = timeline.main_ns?..time_ns;
    let starts = index.starts.iter().map(|start| (start.from_ns, start.node));
    let faults = timeline
        .faults
        .values()
        .filter(|fault| fault.nodes.len() == 1);
    let events = starts.chain(faults.map(|fault| (fault.start_ns(), fault.nodes[0])));
    events
        .filter(|(ns, _)| period.contains(ns))
        .max()
        .map(|(_, node)| node)
}

/// Returns the time and text of each line of a node's output that matches a pattern.
fn messages<'a>(log: &'a str, patterns: &'a [String]) -> impl Iterator<Item = (u64, &'a str)> {
    patterns.iter().flat_map(move |pattern| {
        let anywhere = format!("{pattern}*");
        // One search of the entire log is much faster than one search per line.
        let longest_part = pattern
            .split('*')
            .max_by_key(|part| part.len())
            .unwrap_or(pattern);
        log.match_indices(longest_part)
            .filter_map(move |(offset, _)| {
                let line_start = log[..offset].rfind('\n').map_or(0, |end| end + 1);
                let line = log[line_start..].lines().next()?;
                let text = node_output(line).filter(|text| path_ends_with(text, &anywhere))?;
                let seconds = line.split_whitespace().next()?.parse().ok()?;
                Some((
                    Duration::try_from_secs_f64(seconds).ok()?.as_nanos() as u64,
                    text,
                ))
            })
    })
}

fn number_after(text: &str, label: &str) -> Option<u64> {
    let (_, rest) = text.split_once(label)?;
    rest.split(|one: char| !one.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

fn has_snapshot(dir: &Path, patterns: &RaftLog) -> bool {
    let Some(snapshot) = &patterns.snapshot_file else {
        return false;
    };
    let initial = patterns.initial_snapshot_file.as_deref();
    WalkDir::new(dir).into_iter().flatten().any(|entry| {
        let matches = |pattern: &str| path_ends_with(&entry.path().to_string_lossy(), pattern);
        !entry.file_type().is_dir() && matches(snapshot) && !initial.is_some_and(matches)
    })
}

#[cfg(test)]
mod tests {
    use keyquake_record::NodeStart;

    use super::*;

    #[test]
    fn a_sent_snapshot_goes_to_the_node_that_was_last_restarted() {
        let start = |(node, from_ns)| NodeStart {
            node,
            from_ns,
            ..NodeStart::default()
        };
        let index = EvidenceIndex {
            starts: [(0, 1), (2, 20), (1, 40)].map(start).into(),
            ..EvidenceIndex::default()
        };
        let timeline = Timeline {
            main_ns: Some(10),
            ..Timeline::default()
        };
        let lagging = [15, 30, 50].map(|time_ns| lagging_node(&index, &timeline, time_ns));
        assert_eq!(lagging, [None, Some(2), Some(1)]);
    }
}

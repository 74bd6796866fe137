//! Observations that are not part of a run's histories, such as leaders, sidecars and host load.

use std::collections::BTreeSet;

use crate::evidence::{EvidenceIndex, NodeProcess, NodeStart, SidecarCopy, TimeApart};
use crate::node::node_position;
use crate::probes::ProbeLog;
use crate::starved::{StarvedTime, with_long_copies};

/// The observations in `evidence.json`. Each list is sorted by time, and empty if the run did not record it.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    pub leaders: Vec<Leadership>,
    pub leaders_apart: Vec<TimeApart>,
    /// The indexes of the nodes that ran without a sidecar while the cluster had keys, and never wrote one.
    pub without_keys: Vec<u16>,
    /// The processes that exited with an error code. They are recorded only for stores that implement the encryption
    /// rollout.
    pub failed_processes: Vec<FailedProcess>,
    /// The periods in which the store got almost no CPU time because the host was overloaded. They include long pauses
    /// for copies of a node's files.
    pub starved: Vec<StarvedTime>,
    /// The periods in which the host had less CPU time than the store needed. They include the starved periods.
    pub busy: Vec<StarvedTime>,
    pub probes: Option<ProbeLog>,
    pub starts: Vec<NodeStart>,
}

/// A node's process that exited with an error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedProcess {
    pub node: u16,
    pub started_ns: u64,
    pub exited_ns: u64,
    pub code: i32,
    /// The line from the store's log that explains the exit.
    pub log_line: Option<String>,
}

/// A period in which one node was the leader. It lasts until the next period starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// When the nodes first reported this leader, in nanoseconds since the start of the run.
    pub since_ns: u64,
    pub node: u16,
}

impl NodeProcess {
    fn failed(&self) -> Option<FailedProcess> {
        Some(FailedProcess {
            node: node_position(&self.node)?,
            started_ns: self.begun_ns,
            exited_ns: self.ended_ns?,
            code: self.exit_code.filter(|code| *code != 0)?,
            log_line: self.log_line.clone(),
        })
    }
}

impl EvidenceIndex {
    fn without_keys(&self) -> Vec<u16> {
        if self.sidecars.iter().all(|state| state.file.is_none()) {
            return Vec::new();
        }
        let is_without = |node: &&str| {
            let states = Vec::from_iter(self.sidecars.iter().filter(|state| state.node == *node));
            // A sidecar that appears while the node is down was restored by an operator step, not written by the
            // node.
            let was_restored =
                |pair: &[&SidecarCopy]| pair[0].file.is_none() && pair[1].pid.is_none();
            states.last().is_none_or(|last| last.file.is_none())
                || states.windows(2).any(was_restored)
        };
        let capable = self
            .loads
            .iter()
            .filter(|process| process.capable)
            .map(|process| &*process.node);
        BTreeSet::from_iter(capable)
            .into_iter()
            .filter(is_without)
            .filter_map(node_position)
            .collect()
    }
}

impl Observations {
    pub(crate) fn of(stored: &EvidenceIndex) -> Observations {
        let leaders = stored.leaders.iter().filter_map(|leader| {
            let (since_ns, node) = (leader.time_ns, node_position(&leader.node)?);
            Some(Leadership { since_ns, node })
        });
        let without_keys = stored.without_keys();
        let host = stored.machine.clone().unwrap_or_default();
        let copies = || stored.copies().map(|copy| (copy.time_ns, copy.stopped_ns));
        Observations {
            leaders: leaders.collect(),
            leaders_apart: stored.leaders_apart.clone(),
            without_keys,
            failed_processes: stored
                .loads
                .iter()
                .filter_map(NodeProcess::failed)
                .collect(),
            // Runs of earlier versions recorded only the starved periods.
            busy: with_long_copies([host.busy, host.starved.clone()].concat(), copies()),
            starved: with_long_copies(host.starved, copies()),
            probes: stored.probes.clone(),
            starts: stored.starts.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Collection, CpuLoad, NodeCopy};

    #[test]
    fn long_copies_count_as_starvation() {
        const MS: u64 = 1_000_000;
        let copy = |at: u64, took: u64| NodeCopy {
            time_ns: at * MS,
            stopped_ns: took * MS,
            ..NodeCopy::default()
        };
        let observed = Observations::of(&EvidenceIndex {
            collections: vec![Collection {
                nodes: vec![copy(100, 20), copy(500, 400), copy(2_900, 600)],
                ..Collection::default()
            }],
            machine: Some(CpuLoad {
                starved: vec![StarvedTime {
                    from_ns: 2_000 * MS,
                    until_ns: 3_000 * MS,
                }],
                ..CpuLoad::default()
            }),
            ..EvidenceIndex::default()
        });
        let starved = observed.starved.iter();
        let in_ms = Vec::from_iter(starved.map(|time| (time.from_ns / MS, time.until_ns / MS)));
        assert_eq!(in_ms, [(500, 900), (2_000, 3_500)]);
        assert_eq!(observed.busy, observed.starved);
    }

    #[test]
    fn a_failure_is_read_from_the_exit_code() {
        let code = |ending: &str, exit_code| {
            let process = NodeProcess {
                node: "n1".to_owned(),
                ended_ns: Some(1),
                ending: Some(ending.to_owned()),
                exit_code,
                ..NodeProcess::default()
            };
            process.failed().map(|failed| failed.code)
        };
        assert_eq!(code("reworded", Some(2)), Some(2));
        assert_eq!(code("reworded", Some(0)), None);
        assert_eq!(code("exited with code 1", None), None);
    }
}

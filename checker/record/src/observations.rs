//! Observations that are not part of a run's histories, such as leaders, sidecars and host load.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::node::node_position;
use crate::probes::ProbeLog;
use crate::starved::{StarvedTime, StoredCollection, with_long_copies};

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
}

/// A node's process that exited with an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedProcess {
    pub node: u16,
    pub started_ns: u64,
    pub exited_ns: u64,
    pub code: i32,
}

/// A period in which one node was the leader. It lasts until the next period starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// When the nodes first reported this leader, in nanoseconds since the start of the run.
    pub since_ns: u64,
    pub node: u16,
}

/// A period in which the Raft groups had different leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeApart {
    pub from_ns: u64,
    pub until_ns: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    collections: Vec<StoredCollection>,
    leaders: Vec<StoredLeader>,
    leaders_apart: Vec<TimeApart>,
    machine: Option<StoredLoad>,
    probes: Option<ProbeLog>,
    sidecars: Vec<StoredSidecar>,
    loads: Vec<StoredProcess>,
}

/// A recorded state of a node's sidecar.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredSidecar {
    node: String,
    /// The path of the sidecar's copy, or `None` if the node had no sidecar.
    file: Option<String>,
    /// The PID of the node's process when this state was observed.
    pid: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredProcess {
    node: String,
    /// Whether the release and flags of the process support encryption.
    capable: bool,
    begun_ns: u64,
    ended_ns: Option<u64>,
    ending: Option<String>,
}

impl StoredProcess {
    fn failed(&self) -> Option<FailedProcess> {
        // The file format stores the exit status only as text.
        let code = self
            .ending
            .as_ref()?
            .strip_prefix("exited with code ")?
            .parse()
            .ok();
        Some(FailedProcess {
            node: node_position(&self.node)?,
            started_ns: self.begun_ns,
            exited_ns: self.ended_ns?,
            code: code.filter(|code| *code != 0)?,
        })
    }
}

impl Stored {
    fn without_keys(&self) -> Vec<u16> {
        if self.sidecars.iter().all(|state| state.file.is_none()) {
            return Vec::new();
        }
        let is_without = |node: &&str| {
            let states = Vec::from_iter(self.sidecars.iter().filter(|state| state.node == *node));
            // A sidecar that appears while the node is down was restored by an operator step, not written by the
            // node.
            let was_restored =
                |pair: &[&StoredSidecar]| pair[0].file.is_none() && pair[1].pid.is_none();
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

#[derive(Deserialize)]
struct StoredLeader {
    time_ns: u64,
    node: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredLoad {
    starved: Vec<StarvedTime>,
    busy: Vec<StarvedTime>,
}

impl Observations {
    /// Reads the observations from a run directory. An unreadable file is ignored here, because the audit reports it.
    pub(crate) fn read(run: &Path) -> Observations {
        let bytes = fs::read(run.join("evidence/evidence.json")).unwrap_or_default();
        let stored: Stored = serde_json::from_slice(&bytes).unwrap_or_default();
        let leaders = stored.leaders.iter().filter_map(|leader| {
            let (since_ns, node) = (leader.time_ns, node_position(&leader.node)?);
            Some(Leadership { since_ns, node })
        });
        let without_keys = stored.without_keys();
        let StoredLoad { starved, busy } = stored.machine.unwrap_or_default();
        Observations {
            leaders: leaders.collect(),
            leaders_apart: stored.leaders_apart,
            without_keys,
            failed_processes: stored
                .loads
                .iter()
                .filter_map(StoredProcess::failed)
                .collect(),
            // Runs of earlier versions recorded only the starved periods.
            busy: with_long_copies([busy, starved.clone()].concat(), &stored.collections),
            starved: with_long_copies(starved, &stored.collections),
            probes: stored.probes,
        }
    }
}

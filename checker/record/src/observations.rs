//! What a run observed outside of its histories: the leaders, and the load of the host.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::node::node_position;

/// The observations in `evidence.json`. Each list is sorted by time, and empty if the run did not record it.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    pub leaders: Vec<Leadership>,
    pub leaders_apart: Vec<TimeApart>,
    /// When the host had almost no CPU time for the store.
    pub starved: Vec<StarvedTime>,
    /// When it had less than the store needed. This includes the starved times.
    pub busy: Vec<StarvedTime>,
}

/// The period in which one node was the leader. It lasts until the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// When the nodes first reported it, in nanoseconds since the start of the run.
    pub since_ns: u64,
    pub node: u16,
}

/// A period in which the Raft groups had different leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeApart {
    pub from_ns: u64,
    pub until_ns: u64,
}

/// A period in which processes waited so long for a CPU that a store can't be blamed for being slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StarvedTime {
    /// Nanoseconds since the start of the run.
    pub from_ns: u64,
    pub until_ns: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    leaders: Vec<StoredLeader>,
    leaders_apart: Vec<TimeApart>,
    machine: Option<StoredLoad>,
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
    /// Reads them from a run directory. An unreadable file is left to the audit, which reports it.
    pub(crate) fn read(run: &Path) -> Observations {
        let bytes = fs::read(run.join("evidence/evidence.json")).unwrap_or_default();
        let stored: Stored = serde_json::from_slice(&bytes).unwrap_or_default();
        let leaders = stored.leaders.iter().filter_map(|leader| {
            let (since_ns, node) = (leader.time_ns, node_position(&leader.node)?);
            Some(Leadership { since_ns, node })
        });
        let StoredLoad { starved, busy } = stored.machine.unwrap_or_default();
        Observations {
            leaders: leaders.collect(),
            leaders_apart: stored.leaders_apart,
            starved,
            busy,
        }
    }
}

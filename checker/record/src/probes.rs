//! The results of the availability probe, which writes and reads a dedicated key on every node.

use serde::{Deserialize, Serialize};

/// What the probe observed. All times are nanoseconds since the start of the run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeLog {
    /// The number of nodes that were probed, including spares.
    pub nodes: u16,
    pub from_ns: u64,
    pub until_ns: u64,
    /// The periods without a successful probe, in chronological order for each node and operation. Periods of about a
    /// second or less are omitted.
    pub gaps: Vec<ProbeGap>,
    pub downtimes: Vec<Downtime>,
}

/// A period in which one operation of the probe did not succeed on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeGap {
    pub node: u16,
    pub operation: ProbeOperation,
    /// The time of the last success before the gap, or the start of the probe.
    pub from_ns: u64,
    /// The time of the next success, or the end of the probe.
    pub until_ns: u64,
    /// The first error in this period, for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeOperation {
    Write,
    Read,
}

/// A period in which a node had no process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Downtime {
    pub node: u16,
    pub from_ns: u64,
    pub until_ns: u64,
}

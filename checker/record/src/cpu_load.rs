//! The CPU load of the host during a run.

use serde::{Deserialize, Serialize};

use crate::starved::StarvedTime;

/// How much processes on the host had to wait for a CPU.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuLoad {
    /// The source of the measurements. Earlier versions recorded the CPU pressure of the whole host.
    pub source: String,
    /// The percentage of the run during which the most delayed thread of a node was waiting for a CPU.
    pub waiting_percent: u64,
    /// The periods in which a node's thread spent more than 50% of the time waiting for a CPU, oldest first.
    pub starved: Vec<StarvedTime>,
    /// The periods in which a node's thread spent more than 35% of the time waiting for a CPU. Empty in runs recorded
    /// by earlier versions.
    #[serde(default)]
    pub busy: Vec<StarvedTime>,
}

impl CpuLoad {
    /// Returns how long the host was starved of CPU between two times.
    pub fn starved_ns(&self, from_ns: u64, until_ns: u64) -> u64 {
        let within = self.starved.iter().map(|time| {
            let until_ns = time.until_ns.min(until_ns);
            until_ns.saturating_sub(time.from_ns.max(from_ns))
        });
        within.sum()
    }
}

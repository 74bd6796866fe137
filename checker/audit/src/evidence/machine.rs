//! How busy the machine was while a run went on.

use keyquake_record::StarvedTime;
use serde::{Deserialize, Serialize};

/// The load of the machine's processors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineLoad {
    /// The source of the numbers: `/proc/pressure/cpu` where the kernel has it.
    pub source: String,
    /// For how much of the run something waited for a processor, in percent.
    pub waiting_percent: u64,
    /// When that was so for more than 80 % of the time, oldest first.
    pub starved: Vec<StarvedTime>,
    /// The same for more than 50 %; empty in runs of earlier versions.
    #[serde(default)]
    pub busy: Vec<StarvedTime>,
}

impl MachineLoad {
    /// How long it was so between two times.
    pub fn starved_ns(&self, from_ns: u64, until_ns: u64) -> u64 {
        let within = self.starved.iter().map(|time| {
            let until_ns = time.until_ns.min(until_ns);
            until_ns.saturating_sub(time.from_ns.max(from_ns))
        });
        within.sum()
    }
}

//! Finds the workloads whose own outages have prolonged a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How long the overtime has waited for each workload, by position.
#[derive(Default)]
pub struct WorkloadWaits(Mutex<BTreeMap<u16, Duration>>);

impl WorkloadWaits {
    /// Adds a wait for outages, each with its workload. An outage without one affects every client, and is no stall.
    pub(super) fn add(&self, outages: impl Iterator<Item = Option<u16>>, time: Duration) {
        let workloads: Option<BTreeSet<u16>> = outages.collect();
        let mut waits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for workload in workloads.unwrap_or_default() {
            *waits.entry(workload).or_default() += time;
        }
    }

    /// Returns the positions of the stalled workloads. A store that keeps retrying one workload's requests also delays
    /// the others now and then, so only the longest waits count.
    pub fn stalled(&self, recovery_bound: Duration) -> Vec<u16> {
        let waits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let least = waits.values().copied().fold(recovery_bound, Duration::max) / 2;
        Vec::from_iter(waits.keys().copied().filter(|one| waits[one] >= least))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_outages_of_single_workloads_are_stalls() {
        let (waits, seconds) = (WorkloadWaits::default(), Duration::from_secs);
        waits.add([Some(0), None].into_iter(), seconds(60));
        waits.add([Some(1), Some(1), Some(2)].into_iter(), seconds(7));
        assert!(waits.stalled(seconds(15)).is_empty());
        waits.add([Some(1), Some(2)].into_iter(), seconds(1));
        assert_eq!(waits.stalled(seconds(15)), [1, 2]);
        waits.add([Some(2)].into_iter(), seconds(9));
        assert_eq!(waits.stalled(seconds(15)), [2]);
    }
}

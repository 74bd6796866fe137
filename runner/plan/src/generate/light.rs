//! The light load of trials that aim at keys, restarts and membership. Nodes spend most of their CPU time on requests,
//! and these bugs need only a few, so more such trials can run at once.

use keyquake_nemesis::SeededRng;
use keyquake_workloads::{EXPIRY, WorkloadOptions};

use super::variety::{WorkloadSet, is_register_or_append};

const KEY: [u8; 32] = *b"keyquake light   ________ plan 1";
/// A light load has about this fraction of the usual requests.
pub const LIGHT_DIVISOR: u64 = 8;
/// The operations per second of all default workloads together.
const RATE: f64 = 60.0;
/// With more workloads, each would have too few concurrent operations for a verdict.
const WORKLOADS: usize = 3;

/// Keeps a few of the default workloads. One of them writes values that stay on disk.
pub fn select(workloads: &[WorkloadOptions], seed: u64, set: WorkloadSet) -> Vec<WorkloadOptions> {
    let mut all = SeededRng::new(KEY, seed).shuffled(workloads);
    all.retain(|one| !one.large_values);
    if let Some(lasting) = all.iter().position(is_register_or_append) {
        all.swap(0, lasting);
        all[1..].sort_by_key(|one| set != WorkloadSet::WithExpiry || one.name != &EXPIRY);
    }
    all.truncate(WORKLOADS);
    all
}

pub fn slow_down(workloads: &mut [WorkloadOptions]) {
    let rate = RATE / workloads.len().min(WORKLOADS) as f64;
    workloads
        .iter_mut()
        .for_each(|one| one.rate = one.rate.min(rate));
}

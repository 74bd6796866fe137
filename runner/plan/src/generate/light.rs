//! The light load of trials that aim at keys, restarts and membership. Nodes spend most of their CPU time on requests,
//! and these bugs need only a few, so more such trials can run at once.

use std::time::Duration;

use keyquake_nemesis::SeededRng;
use keyquake_workloads::{EXPIRY, WorkloadOptions};

use super::variety::{WorkloadSet, is_register_or_append};

const KEY: [u8; 32] = *b"keyquake light   ________ plan 1";
/// A light load divides the snapshot interval by this, so that a trial still has snapshots.
pub const LIGHT_DIVISOR: u64 = 12;
const WORKLOADS: usize = 2;
/// The operations per second of each workload, unless it needs more to reach [`OPERATIONS`], which leave a margin for a
/// verdict.
const RATE: f64 = 10.0;
const OPERATIONS: f64 = 400.0;
/// Operations that arrive together conflict, and share the cost of a round of consensus.
const BATCH: u32 = 4;

/// Keeps a few of the default workloads. One of them writes values that stay on disk.
pub fn select(workloads: &[WorkloadOptions], seed: u64, set: WorkloadSet) -> Vec<WorkloadOptions> {
    let mut all = SeededRng::new(KEY, seed).shuffled(workloads);
    if let Some(lasting) = all.iter().position(is_register_or_append) {
        all.swap(0, lasting);
        all[1..].sort_by_key(|one| set != WorkloadSet::WithExpiry || one.name != &EXPIRY);
    }
    all.truncate(WORKLOADS);
    all
}

pub fn slow_down(workloads: &mut [WorkloadOptions], time: Duration) {
    let rate = (OPERATIONS / time.as_secs_f64()).ceil().max(RATE);
    for one in workloads.iter_mut().filter(|one| one.rate > rate) {
        (one.rate, one.batch) = (rate, BATCH.min(one.clients));
    }
}

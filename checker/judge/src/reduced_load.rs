//! SELF-NONEMPTY for a run whose load backed off: it must still have enough writes to expose their loss.
//!
//! A rate that the user sets determines how much a run tests. Backoff is keyquake's own decision, and can reduce the
//! load to a few percent of the plan. The minimum of each workload does not prevent that, because it also has to suit
//! plans with low rates.

use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, StarvedTime, counted, grouped};

use crate::availability::too_busy;
use crate::expectations::Expectations;
use crate::judgement::Stats;
use crate::run::inconclusive;

/// Most lost writes are overwritten before they are read. If a store drops one write in 20, about one in 50 shows the
/// loss, so a run with this many writes misses it less than once in 1,000 runs.
const WRITES_MAX: u64 = 400;
/// Keeps the minimum within reach of a short run, or of a low rate.
const SKIPPED_PER_WRITE: u64 = 10;

/// Returns how many writes must succeed in all workloads together, if the clients skipped this many operations.
pub fn min_writes(skipped: u64) -> u64 {
    WRITES_MAX.min(skipped / SKIPPED_PER_WRITE)
}

/// Returns an inconclusive verdict if the reduced load left too few writes.
pub(crate) fn check(
    stats: &Stats,
    starved: &[StarvedTime],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let writes: u64 = stats.workloads.values().map(|one| one.ok_writes).sum();
    let wanted = min_writes(expectations.skipped_operations);
    (writes < wanted).then(|| {
        let found = format!(
            "the load backed off by {}, which left {} (minimum {})",
            counted(expectations.skipped_operations, "operation"),
            counted(writes, "successful write"),
            grouped(wanted)
        );
        let reason = if starved.is_empty() {
            format!("{found}; increase `--time`")
        } else {
            too_busy(&found, &starved.into())
        };
        inconclusive(Invariant::SelfNonempty, reason)
    })
}

//! The periods in which the host was too overloaded for the store to make progress.
//!
//! They include long copies: a node is paused while its files are copied as evidence, which takes milliseconds unless
//! the host's disk or CPU is overloaded.

use serde::{Deserialize, Serialize};

/// The minimum duration of a long copy: half of the shortest stall, because the node also needs time to catch up.
const LONG_NS: u64 = 250_000_000;

/// A period in which processes waited so long for a CPU that a store can't be blamed for being slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StarvedTime {
    /// Nanoseconds since the start of the run.
    pub from_ns: u64,
    pub until_ns: u64,
}

/// Returns the union of `periods` and the long copies, as sorted periods that don't overlap. Each copy is given by
/// its start time and duration.
pub(crate) fn with_long_copies(
    mut periods: Vec<StarvedTime>,
    copies: impl Iterator<Item = (u64, u64)>,
) -> Vec<StarvedTime> {
    let long = copies.filter(|(_, duration_ns)| *duration_ns >= LONG_NS);
    periods.extend(long.map(|(from_ns, duration_ns)| StarvedTime {
        from_ns,
        until_ns: from_ns.saturating_add(duration_ns),
    }));
    periods.sort_by_key(|period| period.from_ns);
    periods.dedup_by(|next, last| {
        let overlaps = next.from_ns <= last.until_ns;
        if overlaps {
            last.until_ns = last.until_ns.max(next.until_ns);
        }
        overlaps
    });
    periods
}

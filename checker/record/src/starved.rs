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

/// An entry of `collections` in `evidence.json`.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredCollection {
    nodes: Vec<StoredCopy>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredCopy {
    time_ns: u64,
    stopped_ns: u64,
}

/// Returns the union of `periods` and the long copies, as sorted periods that don't overlap.
pub(crate) fn with_long_copies(
    mut periods: Vec<StarvedTime>,
    collections: &[StoredCollection],
) -> Vec<StarvedTime> {
    let copies = collections.iter().flat_map(|collection| &collection.nodes);
    let long = copies.filter(|copy| copy.stopped_ns >= LONG_NS);
    periods.extend(long.map(|copy| StarvedTime {
        from_ns: copy.time_ns,
        until_ns: copy.time_ns.saturating_add(copy.stopped_ns),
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

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::Observations;

    #[test]
    fn long_copies_count_as_starvation() {
        const MS: u64 = 1_000_000;
        let copy =
            |at: u64, took: u64| serde_json::json!({"time_ns": at * MS, "stopped_ns": took * MS});
        let starved = [serde_json::json!({"from_ns": 2_000 * MS, "until_ns": 3_000 * MS})];
        let evidence = serde_json::json!({
            "collections": [{"nodes": [copy(100, 20), copy(500, 400)]}, {"nodes": [copy(2_900, 600)]}],
            "machine": {"starved": starved, "busy": starved},
        });
        let run = tempfile::tempdir().unwrap();
        fs::create_dir(run.path().join("evidence")).unwrap();
        fs::write(
            run.path().join("evidence/evidence.json"),
            evidence.to_string(),
        )
        .unwrap();
        let observed = Observations::read(run.path());
        let starved = observed.starved.iter();
        let in_ms = Vec::from_iter(starved.map(|time| (time.from_ns / MS, time.until_ns / MS)));
        assert_eq!(in_ms, [(500, 900), (2_000, 3_500)]);
        assert_eq!(observed.busy, observed.starved);
    }
}

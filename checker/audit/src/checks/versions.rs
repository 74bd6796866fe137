//! Detects writes that a store applied twice. They appear as two versions of a row that have the same value, with a
//! different version between them.
//!
//! This works only for stores that keep all versions with their timestamps.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use keyquake_record::{Place, WrittenTwice};
use rustc_hash::{FxHashMap, FxHasher};

use crate::canaries::Planted;
use crate::disk::{STAMP_BYTES, Stamps};
use crate::inspect::{Content, DiskSnapshot, MALFORMED, Source, UNCOMMITTED};

/// The versions of all client rows on all nodes.
#[derive(Default)]
pub(super) struct Versions {
    /// Maps the hash of each row key to the row's versions, by timestamp. Each version is represented by the index of
    /// its canary, or by `None` if it is a deletion or has no canary.
    rows: FxHashMap<u64, BTreeMap<u64, Option<usize>>>,
}

impl Versions {
    /// Adds the rows of a disk snapshot.
    pub(super) fn see(&mut self, disk: &DiskSnapshot<'_>) {
        if disk.found.stamps != Stamps::Clock {
            return;
        }
        for item in disk
            .items
            .iter()
            .filter(|item| item.place != Place::Snapshots)
        {
            let is_malformed = item
                .flaw
                .as_ref()
                .is_some_and(|flaw| flaw.anomaly == MALFORMED);
            if let Source::Row(row) = item.source
                && !is_malformed
                && !matches!(item.content, Content::Unknown)
            {
                self.add(&row.key, disk.unique_write(item));
            }
        }
    }

    /// Adds a version of a row. `canary` is the index of its value among the values that the run wrote.
    fn add(&mut self, row: &[u8], canary: Option<usize>) {
        let Some((key, stamp)) = row.split_last_chunk::<STAMP_BYTES>() else {
            return;
        };
        if !key.starts_with(UNCOMMITTED) {
            let mut hasher = FxHasher::default();
            key.hash(&mut hasher);
            let versions = self.rows.entry(hasher.finish()).or_default();
            let value = versions.entry(!u64::from_be_bytes(*stamp)).or_default();
            *value = value.or(canary);
        }
    }

    /// Returns the values that reappeared after being overwritten, sorted by key.
    pub(super) fn written_twice(&self, planted: &[Planted]) -> Vec<WrittenTwice> {
        let value_of = |canary: &usize| planted.get(*canary).map(|one| one.value);
        let mut all = Vec::new();
        for versions in self.rows.values() {
            let mut times: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
            for (&time, canary) in versions {
                if let Some(canary) = canary {
                    times.entry(*canary).or_default().push(time);
                }
            }
            for (canary, times) in times {
                let (Some(&first), Some(&last), Some(of)) =
                    (times.first(), times.last(), planted.get(canary))
                else {
                    continue;
                };
                let is_other = |(_, other): (&u64, &Option<usize>)| *other != Some(canary);
                if versions.range(first..last).any(is_other) {
                    let mut later = versions.range(last + 1..);
                    all.push(WrittenTwice {
                        key: of.key,
                        value: of.value,
                        op: of.op,
                        times_ms: [first, last].map(|time| time >> 16),
                        replaced_by: later.find_map(|(_, next)| value_of(next.as_ref()?)),
                    });
                }
            }
        }
        all.sort_by_key(|one| (one.key, one.value, one.times_ms));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::canaries::{Carrier, ClearAllowed};

    #[test]
    fn detects_value_that_reappears_after_overwrite() {
        let planted = [30, 31, 32, 33].map(|value| Planted {
            carrier: Carrier::RegisterOrList,
            key: 4,
            value,
            clear_allowed: ClearAllowed::Anywhere,
            op: Some(value * 10),
            living: false,
            unacknowledged: false,
        });
        let mut versions = Versions::default();
        let mut see = |row: &str, time_ms: u64, canary| {
            let stamp = !(time_ms << 16);
            versions.add(&[row.as_bytes(), &stamp.to_be_bytes()].concat(), canary);
        };
        // Add everything three times, because all replicas have the same versions. The `!txn|` row is the copy of a
        // value that a transaction stores before it commits, and is not a duplicate write.
        for _ in 0..3 {
            see("!txn|int|k", 5, Some(0));
            see("k", 10, Some(0));
            see("k", 20, Some(1));
            see("k", 30, Some(0));
            see("k", 40, Some(2));
            // Neither adjacent equal versions nor the same value in two rows count as a duplicate write.
            see("k", 50, Some(3));
            see("k", 60, Some(3));
            see("other", 20, Some(1));
        }
        let expected = WrittenTwice {
            key: 4,
            value: 30,
            op: Some(300),
            times_ms: [10, 30],
            replaced_by: Some(32),
        };
        assert_eq!(versions.written_twice(&planted), [expected]);
        // A deletion also counts as a different version. In this case, the last version is never overwritten.
        let mut versions = Versions::default();
        for (time, canary) in [(1_u64, Some(0)), (2, None), (3, Some(0))] {
            let stamp = !(time << 16);
            versions.add(&[&b"k"[..], &stamp.to_be_bytes()].concat(), canary);
        }
        let found = versions.written_twice(&planted);
        assert_eq!((found.len(), found[0].replaced_by), (1, None));
    }
}

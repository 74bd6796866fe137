//! The key ranges that assign each slot (a fixed subset of the keys) to its Raft group, in the format of
//! `--shardRanges`.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::aws::{BUCKETS, TABLES, bucket_name};
use crate::slots::{SLOTS, Sharding, slot_of, slot_prefix};

/// The group for everything that is not in a slot: the store's internal rows, queues and Redis collections.
const DEFAULT: u16 = 1;

/// Returns `START:END=GROUP,…`. The ranges have no gaps, because a key in a gap would read as missing.
pub(in crate::elastickv) fn shard_ranges(sharding: &Sharding) -> String {
    let mut starts = vec![(String::new(), DEFAULT)];
    // The store routes DynamoDB requests by table, and S3 requests by bucket and object. `~` sorts after all letters.
    for (table, group) in TABLES.into_iter().zip(sharding.slots) {
        let route = format!("!ddb|route|table|{}", URL_SAFE_NO_PAD.encode(table));
        starts.extend([(route.clone(), group), (route + "~", DEFAULT)]);
    }
    for bucket in 0..BUCKETS {
        let route = format!("!s3route|{}", bucket_name(bucket));
        starts.push((route, sharding.slots[slot_of(bucket)]));
    }
    starts.push(("!s3route|~".to_owned(), DEFAULT));
    starts.extend((0..SLOTS).map(|slot| (slot_prefix(slot), sharding.slots[slot])));
    starts.dedup_by_key(|(_, group)| *group);
    let ends = starts.iter().skip(1).map(|(start, _)| start.as_str());
    let ranges = starts
        .iter()
        .zip(ends.chain([""]))
        .map(|((start, group), end)| format!("{start}:{end}={group}"));
    ranges.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_contiguous_and_follow_slots() {
        let sharding = Sharding::in_turn(3);
        let text = shard_ranges(&sharding);
        let ranges = text.split(',').map(|range| {
            let (bounds, group) = range.split_once('=').unwrap();
            (bounds.split_once(':').unwrap(), group.parse().unwrap())
        });
        let ranges: Vec<((&str, &str), u16)> = ranges.collect();
        for pair in ranges.windows(2) {
            let ((start, end), (next, _)) = (pair[0].0, pair[1].0);
            assert!(start < end && end == next, "{text}");
        }
        let group = |key: &str| ranges.iter().rfind(|((start, _), _)| *start <= key);
        for (key, expected) in [
            ("kq-1-a-5", 2),
            ("kq-2-b-10000002", 3),
            ("kq-3-r-7", 1),
            ("!ddb|route|table|a2V5cXVha2UtMg", 3),
            ("!s3route|keyquake-bucket-5\0\x01", 2),
            ("!dist|meta|version", 1),
            ("!sqs|route|global", 1),
        ] {
            assert_eq!(group(key).unwrap().1, expected, "{key}");
        }
    }
}

//! The mapping from keys to groups.

use bytes::Bytes;
use elastickv_wire::RouteDescriptor;

use super::DEFAULT_GROUP;

/// Sorted, contiguous key ranges. A split never moves a key to another group, so nodes do not need to be notified of
/// splits.
#[derive(Clone, Debug, PartialEq)]
pub struct Ranges(pub(super) Vec<RouteDescriptor>);

impl Ranges {
    /// Parses `START:END=GROUP,…`. If the list is empty, the default group owns all keys.
    ///
    /// # Errors
    /// Fails with a message that names the range that is malformed or leaves a gap.
    pub fn parse(list: &str, groups: u64) -> Result<Self, String> {
        let full_range = format!(":={DEFAULT_GROUP}");
        let list = if list.is_empty() { &full_range } else { list };
        let mut ranges: Vec<RouteDescriptor> = Vec::new();
        for (route_id, text) in (1..).zip(list.split(',')) {
            let parts = text.rsplit_once('=').and_then(|(bounds, group)| {
                let group = group.parse().ok().filter(|id| (1..=groups).contains(id));
                bounds.split_once(':').zip(group)
            });
            let Some(((start, end), raft_group_id)) = parts else {
                return Err(format!(
                    "range '{text}' is not of the form start:end=group, with a group from 1 to {groups}"
                ));
            };
            let follows = match ranges.last() {
                Some(before) => !start.is_empty() && before.end == start.as_bytes(),
                None => start.is_empty(),
            };
            if !follows || (!end.is_empty() && end <= start) {
                return Err(format!(
                    "range '{text}' is empty, leaves a gap or overlaps another range"
                ));
            }
            ranges.push(RouteDescriptor {
                route_id,
                start: Bytes::copy_from_slice(start.as_bytes()),
                end: Bytes::copy_from_slice(end.as_bytes()),
                raft_group_id,
            });
        }
        if ranges.last().is_some_and(|last| last.end.is_empty()) {
            Ok(Ranges(ranges))
        } else {
            Err("the last range must have an empty end key".to_owned())
        }
    }

    pub(super) fn group_of(&self, key: &[u8]) -> u64 {
        let after = self.0.partition_point(|range| range.start <= key);
        self.0[after - 1].raft_group_id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_one_group() {
        let ranges = Ranges::parse(":g=1,g:t=3,t:=2", 3).unwrap();
        let groups = ["", "f~", "g", "s", "t", "z"].map(|key| ranges.group_of(key.as_bytes()));
        assert_eq!(groups, [1, 1, 3, 3, 2, 2]);
        for wrong in [
            ":g=1",
            "g:=1",
            ":g=1,h:=2",
            ":=4",
            ":=1,:=2",
            ":g=1,g:a=2,a:=1",
        ] {
            assert!(Ranges::parse(wrong, 3).is_err(), "{wrong}");
        }
    }
}

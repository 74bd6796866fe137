//! Tracks the times at which at least one value is definitely in a queue, as a union of open intervals.

use std::collections::BTreeMap;

use super::items::Item;
use crate::linear::model::Time;
use crate::sort::sort_by_number;

/// A union of open intervals. If two intervals only touch, the point between them is not covered.
#[derive(Default)]
pub(super) struct Cover {
    /// Maps the start of each interval to its end. The intervals are disjoint.
    intervals: BTreeMap<Time, Time>,
}

impl Cover {
    /// Adds the open interval between two times.
    pub fn add(&mut self, start: Time, end: Time) {
        // Times are integers, so the open interval between consecutive times is empty.
        if end.saturating_sub(start) < 2 {
            return;
        }
        let (mut from, mut to) = (start, end);
        while let Some((&other, &other_end)) = self.intervals.range(..end).next_back() {
            if other_end <= start {
                break;
            }
            from = from.min(other);
            to = to.max(other_end);
            self.intervals.remove(&other);
        }
        self.intervals.insert(from, to);
    }

    /// Returns the first uncovered time at or after `timestamp`.
    pub fn free_from(&self, timestamp: Time) -> Time {
        match self.intervals.range(..timestamp).next_back() {
            Some((_, &end)) if timestamp < end => end,
            _ => timestamp,
        }
    }
}

/// Returns a small set of items that cover the interval, meaning that at every point in it, at least one of the items
/// is definitely present.
pub(super) fn covering<'a>(
    items: impl Iterator<Item = &'a Item>,
    from: Time,
    to: Time,
) -> Vec<&'a Item> {
    let mut items: Vec<&Item> = items
        .filter(|item| item.put_finish < item.take_start && item.put_finish < to)
        .collect();
    sort_by_number(&mut items, |item| item.put_finish.into());
    let mut items = items.into_iter().peekable();
    let mut chain = Vec::new();
    let mut now = from;
    while now <= to {
        let mut longest: Option<&Item> = None;
        while let Some(item) = items.next_if(|item| item.put_finish < now) {
            if longest.is_none_or(|before| before.take_start < item.take_start) {
                longest = Some(item);
            }
        }
        match longest {
            Some(item) if item.take_start > now => {
                now = item.take_start;
                chain.push(item);
            }
            _ => break,
        }
    }
    chain
}

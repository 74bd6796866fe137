//! Checks max-priority queues and unordered queues with unique values in O(n log n).
//!
//! A dequeue must take effect at a time when no greater value is definitely present and its own value can be present,
//! that is, after both the enqueue and the dequeue have started. This condition is also sufficient. To see why, pick
//! the earliest such time for each dequeue, and consider two values. If the greater value could have left by the time
//! picked for the smaller one, the time picked for the greater value is no later. Otherwise, the enqueue of the greater
//! value can be delayed until that time, because the value is not definitely present then. Every enqueue is therefore
//! delayed as long as possible, up to the time at which its value can leave. A dequeue that found the queue empty is
//! treated as a dequeue of a value smaller than all others.

use super::cover::{Cover, covering};
use super::items::{Item, Items, items, never_free};
use super::{Decision, NONE};
use crate::linear::describe::Describe;
use crate::linear::model::{NEVER, Time};
use crate::linear::part::Part;
use crate::linear::values::Values;

/// Checks a queue that returns the greatest value first.
pub(super) fn decide(part: &Part, values: &Values, describe: &Describe<'_>) -> Decision {
    let mut items = match items(part, describe) {
        Ok(items) => items,
        Err(decision) => return decision,
    };
    items
        .items
        .sort_unstable_by_key(|item| std::cmp::Reverse(values.int(item.value)));
    let left = items.left();
    let plain = Queue::new(part, true).decide(&items, describe);
    let (Decision::Broken(_), [first, ..], [_, ..]) = (&plain, &items.unseen[..], &left[..]) else {
        return plain;
    };
    // Each indeterminate dequeue may have removed any remaining value, so all of these values may be gone once the
    // first such dequeue has started.
    let first = part.entries[*first as usize].start;
    let mut at_best = Queue::new(part, true);
    at_best.left_until = first;
    if let broken @ Decision::Broken(_) = at_best.decide(&items, describe) {
        return broken;
    }
    items.give_unseen(part);
    match Queue::new(part, true).decide(&items, describe) {
        Decision::Broken(_) => Decision::Nothing(
            "it is unclear which values the indeterminate dequeues removed".to_owned(),
        ),
        decision => decision,
    }
}

/// Checks a queue that returns its values in any order.
pub(super) fn decide_unordered(part: &Part, describe: &Describe<'_>) -> Decision {
    match items(part, describe) {
        Ok(mut items) => {
            items.give_unseen(part);
            Queue::new(part, false).decide(&items, describe)
        }
        Err(decision) => decision,
    }
}

struct Queue<'a> {
    part: &'a Part,
    /// Whether greater values must leave first.
    greatest_first: bool,
    /// The time until which values without a known dequeue are present.
    left_until: Time,
}

/// Tie-breakers for operations that take effect at the same time. Enqueues of values that can be dequeued by that time
/// come first, followed by dequeues (greatest value first), empty dequeues, and enqueues of other values.
const PUT: u8 = 0;
const TAKE: u8 = 1;
const EMPTY: u8 = 2;
const PUT_LATER: u8 = 3;

impl<'a> Queue<'a> {
    fn new(part: &'a Part, greatest_first: bool) -> Self {
        Queue {
            part,
            greatest_first,
            left_until: NEVER,
        }
    }

    fn until(&self, item: &Item) -> Time {
        match item.take {
            NONE => self.left_until,
            _ => item.take_start,
        }
    }

    /// Checks a queue whose items are sorted in descending order of value.
    fn decide(&self, items: &Items, describe: &Describe<'_>) -> Decision {
        let mut cover = Cover::default();
        // Each operation is paired with its sort key, which is (time, kind, position).
        let mut placements: Vec<((Time, u8, u32), u32)> =
            Vec::with_capacity(self.part.entries.len());
        for (index, item) in (0..).zip(&items.items) {
            let removed_at = item.gone();
            let put = item.put_finish.min(removed_at);
            let what = if put == removed_at { PUT } else { PUT_LATER };
            placements.push(((put, what, index), item.put));
            if item.take != NONE {
                let timestamp = if self.greatest_first {
                    cover.free_from(removed_at)
                } else {
                    removed_at
                };
                if timestamp > item.take_finish {
                    let greater = &items.items[..index as usize];
                    return self.never_free(describe, item.take, removed_at, greater);
                }
                placements.push(((timestamp, TAKE, index), item.take));
            }
            cover.add(item.put_finish, self.until(item));
        }
        for (index, &id) in (0..).zip(&items.empties) {
            let entry = &self.part.entries[id as usize];
            let timestamp = cover.free_from(entry.start);
            if timestamp > entry.finish {
                return self.never_free(describe, id, entry.start, &items.items);
            }
            placements.push(((timestamp, EMPTY, index), id));
        }
        placements.sort_unstable_by_key(|&(key, _)| key);
        Decision::Order(placements.into_iter().map(|(_, id)| id).collect())
    }

    fn never_free(&self, describe: &Describe<'_>, id: u32, from: Time, items: &[Item]) -> Decision {
        let until: Vec<Item> = items
            .iter()
            .map(|item| Item {
                take_start: self.until(item),
                ..*item
            })
            .collect();
        let to = self.part.entries[id as usize].finish;
        never_free(describe, id, &covering(until.iter(), from, to))
    }
}

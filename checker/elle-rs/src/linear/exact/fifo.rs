//! Checks FIFO queues with unique values in O(n log n) and produces a witness, using the four patterns of Henzinger,
//! Sezgin and Vafeiadis (CONCUR 2013).
//!
//! Value `a` must precede value `b` if the enqueue of `a` completed before the enqueue of `b` started, or if the
//! dequeue of `a` completed before the enqueue or the dequeue of `b` started. These relations are interval orders, so a
//! shortest cycle involves only two values, and it is enough to check pairs.
//!
//! A dequeue that found the queue empty must take effect at a time when no value is definitely present. At that time,
//! every value has either left the queue or not yet entered it. The values that could have left by then are ordered
//! first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::cover::{Cover, covering};
use super::items::{Item, Items, items, never_free};
use super::{Decision, NONE, broken, describe_all};
use crate::linear::describe::Describe;
use crate::linear::model::{NEVER, Time};
use crate::linear::part::Part;
use crate::sort::sort_by_number;

pub(super) fn decide(part: &Part, describe: &Describe<'_>) -> Decision {
    let mut items = match items(part, describe) {
        Ok(items) => items,
        Err(decision) => return decision,
    };
    let left = items.left();
    items.give_unseen(part);
    if let Some(broken) = overtaken(part, &items, &left, describe) {
        return broken;
    }
    let timestamps = match moments(part, &items, describe) {
        Ok(timestamps) => timestamps,
        Err(broken) => return broken,
    };
    match in_order(&items.items) {
        Some(order) => Decision::Order(witness(part, &items, &order, &timestamps)),
        // This should be unreachable (see the module documentation). If it is reached, fall back to the general search.
        None => Decision::Nothing(
            "the exact algorithm found no value that can be dequeued next".to_owned(),
        ),
    }
}

/// Finds a value that was overtaken: it was enqueued before another value's enqueue started, but was still in the queue
/// when the other value was dequeued.
fn overtaken(
    part: &Part,
    items: &Items,
    left: &[usize],
    describe: &Describe<'_>,
) -> Option<Decision> {
    let mut by_finish: Vec<&Item> = items.items.iter().collect();
    sort_by_number(&mut by_finish, |item| item.put_finish.into());
    let mut by_start: Vec<&Item> = items.items.iter().collect();
    sort_by_number(&mut by_start, |item| item.put_start.into());
    let mut before = by_finish.into_iter().peekable();
    let mut last: Option<&Item> = None;
    for item in by_start {
        while let Some(other) = before.next_if(|other| other.put_finish < item.put_start) {
            if last.is_none_or(|last| last.take_start < other.take_start) {
                last = Some(other);
            }
        }
        let Some(last) = last.filter(|last| last.take_start > item.take_finish) else {
            continue;
        };
        let has_response = last.take != NONE && !part.entries[last.take as usize].is_pending();
        let stayed: Vec<u32> = if has_response {
            vec![last.put]
        } else {
            // List one more value than the indeterminate dequeues could have removed by then, which proves that at
            // least one was still in the queue.
            let start = |&&id: &&u32| part.entries[id as usize].start < item.take_finish;
            let unseen = items.unseen.iter().take_while(start).count();
            let left = left.iter().take(unseen + 1);
            left.map(|&at| items.items[at].put).collect()
        };
        let explanation = format!(
            "{} returned the value of {}, which started after {} had completed; the earlier value was ahead in the \
             queue and had not been dequeued yet",
            describe.operation(item.take),
            describe.operation(item.put),
            describe_all(describe, &stayed),
        );
        let ids = [item.put, item.take].into_iter().chain(stayed);
        return Some(broken("overtaken", "nonlinearizable", ids, explanation));
    }
    None
}

/// Finds, for each dequeue that found the queue empty, a time at which no value is definitely present.
fn moments(
    part: &Part,
    items: &Items,
    describe: &Describe<'_>,
) -> Result<Vec<(Time, u32)>, Decision> {
    let mut cover = Cover::default();
    for item in &items.items {
        cover.add(item.put_finish, item.take_start);
    }
    let mut timestamps = Vec::with_capacity(items.empties.len());
    for &id in &items.empties {
        let entry = &part.entries[id as usize];
        let timestamp = cover.free_from(entry.start);
        if timestamp > entry.finish {
            let chain = covering(items.items.iter(), entry.start, entry.finish);
            return Err(never_free(describe, id, &chain));
        }
        timestamps.push((timestamp, id));
    }
    timestamps.sort_unstable();
    Ok(timestamps)
}

/// Returns an order of the values that respects all constraints. Among the possible next values, it picks the one
/// that can leave the queue first.
fn in_order(items: &[Item]) -> Option<Vec<u32>> {
    let sorted = |key: fn(&Item) -> Time| {
        let mut sorted: Vec<u32> = (0..items.len() as u32).collect();
        sort_by_number(&mut sorted, |&at| key(&items[at as usize]).into());
        sorted
    };
    let by_start = sorted(|item| item.put_start);
    let by_put = sorted(|item| item.put_finish);
    let by_take = sorted(|item| item.take_finish);
    let (mut started, mut put, mut taken) = (0, 0, 0);
    let mut done = vec![false; items.len()];
    let mut waiting: BinaryHeap<Reverse<(Time, u32)>> = BinaryHeap::new();
    let mut ready: BinaryHeap<Reverse<(Time, u32)>> = BinaryHeap::new();
    let mut order = Vec::with_capacity(items.len());
    while order.len() < items.len() {
        while done[by_put[put] as usize] {
            put += 1;
        }
        while done[by_take[taken] as usize] {
            taken += 1;
        }
        let least_put = items[by_put[put] as usize].put_finish;
        let least_take = items[by_take[taken] as usize].take_finish;
        while let Some(&at) = by_start.get(started)
            && items[at as usize].put_start <= least_put.min(least_take)
        {
            waiting.push(Reverse((items[at as usize].take_start, at)));
            started += 1;
        }
        while let Some(&Reverse((start, at))) = waiting.peek()
            && start <= least_take
        {
            waiting.pop();
            ready.push(Reverse((items[at as usize].gone(), at)));
        }
        let Reverse((_, at)) = ready.pop()?;
        done[at as usize] = true;
        order.push(at);
    }
    Some(order)
}

/// Linearizes each operation at the earliest time that the order of the values allows. A value that is ordered after a
/// dequeue that found the queue empty is also enqueued after that dequeue.
fn witness(part: &Part, items: &Items, order: &[u32], timestamps: &[(Time, u32)]) -> Vec<u32> {
    const PUT: u8 = 0;
    const TAKE: u8 = 1;
    const EMPTY: u8 = 2;
    // Pairs an operation with its sort key, which is (time, number of preceding empty dequeues, kind, position).
    type Placement = ((Time, u32, u8, u32), u32);
    let mut placements: Vec<Placement> = Vec::with_capacity(part.entries.len());
    let (mut put, mut take) = (0, 0);
    for (position, &at) in (0..).zip(order) {
        let item = &items.items[at as usize];
        let preceding = timestamps.partition_point(|&(timestamp, _)| timestamp < item.gone());
        let floor = preceding.checked_sub(1).map_or(0, |at| timestamps[at].0);
        put = item.put_start.max(put).max(floor);
        placements.push(((put, preceding as u32, PUT, position), item.put));
        if item.take_start != NEVER {
            take = item.take_start.max(take).max(put);
            placements.push(((take, preceding as u32, TAKE, position), item.take));
        }
    }
    for (position, &(timestamp, id)) in (0..).zip(timestamps) {
        // A dequeue that found the queue empty must sort after all values that could have left the queue by the time it
        // takes effect. Its sort key therefore counts only the empty dequeues at strictly earlier times.
        let preceding = timestamps.partition_point(|&(other, _)| other < timestamp);
        placements.push(((timestamp, preceding as u32, EMPTY, position), id));
    }
    placements.sort_unstable_by_key(|&(key, _)| key);
    placements.into_iter().map(|(_, id)| id).collect()
}

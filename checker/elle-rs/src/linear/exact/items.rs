//! The values of a queue, each with its enqueue and dequeue.

use rustc_hash::FxHashMap;

use super::{Decision, NONE, broken};
use crate::linear::describe::Describe;
use crate::linear::model::{NEVER, Time};
use crate::linear::ops::OpKind;
use crate::linear::part::Part;
use crate::linear::values::ValueId;
use crate::sort::sort_by_number;

/// The completion time of indeterminate dequeues, which is after all other times but before [`NEVER`].
const LATE: Time = NEVER - 1;

#[derive(Clone, Copy)]
pub(super) struct Item {
    pub value: ValueId,
    pub put: u32,
    pub put_start: Time,
    pub put_finish: Time,
    /// The dequeue of the value, or [`NONE`] if it was never dequeued.
    pub take: u32,
    /// The start time of the dequeue, or [`NEVER`] if the value was never dequeued.
    pub take_start: Time,
    pub take_finish: Time,
}

impl Item {
    /// Returns the earliest time by which the value could have been both enqueued and dequeued.
    pub fn gone(&self) -> Time {
        self.put_start.max(self.take_start)
    }
}

pub(super) struct Items {
    pub items: Vec<Item>,
    /// The dequeues that found the queue empty.
    pub empties: Vec<u32>,
    /// The indeterminate dequeues, in invocation order.
    pub unseen: Vec<u32>,
}

/// Pairs enqueues with dequeues by value, or finds an anomaly that involves only one value. An indeterminate enqueue
/// whose value was never dequeued is omitted, because any valid order stays valid without it.
pub(super) fn items(part: &Part, describe: &Describe<'_>) -> Result<Items, Decision> {
    let mut all = Items {
        items: Vec::new(),
        empties: Vec::new(),
        unseen: Vec::new(),
    };
    let mut indexes: FxHashMap<ValueId, usize> = FxHashMap::default();
    for (id, entry) in (0..).zip(&part.entries) {
        match entry.op.verb {
            OpKind::Enqueue => {
                if indexes.insert(entry.op.a, all.items.len()).is_some() {
                    let value = describe.value(entry.op.a);
                    return Err(Decision::Nothing(format!(
                        "value {value} was enqueued more than once"
                    )));
                }
                all.items.push(Item {
                    value: entry.op.a,
                    put: id,
                    put_start: entry.start,
                    put_finish: entry.finish,
                    take: NONE,
                    take_start: NEVER,
                    take_finish: NEVER,
                });
            }
            OpKind::DequeueNothing => all.empties.push(id),
            OpKind::DequeueUnseen => all.unseen.push(id),
            _ => {}
        }
    }
    for (id, entry) in (0..).zip(&part.entries) {
        if entry.op.verb != OpKind::Dequeue {
            continue;
        }
        let Some(&index) = indexes.get(&entry.op.a) else {
            let explanation = format!(
                "{} returned a value that was never enqueued",
                describe.operation(id)
            );
            return Err(broken("thin-air", "thin-air", [id], explanation));
        };
        let item = &mut all.items[index];
        if item.take != NONE {
            let explanation = format!(
                "{} and {} both returned a value that was enqueued only once",
                describe.operation(item.take),
                describe.operation(id)
            );
            let ids = [item.take, id];
            return Err(broken(
                "taken-twice",
                "duplicate-elements",
                ids,
                explanation,
            ));
        }
        if entry.finish < item.put_start {
            let explanation = format!(
                "{} completed before {} started",
                describe.operation(id),
                describe.operation(item.put)
            );
            return Err(broken(
                "backwards",
                "future-read",
                [item.put, id],
                explanation,
            ));
        }
        (item.take, item.take_start, item.take_finish) = (id, entry.start, entry.finish);
    }
    all.items
        .retain(|item| item.take != NONE || item.put_finish != NEVER);
    Ok(all)
}

impl Items {
    /// Returns the values that were definitely enqueued but are not known to be dequeued, in enqueue order.
    pub fn left(&self) -> Vec<usize> {
        let mut left: Vec<usize> = (0..self.items.len())
            .filter(|&at| self.items[at].take == NONE)
            .collect();
        sort_by_number(&mut left, |&at| self.items[at].put_finish.into());
        left
    }

    /// Guesses which value each indeterminate dequeue removed. Of the values that no dequeue returned, the oldest goes
    /// to the first indeterminate dequeue, the second oldest to the second, and so on. For a FIFO queue, no other
    /// assignment needs to be tried: an older value is ahead of a newer one, so if a linearization removes the two in
    /// the opposite order, it stays valid when they are swapped.
    pub fn give_unseen(&mut self, part: &Part) {
        for (at, &unseen) in self.left().into_iter().zip(&self.unseen) {
            let item = &mut self.items[at];
            item.take = unseen;
            item.take_start = part.entries[unseen as usize].start;
            item.take_finish = LATE;
        }
    }
}

/// Builds the violation for a dequeue whose result is impossible because some value was present for the dequeue's
/// entire duration.
pub(super) fn never_free(describe: &Describe<'_>, id: u32, chain: &[&Item]) -> Decision {
    let puts: Vec<u32> = chain.iter().map(|item| item.put).collect();
    let explanation = format!(
        "{} is impossible, because throughout the operation the queue contained the value of {}: {}",
        describe.operation(id),
        if puts.len() == 1 {
            "this enqueue"
        } else {
            "at least one of these enqueues"
        },
        super::describe_all(describe, &puts)
    );
    let ids = std::iter::once(id).chain(puts);
    broken("never-free", "nonlinearizable", ids, explanation)
}

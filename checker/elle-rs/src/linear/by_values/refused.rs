//! Inserts failed compare-and-sets into a witness.
//!
//! A failed compare-and-set changes nothing, and shows only that the value was *not* the expected one. It can go into
//! any gap in the witness, provided that real time allows it and the register holds a different value there. The
//! operations are processed in start order and each takes the earliest such gap, which leaves the most options for
//! later ones. If no gap fits, the surrounding operations are reordered, in windows of increasing size. If that also
//! fails, this algorithm gives no verdict, because a completely different order might still work.

use super::blocks::Id;
use super::register::{BEGINNING, Effect, Operation};
use super::repair::repair;
use crate::history::Value;
use crate::linear::model::Time;
use crate::sort::sort_by_number;
use rustc_hash::FxHashSet;

/// Returns the witness with all failed compare-and-sets inserted, or `None` if one does not fit.
pub(super) fn place(operations: &[Operation], witness: Vec<Id>) -> Option<Vec<Id>> {
    let refused: Vec<(Id, Value)> = (0..)
        .zip(operations)
        .filter_map(|(id, operation)| match operation.effect {
            Effect::Refused { expected } => Some((id, expected)),
            _ => None,
        })
        .collect();
    if refused.is_empty() {
        return Some(witness);
    }
    let gaps = Gaps::new(operations, &witness);
    // The gap chosen for each failed compare-and-set, sorted by start time. An operation that finishes later does not
    // necessarily get a later gap.
    let mut placements: Vec<(Time, usize)> = Vec::with_capacity(refused.len());
    let mut after = Frontier::default();
    let mut misplaced: FxHashSet<Id> = FxHashSet::default();
    for &(id, expected) in &refused {
        let operation = &operations[id as usize];
        let earliest = gaps
            .earliest(operation.start)
            .max(after.gap_before(operation.start));
        let mut gap = gaps.without(expected, earliest);
        if gap > gaps.latest(operation.finish) {
            // The register holds the expected value in every gap that real time allows, so `repair` must search for
            // another order.
            gap = earliest;
            misplaced.insert(id);
        }
        after.add(operation.finish, gap);
        placements.push((operation.start, gap));
    }
    let mut placements: Vec<(usize, Id)> = placements
        .iter()
        .zip(&refused)
        .map(|(&(_, gap), &(id, _))| (gap, id))
        .collect();
    // A stable sort preserves start order within a gap.
    sort_by_number(&mut placements, |&(gap, _)| gap as u64);
    let mut merged = Vec::with_capacity(witness.len() + placements.len());
    let mut placements = placements.into_iter().peekable();
    for gap in 0..=witness.len() {
        while let Some((_, id)) = placements.next_if(|&(at, _)| at == gap) {
            merged.push(id);
        }
        merged.extend(witness.get(gap));
    }
    repair(operations, merged, &misplaced)
}

/// The positions in a witness at which an operation can be inserted. Gap g directly precedes operation g.
struct Gaps {
    /// For each finish time, in ascending order: one more than the highest position of any operation finished by then.
    finished: Vec<(Time, usize)>,
    /// For each start time, in ascending order: the lowest position of any operation that starts then or later.
    started: Vec<(Time, usize)>,
    /// For each position between two operations, the value of the register there, and the next position at which the
    /// value differs.
    values: Vec<Option<Value>>,
    changes: Vec<usize>,
}

impl Gaps {
    fn new(operations: &[Operation], witness: &[Id]) -> Self {
        let positions = || (0..).zip(witness.iter().map(|&id| &operations[id as usize]));
        let mut finished: Vec<(Time, usize)> = positions()
            .map(|(position, op)| (op.finish, position + 1))
            .collect();
        finished.sort_unstable();
        let mut most = 0;
        for (_, position) in &mut finished {
            most = most.max(*position);
            *position = most;
        }
        let mut started: Vec<(Time, usize)> = positions()
            .map(|(position, op)| (op.start, position))
            .collect();
        started.sort_unstable();
        let mut least = witness.len();
        for (_, position) in started.iter_mut().rev() {
            least = least.min(*position);
            *position = least;
        }
        let mut values = vec![None];
        let mut value = None;
        for (_, operation) in positions() {
            value = operation.puts().or(value);
            values.push(value);
        }
        let mut changes = vec![values.len(); values.len()];
        for gap in (0..values.len() - 1).rev() {
            changes[gap] = if values[gap] == values[gap + 1] {
                changes[gap + 1]
            } else {
                gap + 1
            };
        }
        Gaps {
            finished,
            started,
            values,
            changes,
        }
    }

    /// Returns the first gap after all operations that finished before `start`.
    fn earliest(&self, start: Time) -> usize {
        let before = self.finished.partition_point(|&(finish, _)| finish < start);
        before.checked_sub(1).map_or(0, |at| self.finished[at].1)
    }

    /// Returns the last gap that precedes every operation invoked after `finish`.
    fn latest(&self, finish: Time) -> usize {
        let after = self.started.partition_point(|&(start, _)| start <= finish);
        self.started
            .get(after)
            .map_or(self.values.len() - 1, |&(_, position)| position)
    }

    /// Returns the first gap at or after `gap` in which the register does not hold `value`, or an index past the end if
    /// there is none.
    fn without(&self, value: Value, gap: usize) -> usize {
        if self.values[gap] == Some(value) {
            self.changes[gap]
        } else {
            gap
        }
    }
}

/// Tracks the highest gap used by the operations that finished before a given time. Query times must not decrease.
#[derive(Default)]
struct Frontier {
    open: std::collections::BinaryHeap<std::cmp::Reverse<(Time, usize)>>,
    gap: usize,
}

impl Frontier {
    fn add(&mut self, finish: Time, gap: usize) {
        debug_assert!(finish > BEGINNING);
        self.open.push(std::cmp::Reverse((finish, gap)));
    }

    fn gap_before(&mut self, start: Time) -> usize {
        while let Some(&std::cmp::Reverse((finish, gap))) = self.open.peek()
            && finish < start
        {
            self.gap = self.gap.max(gap);
            self.open.pop();
        }
        self.gap
    }
}

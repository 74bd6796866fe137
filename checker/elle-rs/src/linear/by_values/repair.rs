//! Reorders the operations around failed compare-and-sets that don't fit into an order.
//!
//! Any window of the order may be permuted, as long as the permutation respects real time and ends with the value that
//! the operations after the window read.

use std::ops::Range;

use rustc_hash::FxHashSet;

use super::blocks::Id;
use super::register::{Effect, Operation};
use super::window::Search;
use crate::history::Value;

/// The window sizes (operations on each side of the misplaced one), each with its search budget in steps. Small
/// windows come first, because most solutions are local.
const WINDOWS: [(usize, u64); 4] = [(4, 1_000), (16, 10_000), (32, 50_000), (60, 500_000)];

/// The maximum number of misplaced operations to repair.
const REPAIRS_MAX: usize = 1_000;

struct Repair<'a> {
    operations: &'a [Operation],
    order: Vec<Id>,
    values: Vec<Option<Value>>,
    /// The indeterminate writes that are not in the order, sorted by start time.
    unused: Vec<Id>,
}

/// Reorders the operations around each failed compare-and-set in `misplaced` until it has a valid position. Returns the
/// new order, or `None` if that fails.
pub(super) fn repair(
    operations: &[Operation],
    order: Vec<Id>,
    misplaced: &FxHashSet<Id>,
) -> Option<Vec<Id>> {
    if misplaced.is_empty() {
        return Some(order);
    }
    if misplaced.len() > REPAIRS_MAX {
        return None;
    }
    let used: FxHashSet<Id> = order.iter().copied().collect();
    let is_unused = |&id: &Id| {
        let operation = &operations[id as usize];
        let writes = matches!(operation.effect, Effect::Write { .. });
        operation.is_pending() && writes && !used.contains(&id)
    };
    let mut repair = Repair {
        operations,
        values: Vec::new(),
        unused: (0..operations.len() as Id).filter(is_unused).collect(),
        order,
    };
    repair.values = repair.replay(None, &repair.order);
    let mut at = 0;
    while at < repair.order.len() {
        if misplaced.contains(&repair.order[at]) {
            // Every failed compare-and-set in the reordered window now has a valid position, so continue after the
            // window.
            at = repair.around(at)?;
        } else {
            at += 1;
        }
    }
    Some(repair.order)
}

impl Repair<'_> {
    /// Reorders a window around a position. Returns the new end of the window.
    fn around(&mut self, at: usize) -> Option<usize> {
        WINDOWS.iter().find_map(|&(reach, steps)| {
            let window = at.saturating_sub(reach)..(at + reach).min(self.order.len());
            let found = self.search(window.clone(), steps)?;
            self.unused.retain(|id| !found.contains(id));
            let values = self.replay(self.values[window.start], &found);
            let end = window.start + found.len();
            self.order.splice(window.clone(), found);
            self.values.splice(window, values);
            Some(end)
        })
    }

    fn search(&self, window: Range<usize>, steps: u64) -> Option<Vec<Id>> {
        let next_op = self.order.get(window.end);
        let overwrites = |&id: &Id| matches!(self.operation(id).effect, Effect::Write { .. });
        let after = match next_op {
            Some(id) if !overwrites(id) => Some(self.values[window.end]),
            _ => None,
        };
        let mut candidates = self.order[window.clone()].to_vec();
        let refusals = candidates
            .iter()
            .filter(|&&id| matches!(self.operation(id).effect, Effect::Refused { .. }))
            .count();
        // An indeterminate write may be added to the window if it started before the latest start in the window. This
        // respects real time, because no operation that is ordered after the window can have finished by then.
        let latest = candidates
            .iter()
            .map(|&id| self.operation(id).start)
            .max()?;
        let has_started = |&&id: &&Id| self.operation(id).start < latest;
        let spare = self.unused.iter().take_while(has_started).take(refusals);
        candidates.extend(spare.take((u128::BITS as usize).saturating_sub(window.len())));
        Search::new(self.operations, candidates, after, steps).from(self.values[window.start])
    }

    fn operation(&self, id: Id) -> &Operation {
        &self.operations[id as usize]
    }

    /// Returns the value that the register holds before each operation.
    fn replay(&self, before: Option<Value>, order: &[Id]) -> Vec<Option<Value>> {
        let mut value = before;
        order
            .iter()
            .map(|&id| {
                let here = value;
                value = self.operation(id).puts().or(value);
                here
            })
            .collect()
    }
}

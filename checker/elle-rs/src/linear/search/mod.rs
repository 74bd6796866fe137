//! The search for a linearization, for any [`Model`]. It is complete, but in the worst case exponential in the number
//! of concurrent operations, so it runs with a step budget.
//!
//! Both searches walk the history event by event and apply operations *just in time*, that is, only when an operation
//! completes without having taken effect. A configuration therefore consists only of the state and the set of *open*
//! operations that have taken effect, rather than the entire past. Read-only operations take effect as soon as they
//! can, since this never rules out another choice. Among equal operations, the one that completes first is applied
//! first.
//!
//! - [`depth_first`](depth) follows one order at a time, and is fast if a linearization exists. Its visited set
//!   stores only hashes, so its failure proves nothing.
//! - [`sweep`] follows all orders simultaneously with one layer in memory, and can prove that none exists.

mod depth;
mod space;
mod sweep;

use std::borrow::Cow;

use rustc_hash::FxHashMap;

use super::model::{Model, Operation, Question, Time};
use super::ops::Op;
use crate::sort::sort_nearly_sorted;
use space::{Space, States};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A linearization that explains all results, as indexes of operations.
    Order(Vec<u32>),
    /// No linearization exists. `culprit` cannot produce its result, no matter which operations take effect before it.
    Impossible {
        /// The index of the operation.
        culprit: u32,
    },
    /// The budget was exhausted.
    Exhausted {
        /// The start time of the oldest operation that was open when the search gave up.
        from: Time,
        /// The time of the completion at which the search gave up.
        to: Time,
        /// The number of operations open at that time, including pending ones.
        open: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Invoke(u32),
    Return(u32),
}

fn events(operations: &[Operation]) -> Vec<Event> {
    let mut events: Vec<(u64, Event)> = Vec::with_capacity(operations.len() * 2);
    for (id, operation) in (0..).zip(operations) {
        // If an operation starts and finishes at the same time, its invocation comes first.
        events.push((u64::from(operation.start) * 2, Event::Invoke(id)));
        if !operation.is_pending() {
            events.push((u64::from(operation.finish) * 2 + 1, Event::Return(id)));
        }
    }
    sort_nearly_sorted(&mut events, |&(key, _)| key);
    events.into_iter().map(|(_, event)| event).collect()
}

/// Returns the budget for the first depth-first attempt. It is large enough to find a linearization in easy cases.
fn first_descent(operations: usize) -> u64 {
    100 + 8 * operations as u64
}

/// Searches for a linearization in at most `budget` steps. The result is the same on every host.
pub fn search<M: Model>(model: &M, question: &Question<M::Op>, budget: u64) -> Found {
    search_with_states(model, question, budget).0
}

/// Like [`search`], but also returns the possible states of the object before the operation with the impossible
/// result.
pub(crate) fn search_with_states<M: Model>(
    model: &M,
    question: &Question<M::Op>,
    budget: u64,
) -> (Found, Vec<M::State>) {
    let Question {
        operations,
        classes,
    } = &*simplified(model, question);
    let read_only = classes.iter().map(|op| model.only_looks(op)).collect();
    let mut states = States::new(model, classes);
    let mut space = Space::new(&mut states, read_only);
    let (found, possible) = search_space(&mut space, operations, budget);
    (found, states.with(possible))
}

/// A model with its state type erased, so that callers are compiled once rather than once per model.
pub(super) trait Searchable {
    /// See [`search`].
    fn search(&self, question: &Question<Op>, budget: u64) -> Found;
    /// See [`Model::only_looks`].
    fn looks(&self, op: &Op) -> bool;
}

impl<M: Model<Op = Op>> Searchable for M {
    fn search(&self, question: &Question<Op>, budget: u64) -> Found {
        search(self, question, budget)
    }

    fn looks(&self, op: &Op) -> bool {
        self.only_looks(op)
    }
}

fn search_space(space: &mut Space<'_>, operations: &[Operation], budget: u64) -> (Found, Vec<u32>) {
    let events = events(operations);
    let first = budget.min(first_descent(operations.len()));
    let mut steps = first;
    match depth::search(space, operations, &events, &mut steps) {
        depth::Outcome::Order(order) => return (Found::Order(order), Vec::new()),
        depth::Outcome::Nothing | depth::Outcome::Exhausted => {}
    }
    let left = budget - (first - steps);
    // Spend half of the budget on proving that no linearization exists, and the other half on finding one.
    let mut steps = left / 2 + left % 2;
    let (swept, states) = sweep::sweep(space, operations, &events, &mut steps);
    let Found::Exhausted { .. } = swept else {
        return (swept, states);
    };
    let mut steps = left / 2 + steps;
    let found = match depth::search(space, operations, &events, &mut steps) {
        depth::Outcome::Order(order) => Found::Order(order),
        depth::Outcome::Nothing | depth::Outcome::Exhausted => swept,
    };
    (found, Vec::new())
}

fn simplified<'a, M: Model>(model: &M, question: &'a Question<M::Op>) -> Cow<'a, Question<M::Op>> {
    let mut ops = question.classes.clone();
    model.simplify(&mut ops);
    if ops == question.classes {
        return Cow::Borrowed(question);
    }
    let mut classes = Vec::new();
    let mut numbers: FxHashMap<M::Op, u32> = FxHashMap::default();
    let class = ops.into_iter().map(|op| {
        *numbers.entry(op.clone()).or_insert_with(|| {
            classes.push(op);
            classes.len() as u32 - 1
        })
    });
    let class: Vec<u32> = class.collect();
    let operations = question.operations.iter().map(|operation| Operation {
        class: class[operation.class as usize],
        ..*operation
    });
    Cow::Owned(Question {
        operations: operations.collect(),
        classes,
    })
}

//! The search for an order, for any [`Model`]: complete, and exponential at worst in the number
//! of operations open at once, so under a budget of steps.
//!
//! Both searches walk the history event by event and let operations take effect *just in time*:
//! only when an operation returns that has not yet taken effect. (So what tells two situations
//! apart is which of the *open* operations took effect, and the state; not the whole past.)
//! Operations that only look take effect the moment they can, which takes no choice away. Of
//! operations that are alike, the one that returns first goes first.
//!
//! - [`depth_first`](depth) follows one order at a time and is quick where there is one. Its
//!   memory of where it has been holds hashes only, so that it proves nothing by failing.
//! - [`sweep`] follows all orders at once, one layer in memory, and proves that there is none.

mod depth;
mod space;
mod sweep;

use std::borrow::Cow;

use rustc_hash::FxHashMap;

use super::model::{Model, Operation, Question, Time};
use super::ops::Op;
use crate::sort::sort_by_number;
use space::{Space, States};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// An order that explains all answers, as positions of operations.
    Order(Vec<u32>),
    /// There is no order: whatever took effect before, `culprit` can't return its answer.
    Impossible {
        /// The operation, by position.
        culprit: u32,
    },
    /// The budget was used up.
    Exhausted {
        /// The start of the oldest operation open where the sweep gave up.
        from: Time,
        /// The time of the return at which it gave up.
        to: Time,
        /// The number of operations open there, pending ones included.
        open: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Invoke(u32),
    Return(u32),
}

fn events(operations: &[Operation]) -> Vec<Event> {
    let mut events: Vec<(Time, Event)> = Vec::with_capacity(operations.len() * 2);
    for (id, operation) in (0..).zip(operations) {
        events.push((operation.start, Event::Invoke(id)));
        if !operation.is_pending() {
            events.push((operation.finish, Event::Return(id)));
        }
    }
    // If an operation begins and ends at one moment, its invocation comes first.
    let moment = |&(time, event): &(Time, Event)| {
        u64::from(time) * 2 + u64::from(matches!(event, Event::Return(_)))
    };
    sort_by_number(&mut events, moment);
    events.into_iter().map(|(_, event)| event).collect()
}

/// The steps of the first descent, which is enough to find an easy order.
fn first_descent(operations: usize) -> u64 {
    100 + 8 * operations as u64
}

/// Searches for an order within `budget` steps. The result is the same on every machine.
pub fn search<M: Model>(model: &M, question: &Question<M::Op>, budget: u64) -> Found {
    search_with_states(model, question, budget).0
}

/// Like [`search`], with the possible states of the object before an operation that can't return.
pub(crate) fn search_with_states<M: Model>(
    model: &M,
    question: &Question<M::Op>,
    budget: u64,
) -> (Found, Vec<M::State>) {
    let Question {
        operations,
        classes,
    } = &*simplified(model, question);
    let only_looks = classes.iter().map(|op| model.only_looks(op)).collect();
    let mut states = States::new(model, classes);
    let mut space = Space::new(&mut states, only_looks);
    let (found, possible) = search_space(&mut space, operations, budget);
    (found, states.with(possible))
}

/// An object to search, without its type of states: code that uses it is compiled once for all models.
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
    // One half is for proving that there is no order, the other for finding a hidden one.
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

//! Interns the states of an object, and caches the transitions between them.

use rustc_hash::FxHashMap;

use crate::linear::model::Model;

/// The transition target that marks an operation as impossible in a state.
pub(super) const NONE: u32 = u32::MAX;
const UNKNOWN: u32 = u32::MAX - 1;
/// Values at or above this threshold encode an index into `Space::branches`.
const BRANCHES: u32 = 1 << 31;

/// The size limit of the transition table. Further transitions are stored in a hash map.
const TABLE_MAX: usize = 1 << 22;

/// An object whose states are numbered in the order of their discovery.
pub(super) trait Numbered {
    /// Replaces `numbers` with the states that the operation may lead to.
    fn step(&mut self, state: u32, class: u32, numbers: &mut Vec<u32>);
}

pub(super) struct States<'a, M: Model> {
    model: &'a M,
    classes: &'a [M::Op],
    visited: Vec<M::State>,
    numbers: FxHashMap<M::State, u32>,
    /// A buffer for the results of a step.
    next: Vec<M::State>,
}

impl<'a, M: Model> States<'a, M> {
    pub fn new(model: &'a M, classes: &'a [M::Op]) -> Self {
        let mut states = States {
            model,
            classes,
            visited: Vec::new(),
            numbers: FxHashMap::default(),
            next: Vec::new(),
        };
        states.number(model.initial());
        states
    }

    pub fn with(&self, numbers: Vec<u32>) -> Vec<M::State> {
        let state = |number: u32| self.visited[number as usize].clone();
        numbers.into_iter().map(state).collect()
    }

    fn number(&mut self, state: M::State) -> u32 {
        if let Some(&number) = self.numbers.get(&state) {
            return number;
        }
        let number = self.visited.len() as u32;
        self.visited.push(state.clone());
        self.numbers.insert(state, number);
        number
    }
}

impl<M: Model> Numbered for States<'_, M> {
    fn step(&mut self, state: u32, class: u32, numbers: &mut Vec<u32>) {
        let mut next = std::mem::take(&mut self.next);
        let op = &self.classes[class as usize];
        let from = &self.visited[state as usize];
        self.model.step(from, op, &mut |state| next.push(state));
        numbers.clear();
        numbers.extend(next.drain(..).map(|state| self.number(state)));
        self.next = next;
    }
}

/// The cached states and transitions of an object. The type is not generic, so that the searches are compiled only
/// once for all models.
pub(super) struct Space<'a> {
    object: &'a mut dyn Numbered,
    /// For each class of operations, whether it is read-only.
    pub only_looks: Vec<bool>,
    /// The transition table, with one row per state and one column per class.
    table: Vec<u32>,
    more: FxHashMap<(u32, u32), u32>,
    /// The targets of nondeterministic transitions.
    branches: Vec<Vec<u32>>,
    /// A buffer for the results of a step.
    next: Vec<u32>,
}

impl<'a> Space<'a> {
    /// The number of the initial state.
    pub const INITIAL: u32 = 0;

    pub fn new(object: &'a mut dyn Numbered, read_only: Vec<bool>) -> Self {
        let mut space = Space {
            object,
            only_looks: read_only,
            table: Vec::new(),
            more: FxHashMap::default(),
            branches: Vec::new(),
            next: Vec::new(),
        };
        space.grow_table(Space::INITIAL);
        space
    }

    /// Adds rows up to and including this state, unless the table is full.
    fn grow_table(&mut self, state: u32) {
        let classes = self.only_looks.len();
        let rows = (state as usize + 1).min(TABLE_MAX / classes.max(1));
        if self.table.len() < rows * classes {
            self.table.resize(rows * classes, UNKNOWN);
        }
    }

    /// Returns the nth state that the operation may lead to.
    #[inline(always)]
    pub fn step(&mut self, state: u32, class: u32, nth: usize) -> u32 {
        let at = state as usize * self.only_looks.len() + class as usize;
        match self.table.get(at) {
            Some(&NONE) => NONE,
            Some(&next) if next < BRANCHES && nth == 0 => next,
            Some(&next) if next < BRANCHES => NONE,
            _ => self.step_slow(state, class, nth, at),
        }
    }

    /// Handles transitions that are nondeterministic or not in the table.
    #[inline(never)]
    fn step_slow(&mut self, state: u32, class: u32, nth: usize, at: usize) -> u32 {
        let next = match self.table.get(at) {
            Some(&UNKNOWN) => self.first(state, class, at),
            Some(&next) => next,
            None => match self.more.get(&(state, class)) {
                Some(&next) => next,
                None => self.first(state, class, at),
            },
        };
        if next < BRANCHES {
            return if nth == 0 { next } else { NONE };
        }
        if next == NONE {
            return NONE;
        }
        let branches = &self.branches[(next - BRANCHES) as usize];
        branches.get(nth).copied().unwrap_or(NONE)
    }

    /// Computes and caches a transition.
    #[cold]
    fn first(&mut self, state: u32, class: u32, at: usize) -> u32 {
        self.object.step(state, class, &mut self.next);
        if let Some(&last) = self.next.iter().max() {
            self.grow_table(last);
        }
        let step = match self.next[..] {
            [] => NONE,
            [one] => one,
            _ => {
                self.branches.push(self.next.clone());
                BRANCHES + (self.branches.len() - 1) as u32
            }
        };
        // New states may have extended the table, but existing rows don't move.
        match self.table.get_mut(at) {
            Some(entry) => *entry = step,
            None => {
                self.more.insert((state, class), step);
            }
        }
        step
    }
}

//! Depth-first search, which follows one order at a time and remembers the configurations that were dead ends.

use rustc_hash::{FxBuildHasher, FxHashSet};

use super::Event;
use super::space::{NONE, Space};
use crate::linear::model::Operation;

pub(super) enum Outcome {
    Order(Vec<u32>),
    /// All orders were tried without success. This does not prove that none exists, because the visited set stores only
    /// hashes.
    Nothing,
    Exhausted,
}

const END: u32 = u32::MAX;

/// A change to undo when the search backtracks.
#[derive(Clone, Copy)]
enum Change {
    Invoked(u32),
    InvokedPending(u32),
    Returned,
    /// An operation took effect. The second field is the previous state.
    Took(u32, u32),
    TookPending(u32, u32),
}

/// An operation that the search may apply next. A value below `PENDING` is the index of an acknowledged operation. Any
/// other value is `PENDING` plus the index of a class of equal pending operations.
#[derive(Clone, Copy)]
struct Choice(u32);
const PENDING: u32 = 1 << 31;

/// The outcome of trying to apply the operation that the search chose next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Forward,
    Repeated,
    Impossible,
}

struct Frame {
    /// The lengths of the undo log and of the choice list when the frame was opened.
    mark: usize,
    choices: usize,
    next: usize,
    /// The index of the next successor state to try for the current choice.
    nth: usize,
}

struct Search<'s, 'a> {
    space: &'s mut Space<'a>,
    operations: &'s [Operation],
    events: &'s [Event],
    at: usize,
    state: u32,
    hash: u64,
    /// The open operations that have not taken effect, as a circular doubly linked list.
    next: Vec<u32>,
    previous: Vec<u32>,
    taken: Vec<bool>,
    /// For each class of equal operations: its pending operations in invocation order, the number invoked so far, and
    /// the number applied so far.
    pending: Vec<Vec<u32>>,
    invoked: Vec<u32>,
    used: Vec<u32>,
    /// The classes of equal operations that have at least one invoked pending operation.
    active: Vec<u32>,
    trail: Vec<Change>,
    order: Vec<u32>,
    frames: Vec<Frame>,
    choices: Vec<Choice>,
    visited: FxHashSet<u64>,
}

/// Hashes a number with splitmix64.
fn mixed(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

fn hash_of_taken(id: u32) -> u64 {
    mixed(u64::from(id) << 2)
}

fn hash_of_used(class: u32, count: u32) -> u64 {
    mixed((u64::from(class) << 34) ^ (u64::from(count) << 2) ^ 1)
}

fn hash_of_state(state: u32) -> u64 {
    mixed(u64::from(state) << 2 ^ 2)
}

pub(super) fn search(
    space: &mut Space<'_>,
    operations: &[Operation],
    events: &[Event],
    steps: &mut u64,
) -> Outcome {
    let classes = space.only_looks.len();
    let ring = operations.len();
    let mut next = vec![END; ring + 1];
    let mut previous = vec![END; ring + 1];
    (next[ring], previous[ring]) = (ring as u32, ring as u32);
    let mut pending = vec![Vec::new(); classes];
    for (id, operation) in (0..).zip(operations) {
        if operation.is_pending() {
            pending[operation.class as usize].push(id);
        }
    }
    // Growing the buffers would dominate a short search.
    let capacity = ring.min(256);
    let mut search = Search {
        space,
        operations,
        events,
        at: 0,
        state: Space::INITIAL,
        hash: 0,
        next,
        previous,
        taken: vec![false; ring],
        pending,
        invoked: vec![0; classes],
        used: vec![0; classes],
        active: Vec::with_capacity(capacity),
        trail: Vec::with_capacity(3 * capacity),
        order: Vec::with_capacity(capacity),
        frames: Vec::with_capacity(capacity),
        choices: Vec::with_capacity(4 * capacity),
        visited: FxHashSet::with_capacity_and_hasher(2 * capacity, FxBuildHasher),
    };
    search.run(steps)
}

impl Search<'_, '_> {
    fn run(&mut self, steps: &mut u64) -> Outcome {
        loop {
            if self.forward() {
                return Outcome::Order(std::mem::take(&mut self.order));
            }
            let here = self.hash ^ hash_of_state(self.state) ^ mixed(self.at as u64 * 4 + 3);
            if self.visited.insert(here) {
                self.choose();
            }
            loop {
                let Some(frame) = self.frames.last() else {
                    return Outcome::Nothing;
                };
                let (mark, choices, next, nth) = (frame.mark, frame.choices, frame.next, frame.nth);
                self.undo(mark);
                let Some(&choice) = self.choices.get(next) else {
                    self.choices.truncate(choices);
                    self.frames.pop();
                    continue;
                };
                let Some(left) = steps.checked_sub(1) else {
                    return Outcome::Exhausted;
                };
                *steps = left;
                let progress = self.take(choice, nth);
                if let Some(frame) = self.frames.last_mut() {
                    (frame.next, frame.nth) = match progress {
                        Progress::Impossible => (next + 1, 0),
                        Progress::Forward | Progress::Repeated => (next, nth + 1),
                    };
                }
                if progress == Progress::Forward {
                    break;
                }
            }
        }
    }

    /// Advances to the next completion whose operation has not taken effect yet. Returns `true` at the end of the
    /// history.
    fn forward(&mut self) -> bool {
        while let Some(&event) = self.events.get(self.at) {
            match event {
                Event::Invoke(id) if self.operations[id as usize].is_pending() => {
                    let class = self.operations[id as usize].class;
                    if self.invoked[class as usize] == 0 {
                        self.active.push(class);
                    }
                    self.invoked[class as usize] += 1;
                    self.trail.push(Change::InvokedPending(class));
                }
                Event::Invoke(id) => {
                    self.link(id);
                    self.trail.push(Change::Invoked(id));
                    self.apply_reads(id);
                }
                Event::Return(id) if self.taken[id as usize] => {
                    self.hash ^= hash_of_taken(id);
                    self.trail.push(Change::Returned);
                }
                Event::Return(_) => return false,
            }
            self.at += 1;
        }
        true
    }

    /// Pushes a stack frame whose choices are all operations that may take effect next, ordered by completion time.
    fn choose(&mut self) {
        let start = self.choices.len();
        let ring = self.operations.len() as u32;
        let mut id = self.next[ring as usize];
        while id != ring {
            if !self.space.only_looks[self.operations[id as usize].class as usize] {
                self.choices.push(Choice(id));
            }
            id = self.next[id as usize];
        }
        let operations = self.operations;
        let operation = |choice: &Choice| &operations[choice.0 as usize];
        self.choices[start..].sort_unstable_by_key(|choice| operation(choice).finish);
        // Keep only the first of several equal operations.
        let mut kept = start;
        for at in start..self.choices.len() {
            let choice = self.choices[at];
            let class = operation(&choice).class;
            let is_twin = |earlier: &Choice| operation(earlier).class == class;
            if !self.choices[start..kept].iter().any(is_twin) {
                self.choices[kept] = choice;
                kept += 1;
            }
        }
        self.choices.truncate(kept);
        for &class in &self.active {
            if self.used[class as usize] < self.invoked[class as usize] {
                self.choices.push(Choice(PENDING + class));
            }
        }
        self.frames.push(Frame {
            mark: self.trail.len(),
            choices: start,
            next: start,
            nth: 0,
        });
    }

    /// Applies a choice, followed by all reads that become possible.
    fn take(&mut self, choice: Choice, nth: usize) -> Progress {
        let before = self.state;
        if choice.0 >= PENDING {
            let class = choice.0 - PENDING;
            let state = self.space.step(before, class, nth);
            if state == NONE {
                return Progress::Impossible;
            }
            // A pending operation that does not change the state can be omitted.
            if state == before {
                return Progress::Repeated;
            }
            let used = self.used[class as usize];
            self.order.push(self.pending[class as usize][used as usize]);
            self.used[class as usize] = used + 1;
            self.hash ^= hash_of_used(class, used + 1);
            self.trail.push(Change::TookPending(class, before));
            self.state = state;
        } else {
            let class = self.operations[choice.0 as usize].class;
            let state = self.space.step(before, class, nth);
            if state == NONE {
                return Progress::Impossible;
            }
            self.effect(choice.0, state);
        }
        if self.state != before {
            let ring = self.operations.len() as u32;
            let mut id = self.next[ring as usize];
            while id != ring {
                let next = self.next[id as usize];
                self.apply_reads(id);
                id = next;
            }
        }
        Progress::Forward
    }

    fn effect(&mut self, id: u32, state: u32) {
        self.unlink(id);
        self.taken[id as usize] = true;
        self.order.push(id);
        self.hash ^= hash_of_taken(id);
        self.trail.push(Change::Took(id, self.state));
        self.state = state;
    }

    /// Applies an operation if it is a read that is possible in the current state.
    fn apply_reads(&mut self, id: u32) {
        let class = self.operations[id as usize].class;
        if self.space.only_looks[class as usize] && self.space.step(self.state, class, 0) != NONE {
            self.effect(id, self.state);
        }
    }

    fn link(&mut self, id: u32) {
        let ring = self.operations.len() as u32;
        let last = self.previous[ring as usize];
        self.next[last as usize] = id;
        self.previous[id as usize] = last;
        self.next[id as usize] = ring;
        self.previous[ring as usize] = id;
    }

    fn unlink(&mut self, id: u32) {
        let (before, after) = (self.previous[id as usize], self.next[id as usize]);
        self.next[before as usize] = after;
        self.previous[after as usize] = before;
    }

    fn undo(&mut self, mark: usize) {
        while self.trail.len() > mark {
            let Some(done) = self.trail.pop() else { return };
            match done {
                Change::Invoked(id) => {
                    self.unlink(id);
                    self.at -= 1;
                }
                Change::InvokedPending(class) => {
                    self.invoked[class as usize] -= 1;
                    if self.invoked[class as usize] == 0 {
                        self.active.pop();
                    }
                    self.at -= 1;
                }
                Change::Returned => {
                    self.at -= 1;
                    if let Event::Return(id) = self.events[self.at] {
                        self.hash ^= hash_of_taken(id);
                    }
                }
                Change::Took(id, before) => {
                    self.state = before;
                    self.hash ^= hash_of_taken(id);
                    self.order.pop();
                    self.taken[id as usize] = false;
                    let (previous, next) = (self.previous[id as usize], self.next[id as usize]);
                    self.next[previous as usize] = id;
                    self.previous[next as usize] = id;
                }
                Change::TookPending(class, before) => {
                    self.state = before;
                    self.hash ^= hash_of_used(class, self.used[class as usize]);
                    self.used[class as usize] -= 1;
                    self.order.pop();
                }
            }
        }
    }
}

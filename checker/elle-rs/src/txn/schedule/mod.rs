//! A heuristic search for an order of transactions that explains every read. The search is needed when blind writes, or
//! writes that were never read, keep the graph from determining such an order.
//!
//! A *state* is a node of the graph: a transaction or, if starts and commits are separate, one start or commit. The
//! search schedules the states in topological order. It schedules a write only after all reads of the version that the
//! write replaces, and prefers the write that completed first. If no state can be scheduled, some write was scheduled
//! too early and now blocks a state. The most recent such write is undone along with everything after it, and is placed
//! after the blocked state. If this does not help, `retry` undoes increasingly long parts of the order and reschedules
//! them.
//!
//! Any order that the search finds explains the history. Failing to find one proves nothing, so the decision is then
//! left to [`complete`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use rustc_hash::{FxHashMap, FxHashSet};

pub(crate) mod complete;
mod retry;

use super::rows::Rows;
use super::store::{NONE, Store};
use crate::graph::{Edge, Kinds, View};
use retry::RetryState;

/// The version of a key that a transaction reads or writes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Use {
    pub key: u32,
    /// Either [`INITIAL`] or the index of the version, which is less than the total number of versions.
    pub version: u32,
    pub is_write: bool,
}

pub(crate) const INITIAL: u32 = u32::MAX;

/// The search gives up after undoing this many states, plus [`UNDONE_PER_STATE`] for each state in the graph. This
/// guarantees termination.
const UNDONE_MIN: usize = 20_000;
const UNDONE_PER_STATE: usize = 12;

/// Searches for an order of the states in `view` that explains every read. `uses` lists the versions that each
/// transaction reads and writes, and `versions` is the total number of versions.
pub(crate) fn schedule(
    store: &Store,
    uses: Rows<Use>,
    versions: usize,
    view: View<'_>,
) -> Option<Vec<u32>> {
    let states = view.states();
    let mut scheduler = Scheduler {
        store,
        view,
        before: vec![0; states as usize],
        place: vec![NONE; states as usize],
        ready: BinaryHeap::new(),
        helpers: Vec::new(),
        current: vec![(INITIAL, NONE); store.keys.len()],
        overwritten: Vec::new(),
        unread: vec![0; versions],
        unread_initial: vec![0; store.keys.len()],
        locked_by: vec![NONE; if view.apart { store.keys.len() } else { 0 }],
        parked: BTreeMap::new(),
        put_after: FxHashMap::default(),
        guesses: Vec::new(),
        retries: RetryState::default(),
        order: Vec::with_capacity(states as usize),
        uses,
    };
    for at in 0..scheduler.uses.items.len() {
        let Use {
            key,
            version,
            is_write,
        } = scheduler.uses.items[at];
        match version {
            _ if is_write => {}
            INITIAL => scheduler.unread_initial[key as usize] += 1,
            version => scheduler.unread[version as usize] += 1,
        }
    }
    for state in 0..states {
        view.each(state, |to, _| scheduler.before[to as usize] += 1);
    }
    for state in 0..states {
        scheduler.offer(state);
    }
    scheduler.search()
}

struct Scheduler<'a> {
    store: &'a Store,
    view: View<'a>,
    uses: Rows<Use>,
    /// For each state, the number of predecessors that are not scheduled yet.
    before: Vec<u32>,
    /// The position of each state in the order.
    place: Vec<u32>,
    /// The states that can be scheduled, by priority.
    ready: BinaryHeap<Reverse<(bool, u32, u32)>>,
    helpers: Vec<u32>,
    /// The current version of each key, and the state that wrote it.
    current: Vec<(u32, u32)>,
    /// The overwritten versions, in scheduling order.
    overwritten: Vec<(u32, u32)>,
    /// The number of remaining readers of each version, and of each key's initial version.
    unread: Vec<u32>,
    unread_initial: Vec<u32>,
    /// For each key, the start state of the running transaction that will write it.
    locked_by: Vec<u32>,
    /// The states that are waiting for each key to change.
    parked: BTreeMap<u32, Vec<u32>>,
    /// The ordering constraints that backtracking has added to the edges of the graph.
    put_after: FxHashMap<u32, Vec<u32>>,
    /// The edges that backtracking added speculatively rather than derived from the history, as (from, to) in insertion
    /// order.
    guesses: Vec<(u32, u32)>,
    retries: RetryState,
    order: Vec<u32>,
}

impl Scheduler<'_> {
    fn search(mut self) -> Option<Vec<u32>> {
        let states = self.view.states() as usize;
        let mut undone = UNDONE_MIN + UNDONE_PER_STATE * states;
        loop {
            self.run()?;
            if self.order.len() == states {
                return Some(self.order);
            }
            let length = self.order.len();
            let again = match self.too_early() {
                Some((is_sure, waits, early)) => {
                    self.take_back(self.place[early as usize] as usize);
                    self.put_after.entry(waits).or_default().push(early);
                    self.before[early as usize] += 1;
                    if !is_sure {
                        self.guesses.push((waits, early));
                    }
                    true
                }
                None => self.retry(),
            };
            // Deduct one step from the budget for the iteration itself, because not every retry undoes states.
            let steps = 1 + length.saturating_sub(self.order.len());
            undone = undone.checked_sub(steps).filter(|_| again)?;
        }
    }

    fn run(&mut self) -> Option<()> {
        loop {
            let state = match self.helpers.pop() {
                Some(state) => state,
                None => match self.ready.pop() {
                    Some(Reverse((.., state))) => state,
                    None => return Some(()),
                },
            };
            let is_stale = self.before[state as usize] > 0 || self.place[state as usize] != NONE;
            if is_stale || (self.view.is_transaction(state) && !self.take(state)?) {
                continue;
            }
            self.place[state as usize] = self.order.len() as u32;
            self.order.push(state);
            self.each_successor(state, |scheduler, to| {
                let left = &mut scheduler.before[to as usize];
                *left -= 1;
                let left = *left;
                scheduler.offer(to);
                if scheduler.view.apart && left == 1 && scheduler.is_commit(to) {
                    scheduler.offer(to - 1);
                }
            });
        }
    }

    fn each_successor(&mut self, state: u32, give: impl Fn(&mut Self, u32)) {
        let mut nth = 0;
        loop {
            match self.view.nth(state, nth) {
                Edge::End => break,
                Edge::Skipped => {}
                Edge::To(to, _) => give(self, to),
            }
            nth += 1;
        }
        if let Some(after) = self.put_after.get(&state).cloned() {
            for to in after {
                give(self, to);
            }
        }
    }

    fn is_commit(&self, state: u32) -> bool {
        state % 2 == 1 && self.view.is_transaction(state)
    }

    fn starts(&self, state: u32) -> bool {
        !self.view.apart || state.is_multiple_of(2)
    }

    fn commits(&self, state: u32) -> bool {
        !self.view.apart || !state.is_multiple_of(2)
    }

    /// Queues a state if all its predecessors are scheduled. Transactions that can commit immediately after starting
    /// have priority.
    fn offer(&mut self, state: u32) {
        if self.before[state as usize] > 0 || self.place[state as usize] != NONE {
            return;
        }
        let node = self.view.node(state);
        // A read-only transaction never blocks another, and scheduling it may unblock some.
        let only_reads = || self.uses.row(node).iter().all(|used| !used.is_write);
        if !self.view.is_transaction(state) || only_reads() {
            self.helpers.push(state);
            return;
        }
        let end_tick = self.retries.moved(self.store.ended[node as usize], state);
        let lasts = self.view.apart && self.starts(state) && self.before[state as usize + 1] > 1;
        self.ready.push(Reverse((lasts, end_tick, state)));
    }

    /// Runs, starts or commits a transaction. Returns `Some(false)` if it must wait, and `None` if its reads have
    /// become impossible.
    fn take(&mut self, state: u32) -> Option<bool> {
        let node = self.view.node(state);
        let (starts, commits) = (self.starts(state), self.commits(state));
        for at in self.uses.range(node) {
            let Use { key, is_write, .. } = self.uses.items[at];
            let is_locked = starts && self.view.apart && self.locked_by[key as usize] != NONE;
            if is_write && (is_locked || (commits && self.is_awaited(key, node, starts))) {
                self.parked.entry(key).or_default().push(state);
                return Some(false);
            }
        }
        for at in self.uses.range(node) {
            let reading = self.uses.items[at];
            if starts && !reading.is_write {
                if self.current[reading.key as usize].0 != reading.version {
                    return None;
                }
                let unread = self.unread(reading.key);
                *unread -= 1;
                if *unread <= 1 {
                    self.wake(reading.key);
                }
            }
        }
        for at in self.uses.range(node) {
            let writing = self.uses.items[at];
            let key = writing.key as usize;
            if !writing.is_write {
                continue;
            }
            if self.view.apart {
                self.locked_by[key] = if starts { state } else { NONE };
            }
            if commits {
                self.overwritten.push(self.current[key]);
                self.current[key] = (writing.version, state);
                self.wake(writing.key);
            }
        }
        Some(true)
    }

    fn unread(&mut self, key: u32) -> &mut u32 {
        match self.current[key as usize].0 {
            INITIAL => &mut self.unread_initial[key as usize],
            version => &mut self.unread[version as usize],
        }
    }

    /// Returns whether a transaction other than `node` still has to read the current version of a key.
    fn is_awaited(&mut self, key: u32, node: u32, reads_now: bool) -> bool {
        let mut own = self.uses.row(node).iter();
        let reads = reads_now && own.any(|reading| reading.key == key && !reading.is_write);
        *self.unread(key) > u32::from(reads)
    }

    fn wake(&mut self, key: u32) {
        if let Some(parked) = self.parked.remove(&key) {
            for state in parked {
                self.offer(state);
            }
        }
    }

    /// Finds a waiting state, and a state that blocks it because it was scheduled too early. Called when no state can
    /// be scheduled. Prefers a pair that is certainly misordered, meaning that the waiting state precedes a reader of
    /// the blocking version. Otherwise, picks the pair whose blocker was scheduled last.
    fn too_early(&self) -> Option<(bool, u32, u32)> {
        /// The maximum number of waiting states to examine.
        const EXAMINED_MAX: usize = 8;
        let mut best: Option<(bool, u32, u32, u32)> = None;
        let mut examined = 0;
        for (&key, parked) in &self.parked {
            for &waiting in parked {
                if examined == EXAMINED_MAX {
                    break;
                }
                examined += 1;
                if self.place[waiting as usize] != NONE {
                    continue;
                }
                let (mut early, last) = self.in_the_way(key, waiting);
                let (version, by) = self.current[key as usize];
                let wanted = Use {
                    key,
                    version,
                    is_write: false,
                };
                let is_reader = |state: u32| {
                    let node = self.view.node(state);
                    let reads = self.view.is_transaction(state) && self.starts(state);
                    reads && self.uses.row(node).contains(&wanted)
                };
                let is_open = |state: u32| self.place[state as usize] == NONE;
                let is_sure = self.leads_to(last, None, is_open, is_reader);
                // If the waiting state precedes a reader of the key's current version, that version was written too
                // early. Undo its writer, because the transaction that has locked the key may be correctly placed.
                if is_sure && by != NONE {
                    early = by - u32::from(self.view.apart);
                }
                if early == NONE || is_open(early) {
                    continue;
                }
                let from = self.place[early as usize];
                // An unscheduled state has the position `NONE`, which compares greater than any real position.
                let is_after = |state: u32| self.place[state as usize] >= from;
                let until = Some(self.over_at(last));
                if !is_sure && self.leads_to(early, until, is_after, |state| state == last) {
                    continue;
                }
                let candidate = (is_sure, self.place[early as usize], last, early);
                best = best.max(Some(candidate));
            }
        }
        best.map(|(is_sure, _, waits, early)| (is_sure, waits, early))
    }

    /// Returns the state that blocks a waiting state, and the state after which the blocker would have to be scheduled.
    fn in_the_way(&self, key: u32, waiting: u32) -> (u32, u32) {
        let by = self.current[key as usize].1;
        if self.view.apart && self.starts(waiting) {
            let locked_by = self.locked_by.get(key as usize).copied();
            (locked_by.unwrap_or(NONE), waiting + 1)
        } else if self.view.apart && by != NONE {
            (by - 1, waiting)
        } else {
            (by, waiting)
        }
    }

    /// Returns the completion time of a state's transaction, or the start time if it has no completion time.
    fn over_at(&self, state: u32) -> u32 {
        let node = self.view.node(state) as usize;
        match self.store.ended[node] {
            NONE => self.store.begun[node],
            end_tick => end_tick,
        }
    }

    /// Returns whether one state precedes another, either by data dependencies alone or, if `until` is set, also by the
    /// edges that backtracking added and by real-time edges up to the time `until`. The search visits a bounded number
    /// of states.
    fn leads_to(
        &self,
        from: u32,
        until: Option<u32>,
        by_way_of: impl Fn(u32) -> bool,
        is_wanted: impl Fn(u32) -> bool,
    ) -> bool {
        const STATES_MAX: usize = 1_000;
        let mut visited: FxHashSet<u32> = FxHashSet::default();
        let mut next = VecDeque::from([from]);
        while let Some(state) = next.pop_front() {
            if is_wanted(state) {
                return true;
            }
            let mut nth = 0;
            loop {
                match self.view.nth(state, nth) {
                    Edge::End => break,
                    Edge::To(to, kind)
                        if (!kind.has(Kinds::REALTIME) || self.is_within(to, until))
                            && by_way_of(to)
                            && visited.len() < STATES_MAX
                            && visited.insert(to) =>
                    {
                        next.push_back(to);
                    }
                    _ => {}
                }
                nth += 1;
            }
            let put = self
                .put_after
                .get(&state)
                .filter(|_| until.is_some())
                .into_iter()
                .flatten()
                .copied();
            next.extend(put.filter(|&to| by_way_of(to) && visited.insert(to)));
        }
        false
    }

    /// Returns whether a node reached through a real-time edge is no later than the tick `until`.
    fn is_within(&self, to: u32, until: Option<u32>) -> bool {
        let tick = self.view.graph.tick(self.view.node(to));
        until.is_some_and(|until| tick.is_none_or(|tick| tick <= until))
    }

    /// Undoes states until the order has the given length.
    fn take_back(&mut self, length: usize) {
        let taken_back = self.order.split_off(length);
        for &state in taken_back.iter().rev() {
            self.place[state as usize] = NONE;
            self.each_successor(state, |scheduler, to| scheduler.before[to as usize] += 1);
            if self.view.is_transaction(state) {
                self.undo(state);
            }
        }
        let parked = std::mem::take(&mut self.parked);
        for state in parked.into_values().flatten().chain(taken_back) {
            self.offer(state);
        }
    }

    fn undo(&mut self, state: u32) {
        let node = self.view.node(state);
        let (starts, commits) = (self.starts(state), self.commits(state));
        for at in self.uses.range(node).rev() {
            let writing = self.uses.items[at];
            let key = writing.key as usize;
            if !writing.is_write {
                continue;
            }
            if self.view.apart {
                self.locked_by[key] = if starts { NONE } else { state - 1 };
            }
            if commits && let Some(before) = self.overwritten.pop() {
                self.current[key] = before;
            }
        }
        for at in self.uses.range(node) {
            let reading = self.uses.items[at];
            if starts && !reading.is_write {
                *self.unread(reading.key) += 1;
            }
        }
    }
}

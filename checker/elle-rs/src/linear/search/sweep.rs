//! Breadth-first search over the events of a history, tracking all possible configurations at each event.

use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use super::space::{NONE, Space};
use super::{Event, Found};
use crate::linear::model::Operation;

/// The maximum number of concurrent acknowledged operations. Each needs one bit.
const SLOTS: usize = u128::BITS as usize;

/// The maximum number of configurations that a new one is compared with to detect that it is redundant. Comparing it
/// with all of them would take quadratic time, and is not needed for correctness.
const COMPARED: usize = 64;

/// A configuration of the search, which consists of the object's state and the operations that have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct State {
    /// The open operations that have taken effect, as a bit set of slots.
    taken: u128,
    /// The ID of the object's state in the state space.
    state: u32,
    /// The pending operations used so far, as the ID of a list in [`PendingUses`].
    used: u32,
}

/// A configuration, and the index of the node in `trail` that records the order of operations leading to it.
type Reached = (State, u32);

/// Interns the lists that count how many pending operations of each class have been used.
struct PendingUses {
    /// Lists of (class, count), sorted by class. No count is 0.
    lists: Vec<Box<[(u32, u32)]>>,
    numbers: FxHashMap<Box<[(u32, u32)]>, u32>,
    plus: FxHashMap<(u32, u32), u32>,
}

impl PendingUses {
    const NOTHING: u32 = 0;

    fn new() -> Self {
        let mut used = PendingUses {
            lists: Vec::new(),
            numbers: FxHashMap::default(),
            plus: FxHashMap::default(),
        };
        used.number(Box::new([]));
        used
    }

    fn number(&mut self, list: Box<[(u32, u32)]>) -> u32 {
        if let Some(&number) = self.numbers.get(&list) {
            return number;
        }
        let number = self.lists.len() as u32;
        self.lists.push(list.clone());
        self.numbers.insert(list, number);
        number
    }

    fn count(&self, used: u32, class: u32) -> u32 {
        let list = &self.lists[used as usize];
        list.binary_search_by_key(&class, |&(class, _)| class)
            .map_or(0, |at| list[at].1)
    }

    /// Returns the ID of the list in which the count for `class` is one higher.
    fn plus(&mut self, used: u32, class: u32) -> u32 {
        if let Some(&more) = self.plus.get(&(used, class)) {
            return more;
        }
        let mut list = self.lists[used as usize].to_vec();
        match list.binary_search_by_key(&class, |&(class, _)| class) {
            Ok(at) => list[at].1 += 1,
            Err(at) => list.insert(at, (class, 1)),
        }
        let more = self.number(list.into());
        self.plus.insert((used, class), more);
        more
    }

    /// Returns whether, for every class, `less` uses no more operations than `more`.
    fn covers(&self, less: u32, more: u32) -> bool {
        less == more
            || self.lists[less as usize]
                .iter()
                .all(|&(class, count)| count <= self.count(more, class))
    }

    fn total(&self, used: u32) -> u32 {
        self.lists[used as usize]
            .iter()
            .map(|&(_, count)| count)
            .sum()
    }
}

/// The visited configurations, with the pending operations used in each.
#[derive(Default)]
struct Visited {
    used: FxHashMap<(u128, u32), UsedSets>,
}

/// The IDs of the lists of pending operations that were used to reach a configuration. There is usually only one.
struct UsedSets {
    first: u32,
    others: Vec<u32>,
}

impl Visited {
    /// Clears the table. Clearing takes time proportional to the capacity, so a large table is replaced instead.
    fn forget(&mut self) {
        const WIDE: usize = 4096;
        match self.used.capacity() {
            ..WIDE => self.used.clear(),
            _ => *self = Visited::default(),
        }
    }

    fn states(&self) -> Vec<u32> {
        let mut states: Vec<u32> = self.used.keys().map(|&(_, state)| state).collect();
        states.sort_unstable();
        states.dedup();
        states
    }

    /// Adds a configuration if it is new or uses fewer pending operations than before. Returns whether it was added.
    fn is_new(&mut self, state: State, used: &PendingUses) -> bool {
        let visited = match self.used.entry((state.taken, state.state)) {
            Entry::Vacant(vacant) => {
                vacant.insert(UsedSets {
                    first: state.used,
                    others: Vec::new(),
                });
                return true;
            }
            Entry::Occupied(occupied) => occupied.into_mut(),
        };
        let is_visited = used.covers(visited.first, state.used)
            || visited
                .others
                .iter()
                .take(COMPARED)
                .any(|&less| used.covers(less, state.used))
            || visited.others.contains(&state.used);
        if !is_visited {
            visited.others.push(state.used);
        }
        !is_visited
    }
}

struct Sweep<'s, 'a> {
    space: &'s mut Space<'a>,
    operations: &'s [Operation],
    /// The open operation in each slot.
    slots: [Option<u32>; SLOTS],
    /// The occupied slots, ordered by completion time.
    open: Vec<usize>,
    layer: Vec<Reached>,
    used: PendingUses,
    /// For each class of equal operations: its pending operations in invocation order, and the number invoked so far.
    pending: Vec<Vec<u32>>,
    invoked: Vec<u32>,
    active: Vec<u32>,
    /// The configurations visited on the way to the current completion.
    seen: Visited,
    there: Visited,
    /// Empty buffers for [`Sweep::close`].
    levels: Vec<Vec<Reached>>,
    /// The orders that lead to the configurations, stored as a tree of (parent node, operation). A pending operation is
    /// encoded as `PENDING` plus its class.
    trail: Vec<(u32, u32)>,
}

const PENDING: u32 = 1 << 31;
const NO_WAY: u32 = u32::MAX;

/// The number of candidate operations that can be examined for one step of the search budget. Examining one is cheap,
/// because most cannot be applied.
const SCANNED_PER_STEP: usize = 64;

enum Stop {
    Budget,
    Nothing,
}

/// Searches within a budget of `steps`. If an operation has an impossible result, also returns the possible states
/// before it.
pub(super) fn sweep(
    space: &mut Space<'_>,
    operations: &[Operation],
    events: &[Event],
    steps: &mut u64,
) -> (Found, Vec<u32>) {
    let classes = space.only_looks.len();
    let mut pending = vec![Vec::new(); classes];
    for (id, operation) in (0..).zip(operations) {
        if operation.is_pending() {
            pending[operation.class as usize].push(id);
        }
    }
    let first = State {
        taken: 0,
        state: Space::INITIAL,
        used: PendingUses::NOTHING,
    };
    let mut sweep = Sweep {
        space,
        operations,
        slots: [None; SLOTS],
        open: Vec::new(),
        layer: vec![(first, NO_WAY)],
        used: PendingUses::new(),
        pending,
        invoked: vec![0; classes],
        active: Vec::new(),
        seen: Visited::default(),
        there: Visited::default(),
        levels: Vec::new(),
        trail: Vec::with_capacity(events.len()),
    };
    for &event in events {
        let proceeded = match event {
            Event::Invoke(id) => sweep.invoke(id),
            Event::Return(id) => sweep.complete(id, steps),
        };
        match (proceeded, event) {
            (Ok(()), _) => {}
            (Err(Stop::Nothing), Event::Return(culprit)) => {
                return (Found::Impossible { culprit }, sweep.seen.states());
            }
            (Err(_), Event::Return(id) | Event::Invoke(id)) => {
                return (sweep.exhausted(id), Vec::new());
            }
        }
    }
    // All acknowledged operations have completed, so every remaining configuration yields a linearization.
    let way = sweep.layer.first();
    let order = way.map_or(Vec::new(), |&(_, way)| sweep.way(way));
    (Found::Order(order), Vec::new())
}

impl Sweep<'_, '_> {
    fn operation(&self, id: u32) -> Operation {
        self.operations[id as usize]
    }

    fn invoke(&mut self, id: u32) -> Result<(), Stop> {
        let operation = self.operation(id);
        let class = operation.class as usize;
        if operation.is_pending() {
            if !self.active.contains(&operation.class) {
                self.active.push(operation.class);
            }
            self.invoked[class] += 1;
            return Ok(());
        }
        let slot = self
            .slots
            .iter()
            .position(Option::is_none)
            .ok_or(Stop::Budget)?;
        self.slots[slot] = Some(id);
        let finish = |&slot: &usize| self.slots[slot].map_or(0, |id| self.operation(id).finish);
        let at = self
            .open
            .partition_point(|slot| finish(slot) < operation.finish);
        self.open.insert(at, slot);
        if !self.space.only_looks[class] {
            return Ok(());
        }
        for at in 0..self.layer.len() {
            let (mut state, way) = self.layer[at];
            if self.space.step(state.state, operation.class, 0) != NONE {
                state.taken |= 1 << slot;
                let way = self.go(way, id)?;
                self.layer[at] = (state, way);
            }
        }
        Ok(())
    }

    fn complete(&mut self, id: u32, steps: &mut u64) -> Result<(), Stop> {
        // The operation must have a slot, because the events are sorted and its invocation came first.
        let Some(slot) = self.slots.iter().position(|&open| open == Some(id)) else {
            return Ok(());
        };
        let bit = 1u128 << slot;
        let mut layer = std::mem::take(&mut self.layer);
        if layer.iter().all(|(state, _)| state.taken & bit != 0) {
            layer.iter_mut().for_each(|(state, _)| state.taken &= !bit);
        } else {
            layer = self.close(layer, bit, steps)?;
        }
        self.slots[slot] = None;
        self.open.retain(|&open| open != slot);
        self.layer = layer;
        if self.layer.is_empty() {
            return Err(Stop::Nothing);
        }
        self.prune();
        Ok(())
    }

    /// Extends the configurations until the operation in slot `bit` has taken effect. Configurations that use fewer
    /// pending operations are expanded first, so that a configuration that differs only by using more of them is
    /// discarded immediately.
    fn close(
        &mut self,
        mut layer: Vec<Reached>,
        bit: u128,
        steps: &mut u64,
    ) -> Result<Vec<Reached>, Stop> {
        // Reuse the hash tables, because this function runs for every completion and usually visits few configurations.
        let mut seen = std::mem::take(&mut self.seen);
        let mut there = std::mem::take(&mut self.there);
        seen.forget();
        there.forget();
        // The configurations, grouped by how many pending operations they use.
        let mut levels = std::mem::take(&mut self.levels);
        for reached in layer.drain(..) {
            seen.is_new(reached.0, &self.used);
            let level = self.used.total(reached.0.used) as usize;
            if levels.len() <= level {
                levels.resize(level + 1, Vec::new());
            }
            levels[level].push(reached);
        }
        let mut level = 0;
        while level < levels.len() {
            let Some((mut state, way)) = levels[level].pop() else {
                level += 1;
                continue;
            };
            if state.taken & bit != 0 {
                state.taken &= !bit;
                if there.is_new(state, &self.used) {
                    layer.push((state, way));
                }
                continue;
            }
            let scanned = (self.open.len() + self.active.len()) / SCANNED_PER_STEP;
            *steps = steps.checked_sub(scanned as u64).ok_or(Stop::Budget)?;
            for index in 0..self.open.len() {
                let open = self.open[index];
                let Some(next) = self.slots[open] else {
                    continue;
                };
                let class = self.operation(next).class;
                if state.taken & (1 << open) != 0
                    || self.space.only_looks[class as usize]
                    || self.has_earlier_equal(state.taken, index, class)
                {
                    continue;
                }
                for nth in 0.. {
                    let reached = self.space.step(state.state, class, nth);
                    if reached == NONE {
                        break;
                    }
                    *steps = steps.checked_sub(1).ok_or(Stop::Budget)?;
                    let after = State {
                        taken: state.taken | 1 << open,
                        state: reached,
                        ..state
                    };
                    let after = self.apply_reads(after);
                    if seen.is_new(after, &self.used) {
                        levels[level].push((
                            after,
                            self.way_of(way, next, state.taken | 1 << open, after.taken)?,
                        ));
                    }
                }
            }
            for at in 0..self.active.len() {
                let class = self.active[at];
                if self.used.count(state.used, class) >= self.invoked[class as usize] {
                    continue;
                }
                for nth in 0.. {
                    let reached = self.space.step(state.state, class, nth);
                    if reached == NONE {
                        break;
                    }
                    // An operation that does not change the state can be omitted.
                    if reached == state.state {
                        continue;
                    }
                    *steps = steps.checked_sub(1).ok_or(Stop::Budget)?;
                    let after = State {
                        state: reached,
                        used: self.used.plus(state.used, class),
                        ..state
                    };
                    let after = self.apply_reads(after);
                    if seen.is_new(after, &self.used) {
                        if levels.len() <= level + 1 {
                            levels.push(Vec::new());
                        }
                        levels[level + 1].push((
                            after,
                            self.way_of(way, PENDING + class, state.taken, after.taken)?,
                        ));
                    }
                }
            }
        }
        // Keep only a few buffers, because every call iterates over all of them.
        levels.truncate(16);
        (self.seen, self.there, self.levels) = (seen, there, levels);
        Ok(layer)
    }

    /// Records an operation in `trail`, followed by the reads that took effect after it. Those reads are the bits set
    /// in `after` but not in `before`.
    fn way_of(&mut self, way: u32, what: u32, before: u128, after: u128) -> Result<u32, Stop> {
        let mut way = self.go(way, what)?;
        let mut applied_reads = after & !before;
        while applied_reads != 0 {
            let slot = applied_reads.trailing_zeros() as usize;
            applied_reads &= applied_reads - 1;
            if let Some(id) = self.slots[slot] {
                way = self.go(way, id)?;
            }
        }
        Ok(way)
    }

    /// Returns whether an equal open operation completes earlier, in which case that operation must be applied first.
    fn has_earlier_equal(&self, taken: u128, index: usize, class: u32) -> bool {
        self.open[..index].iter().any(|&other| {
            taken & (1 << other) == 0
                && self.slots[other].is_some_and(|id| self.operation(id).class == class)
        })
    }

    /// Removes dominated configurations. A configuration is dominated if it equals another except that it has used more
    /// pending operations.
    fn prune(&mut self) {
        if self
            .layer
            .iter()
            .all(|(state, _)| state.used == PendingUses::NOTHING)
        {
            return;
        }
        let used = &self.used;
        let group = |(state, _): &Reached| (state.state, state.taken);
        self.layer.sort_unstable_by_key(|reached| {
            (group(reached), used.total(reached.0.used), reached.0.used)
        });
        let (mut kept, mut first_of_group) = (0, 0);
        for at in 0..self.layer.len() {
            let reached = self.layer[at];
            if kept > 0 && group(&self.layer[kept - 1]) != group(&reached) {
                first_of_group = kept;
            }
            let mut compared = self.layer[first_of_group..kept].iter().take(COMPARED);
            if !compared.any(|less| used.covers(less.0.used, reached.0.used)) {
                self.layer[kept] = reached;
                kept += 1;
            }
        }
        self.layer.truncate(kept);
        self.settle();
    }

    /// Stops tracking the pending operations that every configuration has already used, to keep the lists short.
    fn settle(&mut self) {
        const LONG: usize = 8;
        let lists = &self.used.lists;
        if self
            .layer
            .iter()
            .all(|(state, _)| lists[state.used as usize].len() < LONG)
        {
            return;
        }
        let mut common = lists[self.layer[0].0.used as usize].to_vec();
        for (state, _) in &self.layer {
            for (class, count) in &mut common {
                *count = (*count).min(self.used.count(state.used, *class));
            }
        }
        common.retain(|&(_, count)| count > 0);
        if common.is_empty() {
            return;
        }
        for &(class, count) in &common {
            self.invoked[class as usize] -= count;
        }
        let of_common = |class: u32| {
            let at = common.binary_search_by_key(&class, |&(class, _)| class);
            at.map_or(0, |at| common[at].1)
        };
        for at in 0..self.layer.len() {
            let list = self.used.lists[self.layer[at].0.used as usize].iter();
            let left: Box<[(u32, u32)]> = list
                .map(|&(class, count)| (class, count - of_common(class)))
                .filter(|&(_, left)| left > 0)
                .collect();
            self.layer[at].0.used = self.used.number(left);
        }
    }

    /// Applies all open reads that are possible in this state.
    fn apply_reads(&mut self, mut state: State) -> State {
        for index in 0..self.open.len() {
            let open = self.open[index];
            let Some(id) = self.slots[open] else { continue };
            let class = self.operation(id).class;
            if self.space.only_looks[class as usize]
                && state.taken & (1 << open) == 0
                && self.space.step(state.state, class, 0) != NONE
            {
                state.taken |= 1 << open;
            }
        }
        state
    }

    fn go(&mut self, way: u32, what: u32) -> Result<u32, Stop> {
        let at = u32::try_from(self.trail.len()).map_err(|_| Stop::Budget)?;
        self.trail.push((way, what));
        Ok(at)
    }

    /// Returns the order of operations that leads to a configuration. Each pending operation is resolved to the
    /// earliest unused one of its class.
    fn way(&self, mut at: u32) -> Vec<u32> {
        let mut way = Vec::new();
        while let Some(&(before, what)) = self.trail.get(at as usize) {
            way.push(what);
            at = before;
        }
        way.reverse();
        let mut used = vec![0; self.pending.len()];
        for what in &mut way {
            if let Some(class) = what.checked_sub(PENDING) {
                *what = self.pending[class as usize][used[class as usize]];
                used[class as usize] += 1;
            }
        }
        way
    }

    fn exhausted(&self, id: u32) -> Found {
        let to = self.operation(id);
        let open = || self.open.iter().filter_map(|&slot| self.slots[slot]);
        let from = open().map(|id| self.operation(id).start).min();
        let pending: u32 = self.invoked.iter().sum();
        Found::Exhausted {
            from: from.unwrap_or(to.start),
            to: if to.is_pending() { to.start } else { to.finish },
            open: open().count() + pending as usize,
        }
    }
}

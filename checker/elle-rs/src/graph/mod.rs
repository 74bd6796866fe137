//! The dependency graph of transactions, in compressed sparse row form with one byte per edge for its kind.
//!
//! Process order and real-time order are not stored in the rows. A transaction has an implicit edge to the next
//! transaction of its process, and one to the *tick* at which it completed. A tick has edges to the next tick and to
//! the transactions that start at it. Those transactions are contiguous, because transactions are numbered in start
//! order. Real-time order therefore costs one node and two edges per transaction, instead of a quadratic number of
//! edges.
//!
//! Similarly, if every transaction of one group precedes every transaction of another, a helper node connects the two
//! groups.

mod components;
mod cycles;
mod sort;
mod tail;
mod view;

pub(crate) use cycles::{Cycle, CycleKind, Hop, forbidden, view_of};
pub(crate) use sort::sort;
pub(crate) use tail::tail;
pub(crate) use view::{Edge, View};

use crate::txn::store::{Id, NONE, Store};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kinds(u8);

impl Kinds {
    pub const NONE: Kinds = Kinds(0);
    /// The second transaction wrote the next version.
    pub const WW: Kinds = Kinds(1);
    /// The second transaction read the first one's write.
    pub const WR: Kinds = Kinds(2);
    /// The first transaction read the version that preceded the second one's write.
    pub const RW: Kinds = Kinds(4);
    /// One process ran the first transaction before the second.
    pub const PROCESS: Kinds = Kinds(8);
    /// The first transaction completed before the second started.
    pub const REALTIME: Kinds = Kinds(16);
    /// The second half of an `RW` edge that passes through a helper node. It leads from the helper to the writer.
    pub const TAIL: Kinds = Kinds(32);
    /// A flag for an edge whose version order was inferred from process or real-time order. Such an edge is valid only
    /// at isolation levels that enforce that order.
    pub const TIMED: Kinds = Kinds(64);

    pub const fn with(self, other: Kinds) -> Kinds {
        Kinds(self.0 | other.0)
    }

    /// Returns the kind without the [`Kinds::TIMED`] flag.
    #[inline]
    pub const fn plain(self) -> Kinds {
        Kinds(self.0 & !Self::TIMED.0)
    }

    /// Returns whether this set includes an edge of the given kind.
    #[inline]
    pub const fn counts(self, edge: Kinds) -> bool {
        self.has(edge.plain()) && (!edge.has(Self::TIMED) || self.has(Self::TIMED))
    }

    #[inline]
    pub const fn has(self, other: Kinds) -> bool {
        self.0 & other.0 != 0
    }
}

/// A dependency graph. The first `transactions` nodes are transactions. They are followed by the helper nodes, and then
/// by the ticks of the logical clock.
pub(crate) struct Graph<'a> {
    pub transactions: u32,
    /// The strongest order (process or real-time) that was used to infer edges.
    pub deduced_from: Kinds,
    /// The index of the node that represents the first tick of the logical clock.
    ticks_at: u32,
    ticks: u32,
    offsets: Vec<u32>,
    targets: Vec<u32>,
    kinds: Vec<Kinds>,
    /// For each transaction, the next transaction of the same process that took effect.
    next_of_process: Vec<u32>,
    ended: &'a [u32],
    /// For each tick, the first transaction that started at that tick or later.
    first_started: Vec<u32>,
}

/// A source of dependency edges. The graph iterates over it twice, first to count the edges and then to store them.
pub(crate) trait Edges {
    /// Calls `give` with each edge, in the same order each time, and returns the number of helper nodes. These are
    /// numbered after the transactions.
    fn each(&self, give: &mut impl FnMut(u32, u32, Kinds)) -> u32;
}

impl<'a> Graph<'a> {
    /// Builds the graph. `orders` selects the orders that apply in addition to data dependencies. Process order
    /// includes only the transactions that `took_effect`.
    pub fn new(
        store: &'a Store,
        edges: &impl Edges,
        orders: Kinds,
        took_effect: &[bool],
    ) -> Graph<'a> {
        let transactions = store.len() as u32;
        let mut offsets = vec![0u32; transactions as usize + 2];
        let helpers = edges.each(&mut |from, to, _| {
            if from != to {
                let at = from as usize + 2;
                if at >= offsets.len() {
                    offsets.resize(at + 1, 0);
                }
                offsets[at] += 1;
            }
        });
        let ticks_at = transactions + helpers;
        offsets.resize(ticks_at as usize + 2, 0);
        for node in 2..offsets.len() {
            offsets[node] += offsets[node - 1];
        }
        let size = offsets.last().copied().unwrap_or(0) as usize;
        let mut targets = vec![0; size];
        let mut kinds = vec![Kinds::NONE; size];
        // Inserting a node's edges advances its start offset, which ends up at the start of the next node's edges.
        edges.each(&mut |from, to, kind| {
            if from != to {
                let at = &mut offsets[from as usize + 1];
                targets[*at as usize] = to;
                kinds[*at as usize] = kind;
                *at += 1;
            }
        });
        let real_time = orders.has(Kinds::REALTIME);
        Graph {
            transactions,
            deduced_from: [Kinds::REALTIME, Kinds::PROCESS]
                .into_iter()
                .find(|&order| orders.has(order))
                .unwrap_or(Kinds::NONE),
            ticks_at,
            ticks: if real_time { store.clock } else { 0 },
            offsets,
            targets,
            kinds,
            next_of_process: if orders.has(Kinds::PROCESS) {
                next_of_process(store, took_effect)
            } else {
                Vec::new()
            },
            ended: if real_time { &store.ended } else { &[] },
            first_started: if real_time {
                first_started(store)
            } else {
                Vec::new()
            },
        }
    }

    pub fn nodes(&self) -> u32 {
        self.ticks_at + self.ticks
    }

    pub fn size(&self) -> u64 {
        let in_process = self.next_of_process.iter().filter(|&&next| next != NONE);
        let to_ticks = self.ended.iter().filter(|&&tick| tick != NONE).count() as u64;
        let from_ticks = 2 * u64::from(self.ticks);
        self.targets.len() as u64 + in_process.count() as u64 + to_ticks + from_ticks
    }

    /// Returns the nth edge of a node, or `None` past the last edge.
    #[inline]
    pub fn nth(&self, node: u32, nth: u32) -> Option<(u32, Kinds)> {
        if node >= self.ticks_at {
            return self.after_tick(node, nth);
        }
        let (from, to) = (self.offsets[node as usize], self.offsets[node as usize + 1]);
        if nth < to - from {
            let at = (from + nth) as usize;
            return Some((self.targets[at], self.kinds[at]));
        }
        if node >= self.transactions {
            return None;
        }
        let mut left = nth - (to - from);
        let next = self.next_of_process.get(node as usize);
        if let Some(&next) = next.filter(|&&next| next != NONE) {
            if left == 0 {
                return Some((next, Kinds::PROCESS));
            }
            left -= 1;
        }
        let end_tick = self
            .ended
            .get(node as usize)
            .filter(|&&tick| left == 0 && tick < self.ticks);
        end_tick.map(|&tick| (self.ticks_at + tick, Kinds::REALTIME))
    }

    fn after_tick(&self, node: u32, nth: u32) -> Option<(u32, Kinds)> {
        let tick = (node - self.ticks_at) as usize;
        if nth == 0 && tick + 1 < self.ticks as usize {
            return Some((node + 1, Kinds::REALTIME));
        }
        let skipped = u32::from(tick + 1 < self.ticks as usize);
        let started = self.first_started[tick + 1] + (nth - skipped);
        (started < self.first_started[tick + 2]).then_some((started, Kinds::REALTIME))
    }

    /// Returns the tick of the logical clock that a node represents, if any.
    pub fn tick(&self, node: u32) -> Option<u32> {
        node.checked_sub(self.ticks_at)
    }

    pub fn is_transaction(&self, node: u32) -> bool {
        node < self.transactions
    }
}

fn next_of_process(store: &Store, took_effect: &[bool]) -> Vec<u32> {
    let mut last: Vec<Id> = vec![NONE; store.processes.len()];
    let mut next = vec![NONE; store.len()];
    for id in store.ids().filter(|&id| took_effect[id as usize]) {
        let process = store.process[id as usize] as usize;
        let before = std::mem::replace(&mut last[process], id);
        if before != NONE {
            next[before as usize] = id;
        }
    }
    next
}

/// Returns, for each tick of the logical clock, the first transaction that started at or after that tick. The clock
/// runs only up to the last tick at which a transaction completed.
fn first_started(store: &Store) -> Vec<u32> {
    let mut first = vec![0u32; store.clock as usize + 2];
    let mut id = 0;
    for (tick, first) in first.iter_mut().enumerate() {
        while id < store.len() && (store.begun[id] as usize) < tick {
            id += 1;
        }
        *first = id as u32;
    }
    first
}

//! Checks transactions on monotonic counters. A greater value is always a later version of its key, so the version
//! order is fully known. `rw_register` checks everything else.
//!
//! A history may also contain only the values that each transaction read (`{:x 3, :y 1}`), without the increments. A
//! transaction that read a lower value of a counter then precedes one that read a higher value, and this order must
//! be acyclic.

use std::collections::VecDeque;

use crate::Finding;
use crate::levels::{Level, Ruled};
use crate::rw_register;
use crate::txn::numbers::NIL;
use crate::txn::rows::Rows;
use crate::txn::schedule::complete::BUDGET;
use crate::txn::store::{Id, NONE, Step};
use crate::txn::{Counts, Decision, Outcome, Proof, Store};

/// Checks whether transactions on counters satisfy an isolation level. Each write must record the new value of the
/// counter, and each value must be written only once.
pub fn check_store(store: &Store, level: Level) -> Outcome {
    check_within(store, level, BUDGET)
}

pub(crate) fn check_within(store: &Store, level: Level, budget: u64) -> Outcome {
    if store.seen_only {
        return check_seen(store, level);
    }
    rw_register::check_within(store, level, budget, true)
}

/// The anomaly names for a cycle of data dependencies alone, for one that needs process order, and for one that needs
/// real-time order.
const ORDERS: [&str; 3] = [
    "non-monotonic",
    "non-monotonic-process",
    "non-monotonic-realtime",
];

/// Checks a history that contains only the values read, in linear time.
fn check_seen(store: &Store, level: Level) -> Outcome {
    let counts = Counts {
        reads: store.steps.len() as u64,
        ..Counts::of(store, &vec![false; store.len()])
    };
    let mut required = (0..).zip(ORDERS).filter(|(_, name)| level.forbids(name));
    let found = required.find_map(|(orders, name)| {
        let round = ReadOrder::new(store, orders).round()?;
        Some(cycle_finding(store, name, &round))
    });
    let decision = match found {
        Some(finding) => Decision::Violated {
            findings: vec![finding],
        },
        None => Decision::Valid,
    };
    Outcome {
        level,
        decision,
        counts,
        ruled: Ruled::default(),
        proof: Proof::None,
    }
}

/// Returns the value that a step read. `None` compares less than any value.
fn value(store: &Store, step: Step) -> Option<i64> {
    (step.argument != NIL).then(|| store.numbers.value(step.argument))
}

fn saw(store: &Store, id: Id, key: u32) -> Option<Option<i64>> {
    let mut steps = store.steps_of(id).iter();
    let step = steps.find(|step| step.key() == key)?;
    Some(value(store, *step))
}

fn cycle_finding(store: &Store, name: &str, round: &[Id]) -> Finding {
    let name_of = |at: usize| format!("T{}", at % round.len() + 1);
    let numbered = (0..).zip(round);
    let mut descriptions: Vec<String> = numbered
        .map(|(at, &id)| {
            let during = store.describe_time(id);
            format!("{} = {} ({during})", name_of(at), store.describe(id))
        })
        .collect();
    for (at, &id) in round.iter().enumerate() {
        let next = round[(at + 1) % round.len()];
        let (a, b) = (name_of(at), name_of(at + 1));
        let mut keys = store.steps_of(id).iter().map(|step| step.key());
        let key = keys.find(|&key| {
            let both = saw(store, id, key).zip(saw(store, next, key));
            both.is_some_and(|(less, more)| less < more)
        });
        let why = match key {
            Some(key) => format!(
                "it read a lower value of key {}, which only increases",
                store.key_text(key)
            ),
            None if store.process[id as usize] == store.process[next as usize] => {
                format!("process {} ran it first", store.process_name(id))
            }
            None => format!(
                "it completed at {}, before {b} started at {}",
                store.completion_time(id),
                store.start_time(next)
            ),
        };
        descriptions.push(format!("{a} comes before {b} because {why}"));
    }
    descriptions.push("so T1 would have to come before itself".to_owned());
    store.finding(name, None, round, descriptions.join("; "))
}

/// The order of transactions implied by their reads. The first nodes are the transactions. The remaining nodes
/// represent the times at which a counter increased or a transaction completed.
struct ReadOrder {
    transactions: u32,
    after: Rows<u32>,
}

impl ReadOrder {
    /// Builds the graph. Process order is included if `orders` is at least 1, and real-time order too if it is 2.
    fn new(store: &Store, orders: usize) -> ReadOrder {
        let mut edges: Vec<(u32, u32)> = Vec::new();
        let mut nodes = store.len() as u32;
        let acknowledged = || store.ids().filter(|&id| store.is_ok(id));
        let mut by_key: Vec<Vec<(Option<i64>, Id)>> = vec![Vec::new(); store.keys.len()];
        for id in acknowledged() {
            for &step in store.steps_of(id) {
                by_key[step.key() as usize].push((value(store, step), id));
            }
        }
        for mut readers in by_key {
            readers.sort_unstable();
            for (nth, same) in readers.chunk_by(|a, b| a.0 == b.0).enumerate() {
                // Add a node, with index `nodes`, for the moment at which the counter grows past the value that these
                // transactions read.
                for &(_, id) in same {
                    edges.push((id, nodes));
                    edges.extend((nth > 0).then(|| (nodes - 1, id)));
                }
                edges.extend((nth > 0).then(|| (nodes - 1, nodes)));
                nodes += 1;
            }
        }
        if orders > 0 {
            let mut last: Vec<Id> = vec![NONE; store.processes.len()];
            for id in acknowledged() {
                let process = store.process[id as usize] as usize;
                let before = std::mem::replace(&mut last[process], id);
                edges.extend((before != NONE).then_some((before, id)));
            }
        }
        if orders > 1 {
            let tick = |clock: u32| nodes + clock;
            edges.extend((0..store.clock).map(|clock| (tick(clock), tick(clock + 1))));
            for id in acknowledged() {
                // A transaction that completes in one tick of the logical clock precedes all that start in a later
                // tick.
                edges.push((id, tick(store.ended[id as usize]) + 1));
                edges.push((tick(store.begun[id as usize]), id));
            }
            nodes += store.clock + 2;
        }
        ReadOrder {
            transactions: store.len() as u32,
            after: Rows::new(nodes as usize, edges.iter().copied(), 0),
        }
    }

    /// Finds a short cycle of transactions.
    fn round(&self) -> Option<Vec<Id>> {
        let start = self.node_on_cycle()?;
        let full_cycle = self.shortest(start)?;
        // The maximum number of nodes from which to search for a shorter cycle.
        const TRIED: usize = 64;
        let others = full_cycle
            .iter()
            .take(TRIED)
            .filter_map(|&node| self.shortest(node));
        let shortest = others.min_by_key(Vec::len).unwrap_or(full_cycle);
        let is_transaction = |node: &u32| *node < self.transactions;
        Some(shortest.into_iter().filter(is_transaction).collect())
    }

    /// Returns a node on a cycle. Removes nodes without predecessors until only cycles and their successors remain.
    fn node_on_cycle(&self) -> Option<u32> {
        let nodes = self.after.keys();
        let mut before = vec![0u32; nodes.len()];
        for &to in &self.after.items {
            before[to as usize] += 1;
        }
        let mut ready: Vec<u32> = nodes.clone().filter(|&n| before[n as usize] == 0).collect();
        while let Some(node) = ready.pop() {
            for &to in self.after.row(node) {
                before[to as usize] -= 1;
                if before[to as usize] == 0 {
                    ready.push(to);
                }
            }
        }
        // Each remaining node has a predecessor, so following predecessors leads into a cycle.
        let is_left = |node: u32| before[node as usize] > 0;
        let mut back = vec![NONE; nodes.len()];
        for node in nodes.clone().filter(|&node| is_left(node)) {
            for &to in self.after.row(node) {
                back[to as usize] = node;
            }
        }
        let mut node = nodes.clone().find(|&node| is_left(node))?;
        for _ in nodes {
            node = back[node as usize];
        }
        Some(node)
    }

    /// Returns the shortest cycle through a node.
    fn shortest(&self, start: u32) -> Option<Vec<u32>> {
        let mut from = vec![NONE; self.after.keys().len()];
        let mut waiting = VecDeque::from([start]);
        while let Some(node) = waiting.pop_front() {
            for &to in self.after.row(node) {
                if to == start {
                    let back = std::iter::successors(Some(node), |&node| {
                        (node != start).then(|| from[node as usize])
                    });
                    let mut round: Vec<u32> = back.collect();
                    round.reverse();
                    return Some(round);
                }
                if from[to as usize] == NONE {
                    from[to as usize] = node;
                    waiting.push_back(to);
                }
            }
        }
        None
    }
}

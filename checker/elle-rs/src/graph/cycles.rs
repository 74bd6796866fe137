//! Finds a shortest cycle of each kind that an isolation level forbids.
//!
//! Deciding whether any forbidden cycle exists takes linear time and needs no search. Classifying cycles does need one:
//! each kind of cycle must contain a certain type of edge, and a search starts from every edge of that type. The search
//! has a step budget, so the result may omit a kind of cycle that is present.

use std::collections::VecDeque;

use super::components::{Components, components, components_within};
use super::view::{Edge, View};
use super::{Graph, Kinds};
use crate::txn::store::{Id, NONE};

/// The kinds of dependency cycles, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum CycleKind {
    /// Only write-write edges.
    G0,
    /// Write-write and write-read edges.
    G1c,
    /// Exactly one read-write edge.
    GSingle,
    /// Several read-write edges, no two adjacent.
    GNonadjacent,
    /// Any combination of edges.
    G2Item,
}

impl CycleKind {
    pub fn name(self) -> &'static str {
        match self {
            CycleKind::G0 => "G0",
            CycleKind::G1c => "G1c",
            CycleKind::GSingle => "G-single",
            CycleKind::GNonadjacent => "G-nonadjacent",
            CycleKind::G2Item => "G2-item",
        }
    }
}

/// One edge of a cycle, between transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hop {
    pub from: Id,
    pub to: Id,
    pub kind: Kinds,
}

pub(crate) struct Cycle {
    pub kind: CycleKind,
    /// The ordering needed, in addition to data dependencies, to close the cycle: none, process order or real-time
    /// order.
    pub order: Kinds,
    pub hops: Vec<Hop>,
}

impl Cycle {
    pub fn name(&self) -> String {
        let suffix = match self.order {
            Kinds::PROCESS => "-process",
            Kinds::REALTIME => "-realtime",
            _ => "",
        };
        format!("{}{suffix}", self.kind.name())
    }
}

/// The maximum number of edges visited in the search for one kind of cycle.
const SEARCH_STEPS: u64 = 4_000_000;

const DEPENDENCIES: Kinds = Kinds::WW.with(Kinds::WR);
const ALL: Kinds = DEPENDENCIES.with(Kinds::RW).with(Kinds::TAIL);

/// Returns the view that must be acyclic if all kinds of cycles up to and including `worst` are forbidden.
pub(crate) fn view_of<'a>(graph: &'a Graph<'a>, worst: CycleKind, order: Kinds) -> View<'a> {
    let (kinds, apart) = match worst {
        CycleKind::G0 => (Kinds::WW, false),
        CycleKind::G1c => (DEPENDENCIES, false),
        CycleKind::GSingle | CycleKind::GNonadjacent => (ALL, true),
        CycleKind::G2Item => (ALL, false),
    };
    View {
        graph,
        kinds: kinds.with(order).with(timed(graph, order)),
        apart,
    }
}

/// Returns [`Kinds::TIMED`] if the graph used `order` (process or real-time order) to infer version order, and
/// [`Kinds::NONE`] otherwise. An edge inferred in this way is valid only in a view that also includes `order`.
fn timed(graph: &Graph<'_>, order: Kinds) -> Kinds {
    if order != Kinds::NONE && order == graph.deduced_from {
        return Kinds::TIMED;
    }
    Kinds::NONE
}

/// Finds cycles of the given kinds, first among the data dependencies alone and then with process or real-time edges
/// added, as listed in `orders`. The most severe cycle comes first in the result.
pub(crate) fn forbidden(graph: &Graph<'_>, kinds: &[CycleKind], orders: &[Kinds]) -> Vec<Cycle> {
    let Some(&worst) = kinds.last() else {
        return Vec::new();
    };
    let mut searcher = Searcher::new(graph);
    let mut found: Vec<Cycle> = Vec::new();
    for &order in orders {
        let view = view_of(graph, worst, order);
        let all = components(view);
        if all.is_empty() {
            continue;
        }
        for &kind in kinds {
            if !found.iter().any(|cycle| cycle.kind == kind) {
                found.extend(searcher.find(view, &all, kind, order));
            }
        }
        if found.is_empty() {
            found.extend(searcher.any(view, &all));
        }
    }
    found.sort_by_key(|cycle| {
        let order = orders.iter().position(|&order| order == cycle.order);
        (order, cycle.kind)
    });
    found
}

struct Searcher<'a> {
    graph: &'a Graph<'a>,
    /// The (state, edge) through which each state was reached. An entry is valid only if the state's entry in `visited`
    /// equals the current round.
    reached: Vec<(u32, u32)>,
    distance: Vec<u32>,
    visited: Vec<u32>,
    round: u32,
    queue: VecDeque<u32>,
}

impl<'a> Searcher<'a> {
    fn new(graph: &'a Graph<'a>) -> Self {
        Searcher {
            graph,
            reached: Vec::new(),
            distance: Vec::new(),
            visited: Vec::new(),
            round: 0,
            queue: VecDeque::new(),
        }
    }

    /// Returns the shortest cycle of the given kind, or the shortest one found within the budget. `all` holds the
    /// components of `full`.
    fn find(
        &mut self,
        full: View<'a>,
        all: &Components,
        kind: CycleKind,
        order: Kinds,
    ) -> Option<Cycle> {
        let (kinds, apart, first) = match kind {
            CycleKind::G0 => (Kinds::WW, false, Kinds::WW),
            CycleKind::G1c => (DEPENDENCIES, false, Kinds::WR),
            CycleKind::GSingle => (DEPENDENCIES.with(Kinds::TAIL), false, Kinds::RW),
            CycleKind::GNonadjacent => (ALL, true, Kinds::RW),
            CycleKind::G2Item => (ALL, false, Kinds::RW),
        };
        let view = View {
            graph: self.graph,
            kinds: kinds.with(order).with(timed(self.graph, order)),
            apart,
        };
        // States that are not on a cycle in `full` don't need to be searched.
        let own;
        let within = match kind {
            CycleKind::GSingle | CycleKind::G2Item if !full.apart => all,
            CycleKind::GNonadjacent if full.apart => all,
            CycleKind::GSingle => {
                let kinds = ALL.with(order).with(timed(self.graph, order));
                own = components_within(View { kinds, ..view }, full, all);
                &own
            }
            _ => {
                own = components_within(view, full, all);
                &own
            }
        };
        if within.is_empty() {
            return None;
        }
        let mut steps = SEARCH_STEPS;
        let mut best: Option<Cycle> = None;
        for node in 0..self.graph.transactions {
            let mut nth = 0;
            while let Some((to, edge)) = self.graph.nth(node, nth) {
                nth += 1;
                // A G-single cycle has exactly one read-write edge, which is the edge that the search starts from.
                // `view` excludes read-write edges to keep them out of the rest of the cycle, so `first` is added back
                // here.
                if edge.plain() != first || !view.kinds.with(first).counts(edge) {
                    continue;
                }
                let cycle = self.around(view, within, (node, to, edge), &mut steps);
                if let Some(cycle) = cycle
                    && (cycle.kind, cycle.order) == (kind, order)
                    && best
                        .as_ref()
                        .is_none_or(|best| cycle.hops.len() < best.hops.len())
                {
                    best = Some(cycle);
                }
                let shortest = best.as_ref().is_some_and(|best| best.hops.len() == 2);
                if shortest || steps == 0 {
                    return best;
                }
            }
        }
        best
    }

    /// Returns any cycle. This is the fallback if no specific kind was found within the budget.
    fn any(&mut self, view: View<'a>, within: &Components) -> Option<Cycle> {
        let mut steps = u64::MAX;
        for node in 0..self.graph.transactions {
            let mut nth = 0;
            while let Some((to, kind)) = self.graph.nth(node, nth) {
                nth += 1;
                if view.kinds.counts(kind) {
                    let cycle = self.around(view, within, (node, to, kind), &mut steps);
                    if cycle.is_some() {
                        return cycle;
                    }
                }
            }
        }
        None
    }

    /// Closes an edge into a cycle by finding the shortest path from its target back to its source.
    fn around(
        &mut self,
        view: View<'a>,
        within: &Components,
        (from, to, kind): (u32, u32, Kinds),
        steps: &mut u64,
    ) -> Option<Cycle> {
        let (start, goal) = if view.apart {
            let missed = kind.plain() == Kinds::RW;
            let commits = missed && self.graph.is_transaction(to);
            (2 * to + u32::from(commits), 2 * from + u32::from(!missed))
        } else {
            (to, from)
        };
        if !within.together(start, goal) {
            return None;
        }
        if self.visited.len() < view.states() as usize {
            let states = view.states() as usize;
            self.visited.resize(states, 0);
            self.distance.resize(states, 0);
            self.reached.resize(states, (NONE, NONE));
        }
        self.round += 1;
        self.queue.clear();
        self.queue.push_back(start);
        self.visited[start as usize] = self.round;
        self.reached[start as usize] = (NONE, NONE);
        self.distance[start as usize] = 0;
        while let Some(state) = self.queue.pop_front() {
            if state == goal {
                return Some(self.cycle(view, (from, to, kind), goal));
            }
            let here = self.distance[state as usize];
            let mut nth = 0;
            loop {
                let (next, kind) = match view.nth(state, nth) {
                    Edge::End => break,
                    Edge::Skipped => (NONE, Kinds::NONE),
                    Edge::To(next, kind) => (next, kind),
                };
                nth += 1;
                *steps = steps.checked_sub(1)?;
                if next == NONE || !within.together(next, goal) {
                    continue;
                }
                // Two kinds of steps don't add to the length of the path. One is an edge out of a helper node, because
                // the edge into that node was already counted. The other leads from a transaction's start to its own
                // commit.
                let free = kind == Kinds::NONE || !view.is_transaction(state);
                let distance = here + u32::from(!free);
                let known = self.visited[next as usize] == self.round;
                if known && self.distance[next as usize] <= distance {
                    continue;
                }
                self.visited[next as usize] = self.round;
                self.distance[next as usize] = distance;
                self.reached[next as usize] = (state, nth - 1);
                if free {
                    self.queue.push_front(next);
                } else {
                    self.queue.push_back(next);
                }
            }
        }
        None
    }

    /// Builds the cycle from the recorded path, omitting helper nodes.
    fn cycle(&self, view: View<'a>, (from, to, kind): (u32, u32, Kinds), goal: u32) -> Cycle {
        let mut edges = Vec::new();
        let mut state = goal;
        loop {
            let (before, nth) = self.reached[state as usize];
            if before == NONE {
                break;
            }
            if let Edge::To(next, kind) = view.nth(before, nth)
                && kind != Kinds::NONE
            {
                edges.push((view.node(next), kind));
            }
            state = before;
        }
        edges.push((to, kind));
        let mut hops = Vec::new();
        let (mut at, mut reason) = (from, Kinds::NONE);
        for &(to, kind) in edges.iter().rev() {
            if reason == Kinds::NONE {
                reason = kind;
            }
            if self.graph.is_transaction(to) {
                hops.push(Hop {
                    from: at,
                    to,
                    kind: reason,
                });
                (at, reason) = (to, Kinds::NONE);
            }
        }
        let (kind, order) = classify(&hops, self.graph.deduced_from);
        Cycle { kind, order, hops }
    }
}

fn classify(hops: &[Hop], deduced_from: Kinds) -> (CycleKind, Kinds) {
    let has = |kind: Kinds| hops.iter().any(|hop| hop.kind.has(kind));
    let deduced = has(Kinds::TIMED);
    let order = if has(Kinds::REALTIME) || (deduced && deduced_from == Kinds::REALTIME) {
        Kinds::REALTIME
    } else if has(Kinds::PROCESS) || deduced {
        Kinds::PROCESS
    } else {
        Kinds::NONE
    };
    let is_rw = |at: usize| hops[at % hops.len()].kind.plain() == Kinds::RW;
    let missed = (0..hops.len()).filter(|&at| is_rw(at)).count();
    let adjacent = (0..hops.len()).any(|at| is_rw(at) && is_rw(at + 1));
    let kind = match missed {
        // A cycle without read-write edges is still a G-single if it relies on a version order inferred from process or
        // real-time order. If the versions were actually in the opposite order, a read would have missed a write, which
        // is a read-write edge.
        0 if deduced => CycleKind::GSingle,
        0 if has(Kinds::WR) => CycleKind::G1c,
        0 => CycleKind::G0,
        1 => CycleKind::GSingle,
        _ if adjacent => CycleKind::G2Item,
        _ => CycleKind::GNonadjacent,
    };
    (kind, order)
}

//! A view of a dependency graph that includes only certain kinds of edges. The vertices of a view are called *states*.
//!
//! Normally, each node is one state. If `apart` is set, the view is the graph for snapshot isolation, in which state
//! `2t` is the start of transaction `t` and `2t + 1` is its commit. An anti-dependency (a missed write) leads from a
//! start to a commit, every other dependency leads from a commit to a start, and each start leads to its own commit.
//! A cycle in this graph is a cycle of transactions without two consecutive anti-dependencies, which is what snapshot
//! isolation forbids. If there is no cycle, a topological order of the states is an order of starts and commits.

use super::{Graph, Kinds};

#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub graph: &'a Graph<'a>,
    pub kinds: Kinds,
    pub apart: bool,
}

/// The kinds of edges that represent anti-dependencies. They lead from the start of one transaction to the commit of
/// another.
const MISSED: Kinds = Kinds::RW.with(Kinds::TAIL);

/// The result of looking up the nth edge of a state in a view.
pub(crate) enum Edge {
    To(u32, Kinds),
    Skipped,
    /// The state has no more edges.
    End,
}

impl View<'_> {
    pub fn states(&self) -> u32 {
        self.graph.nodes() << u32::from(self.apart)
    }

    pub fn node(&self, state: u32) -> u32 {
        state >> u32::from(self.apart)
    }

    pub fn is_transaction(&self, state: u32) -> bool {
        self.graph.is_transaction(self.node(state))
    }

    #[inline]
    pub fn nth(&self, state: u32, nth: u32) -> Edge {
        if !self.apart {
            return match self.graph.nth(state, nth) {
                None => Edge::End,
                Some((to, kind)) if self.kinds.counts(kind) => Edge::To(to, kind),
                Some(_) => Edge::Skipped,
            };
        }
        let node = state / 2;
        let starts = state.is_multiple_of(2) && self.graph.is_transaction(node);
        if starts && nth == 0 {
            return Edge::To(state + 1, Kinds::NONE);
        }
        let Some((to, kind)) = self.graph.nth(node, nth - u32::from(starts)) else {
            return Edge::End;
        };
        let fits = !self.graph.is_transaction(node) || starts == MISSED.has(kind);
        if !fits || !self.kinds.counts(kind) {
            return Edge::Skipped;
        }
        let commits = self.graph.is_transaction(to) && kind.has(MISSED);
        Edge::To(2 * to + u32::from(commits), kind)
    }

    #[inline]
    pub fn each(&self, state: u32, mut give: impl FnMut(u32, Kinds)) {
        let mut nth = 0;
        loop {
            match self.nth(state, nth) {
                Edge::To(to, kind) => give(to, kind),
                Edge::Skipped => {}
                Edge::End => return,
            }
            nth += 1;
        }
    }
}

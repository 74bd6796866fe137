//! Strongly connected components (Tarjan 1972). The implementation is iterative, because a chain of a million
//! transactions would need a recursion depth of a million.

use super::view::{Edge, View};

/// Maps each state on a cycle to its strongly connected component, and every other state to [`Components::ALONE`].
pub(super) struct Components {
    of: Vec<u32>,
    /// The states that are on cycles, in the order in which Tarjan's algorithm completed their components.
    members: Vec<u32>,
}

impl Components {
    const ALONE: u32 = u32::MAX;

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether two states lie on the same cycle.
    pub fn together(&self, a: u32, b: u32) -> bool {
        let component = self.of[a as usize];
        component != Self::ALONE && component == self.of[b as usize]
    }
}

/// Finds the components that have more than one state. The graph has no self-loops.
pub(super) fn components(view: View<'_>) -> Components {
    walk(view, 0..view.states())
}

/// Finds the components of `view`, whose edges must be a subset of those of `full`. `all` holds the components of
/// `full`. Only their states are searched, because a state that is not on a cycle in `full` cannot be on a cycle in
/// `view`.
pub(super) fn components_within(view: View<'_>, full: View<'_>, all: &Components) -> Components {
    let members = all.members.iter().copied();
    match (full.apart, view.apart) {
        (false, true) => walk(view, members.flat_map(|node| [2 * node, 2 * node + 1])),
        (true, false) => {
            let mut nodes: Vec<u32> = members.map(|state| state / 2).collect();
            nodes.sort_unstable();
            nodes.dedup();
            walk(view, nodes.into_iter())
        }
        _ => walk(view, members),
    }
}

/// Runs Tarjan's algorithm on the states in `from`.
fn walk(view: View<'_>, from: impl Iterator<Item = u32> + Clone) -> Components {
    let states = view.states() as usize;
    let mut tarjan = Tarjan {
        view,
        number: vec![Tarjan::DONE; states],
        low: vec![0; states],
        of: vec![Components::ALONE; states],
        members: Vec::new(),
        on_path: Vec::new(),
        calls: Vec::new(),
        numbered: 0,
    };
    for state in from.clone() {
        tarjan.number[state as usize] = 0;
    }
    for state in from {
        if tarjan.number[state as usize] == 0 {
            tarjan.from(state);
        }
    }
    Components {
        of: tarjan.of,
        members: tarjan.members,
    }
}

struct Tarjan<'a> {
    view: View<'a>,
    /// The visit number of each state, or 0 if it is unvisited. States outside the search are marked as finished.
    number: Vec<u32>,
    /// The low-link value of each state, or 0 once the state is finished.
    low: Vec<u32>,
    of: Vec<u32>,
    members: Vec<u32>,
    on_path: Vec<u32>,
    /// The explicit call stack, as (state, next edge).
    calls: Vec<(u32, u32)>,
    numbered: u32,
}

impl Tarjan<'_> {
    const DONE: u32 = u32::MAX;

    fn enter(&mut self, state: u32) {
        self.numbered += 1;
        self.number[state as usize] = self.numbered;
        self.low[state as usize] = self.numbered;
        self.on_path.push(state);
        self.calls.push((state, 0));
    }

    fn from(&mut self, root: u32) {
        self.enter(root);
        while let Some((state, nth)) = self.calls.last_mut() {
            let (state, at) = (*state, *nth);
            *nth += 1;
            match self.view.nth(state, at) {
                Edge::Skipped => continue,
                Edge::To(next, _) => {
                    if self.number[next as usize] == 0 {
                        self.enter(next);
                    } else if self.low[next as usize] != 0 {
                        let number = self.number[next as usize];
                        let low = &mut self.low[state as usize];
                        *low = (*low).min(number);
                    }
                    continue;
                }
                Edge::End => {}
            }
            self.calls.pop();
            let low = self.low[state as usize];
            if let Some(&(caller, _)) = self.calls.last() {
                let of_caller = &mut self.low[caller as usize];
                *of_caller = (*of_caller).min(low);
            }
            if low == self.number[state as usize] {
                self.close(state);
            }
        }
    }

    /// Pops the component that consists of `root` and the states above it on the stack.
    fn close(&mut self, root: u32) {
        let alone = self.on_path.last() == Some(&root);
        while let Some(state) = self.on_path.pop() {
            self.low[state as usize] = 0;
            if !alone {
                self.of[state as usize] = root;
                self.members.push(state);
            }
            if state == root {
                return;
            }
        }
    }
}

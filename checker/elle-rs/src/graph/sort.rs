//! Topological sort of a view of the dependency graph (Kahn 1962).

use super::view::View;

/// Returns the states in topological order, or `None` if there is a cycle.
pub(crate) fn sort(view: View<'_>) -> Option<Vec<u32>> {
    let states = view.states();
    let mut before = vec![0u32; states as usize];
    for state in 0..states {
        view.each(state, |to, _| before[to as usize] += 1);
    }
    let mut order: Vec<u32> = Vec::with_capacity(states as usize);
    // Using a stack instead of a queue keeps related transactions close together in the result, which also improves
    // cache locality. States without predecessors are still visited in index order.
    let mut ready: Vec<u32> = Vec::new();
    for root in 0..states {
        if before[root as usize] != 0 {
            continue;
        }
        // Mark the root as visited.
        before[root as usize] = u32::MAX;
        ready.push(root);
        while let Some(state) = ready.pop() {
            order.push(state);
            view.each(state, |to, _| {
                let left = &mut before[to as usize];
                *left -= 1;
                if *left == 0 {
                    *left = u32::MAX;
                    ready.push(to);
                }
            });
        }
    }
    (order.len() == states as usize).then_some(order)
}

//! Weakens the history of a register, to reveal the anomalies that its first violation hides.
//!
//! The linearizability checker reports one violation per register. A view discards some of the responses. Every view of
//! a linearizable history is linearizable, so each violation in a view is real.

use std::collections::BTreeSet;

use elle_rs::history::pairs::Outcome;
use elle_rs::history::{Action, Event, Key, Kind, Value};
use rustc_hash::FxHashSet;

use crate::run::{Operation, Run};

/// The responses that a view keeps.
#[derive(Clone, Copy)]
enum View {
    /// The results of swaps and compare-and-sets.
    Updates,
    /// The reads from this node that returned nil or a value that a client wrote.
    Reads(Option<u16>),
    /// The responses of this node with a value that no client wrote.
    Unwritten(Option<u16>),
}

fn written(action: &Action) -> Option<(Key, Value)> {
    match *action {
        Action::Write { key, value }
        | Action::Swap { key, value, .. }
        | Action::Cas { key, value, .. } => Some((key, value)),
        Action::Read { .. } | Action::Txn { .. } => None,
    }
}

fn observed(operation: &Operation<'_>) -> Option<(Key, Value)> {
    match operation.response?.action {
        Action::Read { key, value }
        | Action::Swap {
            key, old: value, ..
        } => Some((key, value?)),
        Action::Cas {
            key,
            expected,
            swapped,
            ..
        } => swapped.then_some((key, expected)),
        Action::Write { .. } | Action::Txn { .. } => None,
    }
}

/// Calls `check` with the events of each view of these registers.
pub(crate) fn each(run: &Run<'_>, keys: &FxHashSet<Key>, mut check: impl FnMut(&[Event])) {
    let operations: Vec<_> = run
        .operations()
        .filter(|one| one.action().key().is_some_and(|key| keys.contains(&key)))
        .collect();
    let attempted: FxHashSet<_> = operations
        .iter()
        .filter_map(|one| written(one.action()))
        .collect();
    let seen: FxHashSet<_> = operations.iter().filter_map(observed).collect();
    let nodes: BTreeSet<_> = operations.iter().map(|one| one.invocation.node).collect();
    let of_nodes = nodes
        .into_iter()
        .flat_map(|node| [View::Reads(node), View::Unwritten(node)]);
    for view in of_nodes.chain([View::Updates]) {
        let mut events = Vec::new();
        for operation in &operations {
            let (pair, write) = (operation.pair, written(operation.action()));
            let is_unwritten = observed(operation).is_some_and(|value| !attempted.contains(&value));
            let is_mismatch = pair.outcome == Outcome::Ok
                && matches!(operation.action(), Action::Cas { swapped: false, .. });
            let is_rejected = is_mismatch || pair.outcome == Outcome::Fail;
            // A rejected write that took effect would be the first violation in every view.
            let is_dirty = is_rejected && write.is_some_and(|value| seen.contains(&value));
            let is_kept = match view {
                View::Updates => write.is_some() && !is_unwritten,
                View::Reads(node) => {
                    write.is_none() && !is_unwritten && operation.invocation.node == node
                }
                View::Unwritten(node) => is_unwritten && operation.invocation.node == node,
            };
            let blind_write = match write {
                _ if is_kept && !is_dirty => None,
                Some((key, value)) if is_dirty || !is_rejected => {
                    Some(Action::Write { key, value })
                }
                _ => continue,
            };
            for position in [Some(pair.invoke), pair.complete].into_iter().flatten() {
                let mut event = run.events[position as usize].clone();
                if let (Event::Op(op), Some(action)) = (&mut event, &blind_write) {
                    op.action = action.clone();
                    if is_dirty && op.kind != Kind::Invoke {
                        op.kind = Kind::Info;
                    }
                }
                events.push((position, event));
            }
        }
        events.sort_by_key(|(position, _)| *position);
        check(&Vec::from_iter(events.into_iter().map(|(_, event)| event)));
    }
}

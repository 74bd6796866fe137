//! Splits registers into groups such that no transaction spans two groups. Each group can be verified separately,
//! because linearizations of the groups can be merged into one of the entire history.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::operation::{Effect, NIL, Number, Operation};

/// Returns the operations of each group, keyed by the group's first register. Returns `None` if there is only one
/// group, or if some transaction uses either no register at all or a register named `nil`.
pub(super) fn split(operations: &[Operation]) -> Option<FxHashMap<Number, Vec<usize>>> {
    // The adjacency lists of registers that share a transaction. The groups are the connected components.
    let mut same: BTreeMap<Number, Vec<Number>> = BTreeMap::new();
    let mut touched: Vec<Vec<Number>> = Vec::with_capacity(operations.len());
    for operation in operations {
        let Effect::Transaction(steps) = &operation.did else {
            return None;
        };
        let keys: Vec<Number> = steps.iter().map(|&(_, key, _)| key).collect();
        if keys.is_empty() || keys.contains(&NIL) {
            return None;
        }
        for &key in &keys {
            same.entry(keys[0]).or_default().push(key);
            same.entry(key).or_default().push(keys[0]);
        }
        touched.push(keys);
    }
    let mut part_of: FxHashMap<Number, Number> = FxHashMap::default();
    let mut parts: FxHashMap<Number, Vec<usize>> = FxHashMap::default();
    for (id, keys) in touched.iter().enumerate() {
        if !part_of.contains_key(&keys[0]) {
            let name = keys[0];
            let mut waiting = vec![name];
            while let Some(key) = waiting.pop() {
                if part_of.insert(key, name).is_none() {
                    waiting.extend(same.get(&key).into_iter().flatten());
                }
            }
        }
        parts.entry(part_of[&keys[0]]).or_default().push(id);
    }
    (parts.len() > 1).then_some(parts)
}

//! Splits the registers of a history into independent parts, such that no transaction spans two parts.

use rustc_hash::FxHashMap;

use super::ops::{Micro, Op, Ops};
use super::part::Part;
use super::values::{NIL, ValueId};

/// Splits a multi-register history into connected components. Transactions that share a register, directly or
/// transitively, belong to the same part. A part is named after its first register, unless it is the only part.
pub(super) fn parts(combined: Part, ops: &Ops) -> Vec<Part> {
    let keys = |op: Op| {
        let steps = ops.transaction(op.a).iter();
        steps.map(|&(Micro::Read(key, _) | Micro::Write(key, _))| key)
    };
    let mut sets = Sets::default();
    for entry in &combined.entries {
        let mut keys = keys(entry.op);
        let first = keys.next().filter(|&first| first != NIL);
        // A transaction without steps belongs to no part, and a register without a key cannot be used as the name of a
        // part.
        let Some(first) = first else {
            return vec![combined];
        };
        for key in keys {
            if key == NIL {
                return vec![combined];
            }
            sets.join(first, key);
        }
    }
    let mut parts: Vec<Part> = Vec::new();
    let mut indexes: FxHashMap<ValueId, usize> = FxHashMap::default();
    for entry in &combined.entries {
        let Some(first) = keys(entry.op).next() else {
            continue;
        };
        let index = *indexes.entry(sets.root(first)).or_insert_with(|| {
            parts.push(Part::new(first, first));
            parts.len() - 1
        });
        parts[index].entries.push(*entry);
    }
    match parts.len() {
        0 | 1 => vec![combined],
        _ => parts,
    }
}

/// A union-find structure over registers.
#[derive(Default)]
struct Sets {
    above: FxHashMap<ValueId, ValueId>,
}

impl Sets {
    fn root(&mut self, of: ValueId) -> ValueId {
        let mut at = of;
        while let Some(&above) = self.above.get(&at) {
            // Shorten the path for later queries.
            if let Some(&higher) = self.above.get(&above) {
                self.above.insert(at, higher);
            }
            at = above;
        }
        at
    }

    fn join(&mut self, a: ValueId, b: ValueId) {
        let (a, b) = (self.root(a), self.root(b));
        if a != b {
            // The smallest ID becomes the root, so the result does not depend on the order of the calls.
            self.above.insert(a.max(b), a.min(b));
        }
    }
}

//! Models of sets and unordered queues.

use rustc_hash::FxHashMap;

use crate::linear::model::Model;
use crate::linear::ops::{Op, OpKind};
use crate::linear::values::{NIL, ValueId, Values};

/// A set that is initially empty.
#[derive(Default)]
pub struct SetModel {
    /// The sorted elements of each read.
    reads: FxHashMap<ValueId, Vec<ValueId>>,
    /// The size returned by each read that returned a size instead of elements.
    sizes: FxHashMap<ValueId, u32>,
}

impl SetModel {
    /// Creates the model for a history that consists of the given operations.
    pub fn new(ops: impl Iterator<Item = Op>, values: &mut Values) -> Self {
        let mut reads = FxHashMap::default();
        let mut sizes = FxHashMap::default();
        for op in ops {
            if op.verb != OpKind::Read || reads.contains_key(&op.a) {
                continue;
            }
            match values.int(op.a) {
                // No history has more than `u32::MAX` elements, so saturating is safe.
                Some(size) => {
                    sizes.insert(op.a, u32::try_from(size).unwrap_or(u32::MAX));
                }
                None => {
                    let elements = elements(op.a, values);
                    reads.insert(op.a, elements);
                }
            }
        }
        SetModel { reads, sizes }
    }

    /// Returns the size that a read returned, or `None` if it returned elements.
    pub(in crate::linear) fn size(&self, read: ValueId) -> Option<u32> {
        self.sizes.get(&read).copied()
    }

    /// Returns the sorted elements of a read, including duplicates.
    pub(in crate::linear) fn elements(&self, read: ValueId) -> &[ValueId] {
        self.reads.get(&read).map_or(&[], |elements| elements)
    }
}

/// Returns the sorted elements of a read, including duplicates.
pub(in crate::linear) fn elements(read: ValueId, values: &mut Values) -> Vec<ValueId> {
    let parts = values.parts_of(read);
    let mut elements: Vec<ValueId> = parts
        .iter()
        .map(|tokens| values.intern(crate::history::stream::Value::over(tokens)))
        .collect();
    elements.sort_unstable();
    elements
}

impl Model for SetModel {
    type Op = Op;
    /// The sorted elements.
    type State = Vec<ValueId>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, now: &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        let index = now.binary_search(&op.a);
        match (op.verb, index) {
            (OpKind::Read, _) => {
                let fits = match self.size(op.a) {
                    Some(size) => now.len() == size as usize,
                    None => self.reads.get(&op.a) == Some(now),
                };
                if fits {
                    next(now.clone());
                }
            }
            (OpKind::Present, Ok(_)) | (OpKind::Absent, Err(_)) => next(now.clone()),
            // The result `true` means that the element was not yet present.
            (OpKind::Add, Ok(_)) if op.b == NIL => next(now.clone()),
            (OpKind::Add, Err(at)) => {
                let mut state = now.clone();
                state.insert(at, op.a);
                next(state);
            }
            (OpKind::Remove, Ok(at)) => {
                let mut state = now.clone();
                state.remove(at);
                next(state);
            }
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        matches!(op.verb, OpKind::Read | OpKind::Present | OpKind::Absent)
    }
}

/// A queue that is initially empty and returns its values in any order.
pub struct UnorderedQueueModel;

impl Model for UnorderedQueueModel {
    type Op = Op;
    /// The sorted values.
    type State = Vec<ValueId>;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, now: &Self::State, op: &Op, next: &mut dyn FnMut(Self::State)) {
        let mut without = |at: usize| {
            let mut state = now.clone();
            state.remove(at);
            next(state);
        };
        match op.verb {
            OpKind::Enqueue => {
                let mut state = now.clone();
                let at = state.partition_point(|&value| value < op.a);
                state.insert(at, op.a);
                next(state);
            }
            OpKind::Dequeue => {
                if let Ok(at) = now.binary_search(&op.a) {
                    without(at);
                }
            }
            OpKind::DequeueUnseen => {
                for at in 0..now.len() {
                    if at == 0 || now[at] != now[at - 1] {
                        without(at);
                    }
                }
            }
            OpKind::DequeueNothing if now.is_empty() => next(now.clone()),
            _ => {}
        }
    }

    fn only_looks(&self, op: &Op) -> bool {
        op.verb == OpKind::DequeueNothing
    }
}

//! Parts of a history that can be checked independently, such as the operations on one key.

use rustc_hash::{FxBuildHasher, FxHashMap};

use super::drains::{Chain, Drain};
use super::model::{NEVER, Operation, Question, Time};
use super::ops::Op;
use super::values::ValueId;
use crate::history::stream::{Call, Outcome};

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub start: Time,
    /// The time of the completion, or [`NEVER`] if the operation is pending.
    pub finish: Time,
    pub op: Op,
    /// The position of the invocation in the history.
    pub place: u32,
    pub process: i64,
}

impl Entry {
    pub fn is_pending(&self) -> bool {
        self.finish == NEVER
    }
}

#[derive(Clone)]
pub(super) struct Part {
    /// The key, if the history has keys.
    pub key: ValueId,
    /// The name of the part in certificates, which is its key, its element, or both.
    pub name: ValueId,
    /// The operations in invocation order.
    pub entries: Vec<Entry>,
    /// The values of failed writes, each with the start time of one such write.
    pub failed: FxHashMap<ValueId, Time>,
    /// The drains, which are split into dequeues later.
    pub drains: Vec<Drain>,
    /// The order of the dequeues within each drain.
    pub chain: Chain,
    /// If set, the reason why finding a linearization would not prove that the part is valid.
    pub doubt: Option<String>,
    /// The number of indeterminate writes that are omitted because their values are unknown.
    pub unknown_writes: usize,
}

impl Part {
    pub fn new(key: ValueId, name: ValueId) -> Part {
        Part {
            key,
            name,
            entries: Vec::new(),
            failed: FxHashMap::default(),
            drains: Vec::new(),
            chain: Chain::default(),
            doubt: None,
            unknown_writes: 0,
        }
    }

    pub fn add(&mut self, call: &Call<'_>, [start, finish]: [Time; 2], op: Op) {
        if call.outcome == Outcome::Fail {
            if let Some(value) = op.puts() {
                let first = self.failed.entry(value).or_insert(start);
                *first = start.min(*first);
            }
            return;
        }
        self.entries.push(Entry {
            start,
            finish,
            op,
            place: start - 1,
            process: call.process,
        });
    }

    /// Builds the input for a search.
    pub fn question(&self) -> Question<Op> {
        let capacity = self.entries.len().min(64);
        let mut classes = Vec::with_capacity(capacity);
        let mut numbers: FxHashMap<Op, u32> =
            FxHashMap::with_capacity_and_hasher(capacity, FxBuildHasher);
        let operations = self.entries.iter().map(|entry| {
            let class = *numbers.entry(entry.op).or_insert_with(|| {
                classes.push(entry.op);
                classes.len() as u32 - 1
            });
            Operation {
                start: entry.start,
                finish: entry.finish,
                class,
            }
        });
        Question {
            operations: operations.collect(),
            classes,
        }
    }

    pub fn place(&self, id: u32) -> u64 {
        self.entries[id as usize].place.into()
    }

    pub fn id_at(&self, position: u64) -> Option<u32> {
        let invoked = |entry: &Entry| u64::from(entry.place);
        let found = self.entries.binary_search_by_key(&position, invoked);
        found.ok().map(|id| id as u32)
    }

    /// Returns the invocations (`false`) and completions (`true`) in chronological order.
    pub fn events(&self) -> Vec<(u32, bool)> {
        let mut events: Vec<(Time, u32, bool)> = Vec::with_capacity(self.entries.len() * 2);
        for (id, entry) in (0..).zip(&self.entries) {
            events.push((entry.start, id, false));
            if !entry.is_pending() {
                events.push((entry.finish, id, true));
            }
        }
        events.sort_unstable();
        let events = events.into_iter();
        events.map(|(_, id, returns)| (id, returns)).collect()
    }

    /// Returns the total number of operations and the number of pending operations.
    pub fn counts(&self) -> [u64; 2] {
        let pending = self.entries.iter().filter(|entry| entry.is_pending());
        let open = self.drains.iter().filter(|drain| drain.finish == NEVER);
        [
            (self.entries.len() + self.drains.len()) as u64,
            (pending.count() + open.count()) as u64,
        ]
    }

    pub fn begins(&self) -> Time {
        let first = self.entries.first().map(|entry| entry.start);
        let drained = self.drains.iter().map(|drain| drain.start).min();
        first.into_iter().chain(drained).min().unwrap_or(NEVER)
    }
}

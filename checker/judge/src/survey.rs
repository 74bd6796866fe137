//! The first pass over a history. It collects the statistics, the keys, and all events that are not operations.

use std::borrow::Cow;

use elle_rs::history::pairs::{Malformed, Pairing};
use elle_rs::history::{Action, Event, Key, Kind, Op, Step};
use keyquake_record::{changes, size_of_event};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::last_attempts::reopened;
use crate::malformed_responses::MalformedResponses;
use crate::stats::Counter;
use crate::wellformed::Checks;

#[derive(Default)]
pub(crate) struct Survey {
    pub counter: Counter,
    /// The number of nodes, as far as the operations show it.
    pub nodes: u16,
    /// The state of the SELF-HISTORY check, which verifies that the history is well-formed.
    pub checks: Checks,
    /// Whether an operation that may have taken effect was recorded as failed.
    pub is_reopened: bool,
    pairing: Pairing,
    pub malformed: Option<Malformed>,
    /// All non-operation events, plus the first operation.
    pub frame: Vec<Event>,
    pub keys: Keys,
    /// The invocation index of each process's current write. `last_change` is the invocation index of the last
    /// successful write.
    changing: FxHashMap<u32, u64>,
    pub last_change: Option<u64>,
    pub first_writes: FirstWrites,
    pub malformed_responses: MalformedResponses,
    /// The index of the last invocation of each process.
    invocations: FxHashMap<u32, u64>,
}

/// For each node, the first successful write that was sent after each event other than an operation. A write is given
/// by the index of its invocation and the time of its completion.
#[derive(Default)]
pub(crate) struct FirstWrites(FxHashMap<u16, Vec<(u64, u64)>>);

impl FirstWrites {
    fn add(&mut self, node: u16, write: (u64, u64), last_event: u64) {
        let writes = self.0.entry(node).or_default();
        if write.0 > last_event && writes.last().is_none_or(|(index, _)| *index < last_event) {
            writes.push(write);
        }
    }

    /// Returns when a node acknowledged a write that was sent after the event with this index.
    pub fn after(&self, event: u64, node: u16) -> Option<u64> {
        let writes = self.0.get(&node)?;
        Some(
            writes
                .get(writes.partition_point(|(index, _)| *index < event))?
                .1,
        )
    }
}

/// The keys in order of first use, each with the size of its events in bytes.
#[derive(Default)]
pub(crate) struct Keys {
    positions: FxHashMap<Key, usize>,
    bytes: Vec<(Key, u64)>,
}

impl Survey {
    /// Processes the next event. It must be the original event, before any failure was reclassified as indeterminate.
    pub fn event(&mut self, recorded: &Event) {
        self.checks.event(recorded);
        let event = reopened(recorded);
        self.is_reopened |= matches!(event, Cow::Owned(_));
        let event = &*event;
        self.counter.event(event);
        if self.malformed.is_none() {
            self.malformed = self.pairing.event(event).err();
        }
        let Event::Op(op) = event else {
            self.frame.push(event.clone());
            return;
        };
        if self.keys.bytes.is_empty() {
            self.frame.push(event.clone());
        }
        self.nodes = self
            .nodes
            .max(op.node.map_or(1, |node| node.saturating_add(1)));
        self.keys.add(op, size_of_event(event));
        if op.kind == Kind::Invoke {
            self.invocations.insert(op.process, op.index);
        } else if let (Some(invocation), Some(error)) =
            (self.invocations.remove(&op.process), &op.error)
        {
            self.malformed_responses.add(
                error,
                invocation,
                op.node,
                keys(&op.action).next(),
                op.time_ns,
            );
        }
        match op.kind {
            Kind::Invoke if changes(&op.action) => {
                self.changing.insert(op.process, op.index);
            }
            Kind::Ok => {
                let invocation = self.changing.remove(&op.process);
                self.last_change = invocation.or(self.last_change);
                if let Some((index, node)) = invocation.zip(op.node)
                    && !matches!(op.action, Action::Cas { swapped: false, .. })
                {
                    let last_event = self.frame.last().map_or(0, Event::index);
                    self.first_writes.add(node, (index, op.time_ns), last_event);
                }
            }
            _ => {
                self.changing.remove(&op.process);
            }
        }
    }
}

impl Keys {
    /// Adds an operation's size to the total for its key. A transaction's size is added only to its first key. This is
    /// accurate enough, because keys that are in use at the same time are checked in the same batch.
    fn add(&mut self, op: &Op, size: u64) {
        let mut first = None;
        for key in keys(&op.action) {
            let position = *self.positions.entry(key).or_insert_with(|| {
                self.bytes.push((key, 0));
                self.bytes.len() - 1
            });
            first.get_or_insert(position);
        }
        if let Some(first) = first {
            self.bytes[first].1 += size;
        }
    }

    /// Partitions the keys into sets to check together, each with about `held` bytes of events.
    pub fn parts(&self, held: u64) -> Vec<FxHashSet<Key>> {
        let mut parts: Vec<FxHashSet<Key>> = Vec::new();
        let mut free = 0;
        for &(key, bytes) in &self.bytes {
            match parts.last_mut().filter(|_| bytes <= free) {
                Some(part) => {
                    part.insert(key);
                }
                None => {
                    parts.push(FxHashSet::from_iter([key]));
                    free = held;
                }
            }
            free = free.saturating_sub(bytes);
        }
        parts
    }
}

/// Returns the keys that an action accesses.
pub(crate) fn keys(action: &Action) -> impl Iterator<Item = Key> {
    let steps = match action {
        Action::Txn { steps } => &steps[..],
        _ => &[],
    };
    let of_step = |step: &Step| match step {
        Step::Append { key, .. } | Step::Read { key, .. } => *key,
    };
    action.key().into_iter().chain(steps.iter().map(of_step))
}

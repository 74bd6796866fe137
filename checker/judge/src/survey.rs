//! What the first reading of a history tells: its numbers, calms and keys, and all that is no operation.

use std::borrow::Cow;

use elle_rs::history::pairs::{Malformed, Pairing};
use elle_rs::history::{Action, Event, Key, Kind, Op, Step};
use keyquake_record::{changes, size_of_event};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::calm::Calms;
use crate::expectations::Expectations;
use crate::last_tries::reopened;
use crate::majority::Majorities;
use crate::malformed_responses::MalformedResponses;
use crate::stats::Counter;
use crate::wellformed::Checks;

#[derive(Default)]
pub(crate) struct Survey {
    pub counter: Counter,
    pub calms: Calms,
    /// The calms without the times in which the machine had no time for the store.
    pub without_starved_times: Calms,
    /// The times in which a fault leaves a majority alone.
    pub majorities: Majorities,
    /// Rules that the record itself breaks.
    pub checks: Checks,
    /// Whether an operation was recorded as failed that may have taken effect.
    pub is_reopened: bool,
    pairing: Pairing,
    pub malformed: Option<Malformed>,
    /// All that is no operation, and the first operation.
    pub frame: Vec<Event>,
    pub keys: Keys,
    /// Operations by process that are about to change something, and the last one that did.
    changing: FxHashMap<u32, u64>,
    pub last_change: Option<u64>,
    pub malformed_responses: MalformedResponses,
    /// The index of the last invocation of each process.
    invocations: FxHashMap<u32, u64>,
}

/// The keys in the order in which they were first used, each with the bytes of its events.
#[derive(Default)]
pub(crate) struct Keys {
    places: FxHashMap<Key, usize>,
    bytes: Vec<(Key, u64)>,
}

impl Survey {
    pub fn new(expectations: &Expectations) -> Survey {
        Survey {
            calms: Calms::new(expectations, &[]),
            without_starved_times: Calms::new(expectations, &expectations.starved),
            majorities: Majorities::new(expectations),
            ..Survey::default()
        }
    }

    /// Takes the next event, as it was recorded.
    pub fn event(&mut self, recorded: &Event) {
        self.checks.event(recorded);
        let event = reopened(recorded);
        self.is_reopened |= matches!(event, Cow::Owned(_));
        let event = &*event;
        self.counter.event(event);
        self.calms.event(event);
        self.without_starved_times.event(event);
        self.majorities.event(event);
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
        self.keys.add(op, size_of_event(event));
        if op.kind == Kind::Invoke {
            self.invocations.insert(op.process, op.index);
        } else if let (Some(invocation), Some(error)) =
            (self.invocations.remove(&op.process), &op.error)
        {
            self.malformed_responses
                .add(error, invocation, op.node, op.time_ns);
        }
        match op.kind {
            Kind::Invoke if changes(&op.action) => {
                self.changing.insert(op.process, op.index);
            }
            Kind::Ok => self.last_change = self.changing.remove(&op.process).or(self.last_change),
            _ => {
                self.changing.remove(&op.process);
            }
        }
    }
}

impl Keys {
    /// A transaction counts for the first of its keys: those used at the same time are judged together.
    fn add(&mut self, op: &Op, size: u64) {
        let mut first = None;
        for key in keys(&op.action) {
            let place = *self.places.entry(key).or_insert_with(|| {
                self.bytes.push((key, 0));
                self.bytes.len() - 1
            });
            first.get_or_insert(place);
        }
        if let Some(first) = first {
            self.bytes[first].1 += size;
        }
    }

    /// Keys to be judged together, with about `held` bytes of events each.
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

/// The keys that an action asks about.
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

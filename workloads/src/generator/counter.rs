//! The `counter` workload: reads, and increments that return the new value.
//!
//! Most operations go to counters that last for the entire run. The others go to a series of short-lived counters,
//! which a store's client may initialize to any value, for example to test integer boundaries.

use std::ops::Range;

use elle_rs::history::Key;
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static COUNTER: Workload = Workload {
    name: "counter",
    protocol: Protocol::Resp,
    rate: 80.0,
    clients: 6,
    keys: 3,
    own_options: &[],
    missing_operation: |_, store| (!store.objects).then_some(("increment", "")),
    generator: |options, _, first_key, rng| {
        let lasting = first_key..first_key + u64::from(options.keys);
        Box::new(Counter {
            rng,
            short_lived: lasting.end,
            increments: 0,
            lasting,
        })
    },
    read: |_, key, _| ObjectAction::Count { key, count: None }.into(),
    model: Some(ObjectModel::Counter),
};

/// The number of increments after which a short-lived counter is replaced.
const INCREMENTS: u32 = 16;

struct Counter {
    rng: ChaCha8Rng,
    lasting: Range<Key>,
    /// The current short-lived counter.
    short_lived: Key,
    /// The number of increments of that counter so far.
    increments: u32,
}

impl Generator for Counter {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        if self.increments == INCREMENTS {
            if self.keys().end == self.lasting.start + KEYS_PER_WORKLOAD {
                return None;
            }
            self.short_lived += 1;
            self.increments = 0;
        }
        let key = match below(&mut self.rng, 4) {
            0 => self.short_lived,
            _ => self.lasting.start + below(&mut self.rng, self.lasting.end - self.lasting.start),
        };
        let count = None;
        let action = match below(&mut self.rng, 100) {
            0..60 => {
                self.increments += u32::from(key == self.short_lived);
                ObjectAction::Increment { key, count }
            }
            _ => ObjectAction::Count { key, count },
        };
        Some(action.into())
    }

    fn keys(&self) -> Range<Key> {
        self.lasting.start..self.short_lived + 1
    }
}

//! The `counter` workload: reads, and increments that return the new value.

use std::ops::Range;

use elle_rs::history::Key;
use rand_chacha::ChaCha8Rng;

use super::below;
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
        let keys = first_key..first_key + u64::from(options.keys);
        Box::new(Counter { rng, keys })
    },
    read: |_, key, _| ObjectAction::Count { key, count: None }.into(),
    model: Some("counter"),
};

struct Counter {
    rng: ChaCha8Rng,
    keys: Range<Key>,
}

impl Generator for Counter {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let key = self.keys.start + below(&mut self.rng, self.keys.end - self.keys.start);
        let count = None;
        let action = match below(&mut self.rng, 100) {
            0..60 => ObjectAction::Increment { key, count },
            _ => ObjectAction::Count { key, count },
        };
        Some(action.into())
    }

    fn keys(&self) -> Range<Key> {
        self.keys.clone()
    }
}

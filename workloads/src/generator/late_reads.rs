//! The `late-reads` workload: register writes, and eventually consistent reads that may return a stale value.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;

use super::below;
use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static LATE_READS: Workload = Workload {
    name: "late-reads",
    protocol: Protocol::Dynamo,
    rate: 60.0,
    clients: 6,
    keys: 4,
    own_options: &[],
    missing_operation: |_, store| (!store.late_reads).then_some(("eventually consistent read", "")),
    generator: |options, _, first_key, rng| {
        let keys = first_key..first_key + u64::from(options.keys);
        let next_value = 1;
        Box::new(LateReads {
            rng,
            keys,
            next_value,
        })
    },
    read: |_, key, _| ObjectAction::LateRead { key, value: None }.into(),
    model: Some(ObjectModel::LateReads),
};

struct LateReads {
    rng: ChaCha8Rng,
    keys: Range<Key>,
    next_value: Value,
}

impl Generator for LateReads {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let key = self.keys.start + below(&mut self.rng, self.keys.end - self.keys.start);
        let action = match below(&mut self.rng, 100) {
            0..30 => {
                let value = self.next_value;
                self.next_value += 1;
                ObjectAction::Write { key, value }
            }
            _ => ObjectAction::LateRead { key, value: None },
        };
        Some(action.into())
    }

    fn keys(&self) -> Range<Key> {
        self.keys.clone()
    }
}

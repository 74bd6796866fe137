//! The `append` workload: transactions that append to lists and read entire lists.

use std::ops::Range;

use elle_rs::history::{Action, Key, Step, Value};
use rand_chacha::ChaCha8Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::operation::Operation;
use crate::workload::{APPENDS_PER_KEY, Generator, KnownValues, Workload, WorkloadOptions};

pub static APPEND: Workload = Workload {
    name: "append",
    protocol: Protocol::Resp,
    rate: 150.0,
    clients: 8,
    keys: 6,
    own_options: &[APPENDS_PER_KEY],
    missing_operation: |_, store| (!store.lists).then_some(("list", "")),
    generator: |options, store, first_key, rng| {
        let mut append = Append::new(options, first_key, rng);
        append.mixes = store.mixed_transactions;
        if !store.transactions {
            append.steps_max = 1;
        }
        Box::new(append)
    },
    read: |_, key, _| {
        let steps = vec![Step::Read { key, list: None }];
        Action::Txn { steps }.into()
    },
    model: None,
};

/// The maximum number of steps in a transaction.
const STEPS_MAX: u64 = 4;

/// The generator of the `append` workload.
///
/// Only a few lists are active at a time. Each is replaced by a new list after a fixed number of appends, because
/// reads return entire lists and would otherwise grow throughout the run.
pub struct Append {
    rng: ChaCha8Rng,
    /// Whether a transaction may both append and read.
    pub(super) mixes: bool,
    /// The maximum number of steps in a transaction.
    steps_max: u64,
    active: Vec<List>,
    appends_per_key: u32,
    range: Range<Key>,
    next_key: Key,
    next_value: Value,
}

struct List {
    key: Key,
    appends: u32,
}

impl Append {
    pub(super) fn new(options: &WorkloadOptions, first_key: Key, rng: ChaCha8Rng) -> Self {
        Self::with_key_range(options, first_key..first_key + KEYS_PER_WORKLOAD, rng)
    }

    pub(super) fn with_key_range(
        options: &WorkloadOptions,
        range: Range<Key>,
        rng: ChaCha8Rng,
    ) -> Self {
        let next_key = range.start + u64::from(options.keys);
        Self {
            rng,
            mixes: true,
            steps_max: STEPS_MAX,
            active: (range.start..next_key)
                .map(|key| List { key, appends: 0 })
                .collect(),
            appends_per_key: options.appends_per_key,
            range,
            next_key,
            next_value: 1,
        }
    }

    /// Generates one step. If transactions cannot mix reads and appends, `reads` remembers whether the first step was a
    /// read.
    fn next_step(&mut self, reads: &mut Option<bool>) -> Option<Step> {
        let slot = below(&mut self.rng, self.active.len() as u64) as usize;
        let pick_read = below(&mut self.rng, 2) == 0;
        if self.mixes || reads.is_none() {
            *reads = Some(pick_read);
        }
        if *reads == Some(true) {
            let key = self.active[slot].key;
            return Some(Step::Read { key, list: None });
        }
        if self.active[slot].appends == self.appends_per_key {
            if self.next_key == self.range.end {
                return None;
            }
            self.active[slot] = List {
                key: self.next_key,
                appends: 0,
            };
            self.next_key += 1;
        }
        let list = &mut self.active[slot];
        list.appends += 1;
        let value = self.next_value;
        self.next_value += 1;
        Some(Step::Append {
            key: list.key,
            value,
        })
    }
}

impl Generator for Append {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let count = 1 + below(&mut self.rng, self.steps_max);
        let mut reads = None;
        let steps = (0..count)
            .map(|_| self.next_step(&mut reads))
            .collect::<Option<Vec<_>>>()?;
        Some(Action::Txn { steps }.into())
    }

    fn keys(&self) -> Range<Key> {
        self.range.start..self.next_key
    }
}

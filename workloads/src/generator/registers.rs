//! Workloads of transactions that read and write registers of several kinds.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::{ObjectAction, RegisterStep};
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload, WorkloadOptions};

/// The `transaction` workload, which atomically reads and updates several registers. Each register is read before it
/// is written, which reveals the order of its versions.
pub static TRANSACTION: Workload = Workload {
    name: "transaction",
    protocol: Protocol::Resp,
    rate: 80.0,
    clients: 8,
    keys: 6,
    own_options: &[],
    missing_operation: |_, store| (!store.objects).then_some(("multi-key", "")),
    generator: |options, _, first_key, rng| Box::new(Updates::new(options, first_key, rng)),
    read: |_, key, _| read(key..key + 1),
    model: Some(ObjectModel::Rmw),
};

/// The `long-fork` workload, which writes each register once and reads entire groups of registers.
pub static LONG_FORK: Workload = Workload {
    name: "long-fork",
    protocol: Protocol::Resp,
    rate: 80.0,
    clients: 8,
    keys: 6,
    own_options: &[],
    missing_operation: |_, store| (!store.multi_key).then_some(("multi-key", "")),
    generator: |options, _, first_key, rng| Box::new(Groups::new(options, first_key, rng)),
    read: |_, key, _| read(group_of(key)),
    model: Some(ObjectModel::LongFork),
};

/// The number of registers in a group.
const GROUP: u64 = 3;

fn read(keys: Range<Key>) -> Operation {
    let steps = keys
        .map(|key| RegisterStep::Read { key, value: None })
        .collect();
    ObjectAction::Txn { steps }.into()
}

struct Updates {
    rng: ChaCha8Rng,
    keys: Range<Key>,
    next_value: Value,
}

impl Updates {
    fn new(options: &WorkloadOptions, first_key: Key, rng: ChaCha8Rng) -> Self {
        Updates {
            rng,
            keys: first_key..first_key + u64::from(options.keys),
            next_value: 1,
        }
    }
}

impl Generator for Updates {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let count = self.keys.end - self.keys.start;
        let first = below(&mut self.rng, count);
        let touched = 1 + below(&mut self.rng, count.min(3));
        let mut steps = Vec::new();
        for offset in first..first + touched {
            let key = self.keys.start + offset % count;
            steps.push(RegisterStep::Read { key, value: None });
            if below(&mut self.rng, 2) == 0 {
                let value = self.next_value;
                self.next_value += 1;
                steps.push(RegisterStep::Write { key, value });
            }
        }
        Some(ObjectAction::Txn { steps }.into())
    }

    fn keys(&self) -> Range<Key> {
        self.keys.clone()
    }
}

/// Returns the group that contains a register. Groups are aligned to the start of the workload's key range.
fn group_of(key: Key) -> Range<Key> {
    let within = key % KEYS_PER_WORKLOAD % GROUP;
    key - within..key - within + GROUP
}

struct Groups {
    rng: ChaCha8Rng,
    /// The first register of each active group, and how many of its registers have been written.
    active: Vec<(Key, u64)>,
    range: Range<Key>,
    next_key: Key,
}

impl Groups {
    fn new(options: &WorkloadOptions, first_key: Key, rng: ChaCha8Rng) -> Self {
        let groups = u64::from(options.keys).div_ceil(GROUP);
        let next_key = first_key + groups * GROUP;
        Groups {
            rng,
            active: (0..groups)
                .map(|group| (first_key + group * GROUP, 0))
                .collect(),
            range: first_key..first_key + KEYS_PER_WORKLOAD - GROUP,
            next_key,
        }
    }
}

impl Generator for Groups {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let slot = below(&mut self.rng, self.active.len() as u64) as usize;
        let writes = below(&mut self.rng, 100) < 25;
        let (first, written) = self.active[slot];
        if !writes {
            return Some(read(first..first + GROUP));
        }
        if written == GROUP {
            if self.next_key >= self.range.end {
                return None;
            }
            self.active[slot] = (self.next_key, 0);
            self.next_key += GROUP;
        }
        let (first, written) = &mut self.active[slot];
        let key = *first + *written;
        *written += 1;
        let steps = vec![RegisterStep::Write { key, value: 1 }];
        Some(ObjectAction::Txn { steps }.into())
    }

    fn keys(&self) -> Range<Key> {
        self.range.start..self.next_key
    }
}

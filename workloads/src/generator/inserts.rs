//! The `inserts` workload: each new key is inserted once in a transaction that compares many other keys. The inserted
//! keys are read back in groups through all nodes.
//!
//! The workload detects writes that a single node loses. Each key is written only once, so no later write can hide the
//! loss. Such a loss can occur if a node crashes after persisting its applied index but before persisting the data.
//! Comparing many keys slows the transaction down, which widens that window.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::{Collection, CollectionKind, ObjectAction};
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static INSERTS: Workload = Workload {
    name: "inserts",
    protocol: Protocol::Resp,
    rate: 400.0,
    clients: 30,
    keys: 4,
    own_options: &[],
    missing_operation: |_, store| (!store.inserts).then_some(("wide transaction", "")),
    generator: |options, _, first_key, rng| {
        let next_key = first_key + u64::from(options.keys);
        Box::new(Inserts {
            rng,
            active: (first_key..next_key).map(|key| (key, 0)).collect(),
            range: first_key..first_key + KEYS_PER_WORKLOAD,
            next_key,
        })
    },
    read: |_, key, turn| read(key, turn).into(),
    model: Some(ObjectModel::Set),
};

/// The number of keys that are inserted into a group before a new group is started. Groups are kept small because each
/// read returns an entire group.
const ELEMENTS: u64 = 100;

fn group(key: Key) -> Collection {
    let kind = CollectionKind::Strings;
    Collection { kind, key }
}

fn read(key: Key, turn: u64) -> ObjectAction {
    ObjectAction::Elements {
        of: group(key),
        way: turn,
        elements: None,
    }
}

struct Inserts {
    rng: ChaCha8Rng,
    /// The groups that are being filled, each with the number of keys inserted so far.
    active: Vec<(Key, Value)>,
    range: Range<Key>,
    next_key: Key,
}

impl Generator for Inserts {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let slot = below(&mut self.rng, self.active.len() as u64) as usize;
        let percent = below(&mut self.rng, 100);
        let turn = self.rng.next_u64();
        let keys = self.keys();
        let any = keys.start + below(&mut self.rng, keys.end - keys.start);
        if percent >= 80 {
            return Some(read(any, turn).into());
        }
        if self.active[slot].1 == ELEMENTS {
            if self.next_key == self.range.end {
                return None;
            }
            self.active[slot] = (self.next_key, 0);
            self.next_key += 1;
        }
        let (key, elements) = &mut self.active[slot];
        *elements += 1;
        let insert = ObjectAction::Insert {
            to: group(*key),
            element: *elements,
        };
        Some(insert.into())
    }

    fn keys(&self) -> Range<Key> {
        self.range.start..self.next_key
    }
}

//! The `deletion` workload: keys of every type are deleted and recreated.
//!
//! No element is written twice, so reading an element after its key was deleted proves a violation.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::{Collection, CollectionKind, ObjectAction, PutIf};
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static DELETION: Workload = Workload {
    name: "deletion",
    protocol: Protocol::Resp,
    rate: 100.0,
    clients: 8,
    keys: 5,
    own_options: &[],
    missing_operation: |_, store| (!store.objects).then_some(("collection", "")),
    generator: |options, store, first_key, rng| {
        let end = first_key + KEYS_PER_WORKLOAD;
        let first_key = if store.streams {
            first_key + WITH_STREAMS
        } else {
            first_key
        };
        let next_key = first_key + u64::from(options.keys);
        Box::new(Deletions {
            rng,
            active: (first_key..next_key).map(|key| (key, 0)).collect(),
            range: first_key..end,
            next_key,
        })
    },
    read: |_, key, turn| read(collection(key), turn).into(),
    model: Some(ObjectModel::Deletion),
};

/// The number of elements that are written to a key before the workload moves on to a new key.
const ELEMENTS: u64 = 64;

/// Keys at or above this offset in the workload's key range may be streams. Stores without streams use only the keys
/// below the offset.
const WITH_STREAMS: Key = KEYS_PER_WORKLOAD / 2;

const KINDS: [CollectionKind; 6] = [
    CollectionKind::String,
    CollectionKind::Hash,
    CollectionKind::List,
    CollectionKind::SortedSet,
    CollectionKind::Set,
    CollectionKind::Stream,
];

fn collection(key: Key) -> Collection {
    let kinds = if key % KEYS_PER_WORKLOAD < WITH_STREAMS {
        &KINDS[..KINDS.len() - 1]
    } else {
        &KINDS[..]
    };
    let kind = kinds[(key % kinds.len() as u64) as usize];
    Collection { kind, key }
}

fn read(of: Collection, turn: u64) -> ObjectAction {
    let way = match of.kind {
        // Avoid XREAD, which may block on a deleted stream.
        CollectionKind::Stream => turn / 4 * 2,
        _ => turn / 4,
    };
    let has_elements = ![CollectionKind::String, CollectionKind::Stream].contains(&of.kind);
    match turn % 4 {
        0 => ObjectAction::Size { of, size: None },
        1 if has_elements => ObjectAction::Contains {
            of,
            element: 1 + way % ELEMENTS,
            way: way / ELEMENTS,
            present: None,
        },
        _ => ObjectAction::Elements {
            of,
            way,
            elements: None,
        },
    }
}

struct Deletions {
    rng: ChaCha8Rng,
    /// The active keys, each with its number of elements so far.
    active: Vec<(Key, Value)>,
    range: Range<Key>,
    next_key: Key,
}

impl Deletions {
    /// Returns a new element for the active key at index `slot`, first replacing the key if it is full.
    fn next_element(&mut self, slot: usize) -> Option<(Collection, Value)> {
        if self.active[slot].1 == ELEMENTS {
            if self.next_key == self.range.end {
                return None;
            }
            self.active[slot] = (self.next_key, 0);
            self.next_key += 1;
        }
        let (key, elements) = &mut self.active[slot];
        *elements += 1;
        Some((collection(*key), *elements))
    }
}

impl Generator for Deletions {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        let slot = below(&mut self.rng, self.active.len() as u64) as usize;
        let percent = below(&mut self.rng, 100);
        let turn = self.rng.next_u64();
        let of = collection(self.active[slot].0);
        let action = match percent {
            0..15 => ObjectAction::Delete {
                of,
                way: turn,
                existed: None,
            },
            15..50 => {
                let (of, element) = self.next_element(slot)?;
                let put = |condition| ObjectAction::Put {
                    to: of,
                    element,
                    condition,
                    done: None,
                };
                match (of.kind, percent) {
                    // Some stores cannot add to a set or stream within a transaction.
                    (
                        CollectionKind::String
                        | CollectionKind::Hash
                        | CollectionKind::List
                        | CollectionKind::SortedSet,
                        15..22,
                    ) => ObjectAction::Renew { of, element },
                    (CollectionKind::String, 22..32) => put(PutIf::Absent),
                    (CollectionKind::String, 32..40) => put(PutIf::Present),
                    (CollectionKind::String, _) => put(PutIf::Always),
                    _ => ObjectAction::Add {
                        to: of,
                        element,
                        lifetime_ms: None,
                        added: None,
                    },
                }
            }
            _ => read(of, turn),
        };
        Some(action.into())
    }

    fn keys(&self) -> Range<Key> {
        self.range.start..self.next_key
    }
}

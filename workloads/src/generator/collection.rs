//! Workloads on collections.
//!
//! Some collections only grow and are read in full. The others are queried one element at a time. The checker can
//! verify both kinds without an expensive search for a linearization.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::{Collection, CollectionKind, ObjectAction};
use crate::operation::Operation;
use crate::varied;
use crate::workload::{Generator, KnownValues, LARGE_VALUES, Workload, WorkloadOptions};

/// The `collection` workload, which operates on sets, hashes, sorted sets and lists.
pub static COLLECTION: Workload = Workload {
    name: "collection",
    protocol: Protocol::Resp,
    rate: 100.0,
    clients: 8,
    keys: 8,
    own_options: &[LARGE_VALUES],
    missing_operation: |_, store| (!store.objects).then_some(("collection", "")),
    generator: |options, _, first_key, rng| {
        Box::new(Elements::new(options, collection, first_key, rng))
    },
    read: |options, key, turn| read(collection(key), turn, varied::offset(options)).into(),
    model: Some(ObjectModel::Set),
};

/// The `stream` workload, which adds and reads stream entries.
pub static STREAM: Workload = Workload {
    name: "stream",
    protocol: Protocol::Resp,
    rate: 60.0,
    clients: 6,
    keys: 3,
    own_options: &[LARGE_VALUES],
    missing_operation: |_, store| (!store.streams).then_some(("stream", "")),
    generator: |options, _, first_key, rng| {
        Box::new(Elements::new(options, stream, first_key, rng))
    },
    read: |options, key, turn| read(stream(key), turn, varied::offset(options)).into(),
    model: Some(ObjectModel::Set),
};

/// The `expiry` workload, which writes strings with a TTL, changes their TTLs, and deletes some before they expire.
pub static EXPIRY: Workload = Workload {
    name: "expiry",
    protocol: Protocol::Resp,
    rate: 80.0,
    clients: 6,
    keys: 4,
    own_options: &[LARGE_VALUES],
    missing_operation: |_, store| (!store.objects).then_some(("expiring", "")),
    generator: |options, _, first_key, rng| {
        Box::new(Elements::new(options, strings, first_key, rng))
    },
    read: |options, key, turn| read(strings(key), turn, varied::offset(options)).into(),
    model: Some(ObjectModel::Set),
};

/// The `listing` workload, which creates, deletes and lists S3 objects or DynamoDB items.
pub static LISTING: Workload = Workload {
    name: "listing",
    protocol: Protocol::S3,
    rate: 60.0,
    clients: 6,
    keys: 8,
    own_options: &[],
    missing_operation: |_, store| (!store.listings).then_some(("listing", "")),
    generator: |options, _, first_key, rng| {
        Box::new(Elements {
            is_listing: true,
            ..Elements::new(options, listing, first_key, rng)
        })
    },
    read: |options, key, turn| read(listing(key), turn, varied::offset(options)).into(),
    model: Some(ObjectModel::Set),
};

/// The number of elements after which a collection is replaced by a new one.
const ELEMENTS: u64 = 32;
/// The range of string TTLs in milliseconds. It is short enough for a run of a few seconds to observe expiry.
const LIFETIMES_MS: Range<u64> = 1_000..3_000;
/// The range of TTLs, in milliseconds, that replace a string's TTL. The new TTL may be shorter or longer than the
/// original one.
const CHANGED_LIFETIMES_MS: Range<u64> = 700..4_000;

/// Returns the collection for a key. Consecutive keys cycle through the four collection kinds. In every other group of
/// four keys, the collections are grow-only.
fn collection(key: Key) -> Collection {
    let kinds = [
        CollectionKind::Set,
        CollectionKind::Hash,
        CollectionKind::SortedSet,
        CollectionKind::List,
    ];
    let kind = kinds[(key % 4) as usize];
    Collection { kind, key }
}

fn stream(key: Key) -> Collection {
    let kind = CollectionKind::Stream;
    Collection { kind, key }
}

fn listing(key: Key) -> Collection {
    let kind = CollectionKind::Set;
    Collection { kind, key }
}

fn strings(key: Key) -> Collection {
    let kind = CollectionKind::Strings;
    Collection { kind, key }
}

fn only_grows(of: Collection) -> bool {
    match of.kind {
        CollectionKind::Stream => true,
        CollectionKind::Strings => false,
        _ => (of.key / 4).is_multiple_of(2),
    }
}

/// Returns a read of a collection. A grow-only collection is listed or counted, depending on `turn`. For any other
/// collection, the read tests whether the element selected by `turn` is present.
fn read(of: Collection, turn: u64, offset: Value) -> ObjectAction {
    match only_grows(of) {
        true if turn.is_multiple_of(3) => ObjectAction::Size { of, size: None },
        true => ObjectAction::Elements {
            of,
            way: turn,
            elements: None,
        },
        false => ObjectAction::Contains {
            of,
            element: offset + turn.wrapping_sub(1) % ELEMENTS + 1,
            way: turn / ELEMENTS,
            present: None,
        },
    }
}

/// Returns an action that changes an element's TTL. Depending on `turn`, it renews the current TTL, sets a different
/// one or removes it.
fn change_lifetime((of, element, current_ms): (Collection, Value, u64), turn: u64) -> ObjectAction {
    let Range { start, end } = CHANGED_LIFETIMES_MS;
    let (lifetime_ms, renews) = match turn % 8 {
        0..4 => (Some(current_ms), true),
        4..7 => (Some(start + turn / 8 % (end - start)), false),
        _ => (None, false),
    };
    ObjectAction::Expire {
        of,
        element,
        lifetime_ms,
        renews,
        present: None,
    }
}

struct Elements {
    rng: ChaCha8Rng,
    collection: fn(Key) -> Collection,
    active: Vec<Active>,
    range: Range<Key>,
    next_key: Key,
    /// Whether this is the `listing` workload. That workload adds some elements twice, and the store must reject the
    /// second addition while the element exists. A client removes only elements that it added itself, because S3 does
    /// not report whether a deleted object existed.
    is_listing: bool,
    /// The number that is added to each element's sequence number.
    offset: Value,
}

struct Active {
    key: Key,
    /// The highest element so far. Elements are numbered from 1.
    elements: Value,
}

impl Elements {
    fn new(
        options: &WorkloadOptions,
        collection: fn(Key) -> Collection,
        first_key: Key,
        rng: ChaCha8Rng,
    ) -> Self {
        let next_key = first_key + u64::from(options.keys);
        let active = (first_key..next_key).map(|key| Active { key, elements: 0 });
        Elements {
            rng,
            collection,
            active: active.collect(),
            range: first_key..first_key + KEYS_PER_WORKLOAD,
            next_key,
            is_listing: false,
            offset: varied::offset(options),
        }
    }

    /// Adds the next element to the active collection at index `slot`, first replacing the collection if it is full.
    fn add(&mut self, slot: usize) -> Option<ObjectAction> {
        if self.active[slot].elements == ELEMENTS {
            if self.next_key == self.range.end {
                return None;
            }
            self.active[slot] = Active {
                key: self.next_key,
                elements: 0,
            };
            self.next_key += 1;
        }
        let active = &mut self.active[slot];
        active.elements += 1;
        let (to, element) = ((self.collection)(active.key), self.offset + active.elements);
        let lifetime =
            LIFETIMES_MS.start + below(&mut self.rng, LIFETIMES_MS.end - LIFETIMES_MS.start);
        let expires = to.kind == CollectionKind::Strings && element % 4 != 0;
        Some(ObjectAction::Add {
            to,
            element,
            lifetime_ms: expires.then_some(lifetime),
            added: None,
        })
    }
}

impl Generator for Elements {
    fn next(&mut self, seen: &KnownValues) -> Option<Operation> {
        let slot = below(&mut self.rng, self.active.len() as u64) as usize;
        let percent = below(&mut self.rng, 100);
        let turn = self.rng.next_u64();
        let active = &self.active[slot];
        let of = (self.collection)(active.key);
        let removable = if self.is_listing {
            seen.last_added(of.key)
        } else {
            turn.checked_rem(active.elements)
                .map(|slot| self.offset + 1 + slot)
        };
        let action = match percent {
            0..40 => self.add(slot)?,
            40..50
                if !only_grows(of)
                    && let Some(element) = removable =>
            {
                ObjectAction::Remove {
                    from: of,
                    element,
                    removed: None,
                }
            }
            50..60 if self.is_listing && !only_grows(of) && active.elements > 0 => {
                ObjectAction::Add {
                    to: of,
                    element: self.offset + 1 + turn % active.elements,
                    lifetime_ms: None,
                    added: None,
                }
            }
            // Most membership tests ask for an element that has already been added, and so may be present.
            50..90 if !only_grows(of) && active.elements > 0 => {
                let way = turn / ELEMENTS * ELEMENTS;
                read(of, way + 1 + turn % active.elements, self.offset)
            }
            90..100 if let Some(expiring) = seen.expiring() => change_lifetime(expiring, turn),
            _ => read(of, turn, self.offset),
        };
        Some(action.into())
    }

    fn keys(&self) -> Range<Key> {
        self.range.start..self.next_key
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Capabilities;
    use crate::generator::generator;

    #[test]
    fn client_renews_replaces_and_removes_lifetimes() {
        let mut operations = generator(&WorkloadOptions::of(&EXPIRY), Capabilities::NONE, 1, 0);
        let mut seen = KnownValues::default();
        let mut kinds = std::collections::BTreeSet::new();
        for _ in 0..2_000 {
            let Some(Operation::Object(mut action)) = operations.next(&seen) else {
                panic!("expected an operation on an object");
            };
            if let ObjectAction::Expire {
                lifetime_ms,
                renews,
                present,
                ..
            } = &mut action
            {
                kinds.insert((lifetime_ms.is_some(), *renews));
                *present = Some(true);
            }
            seen.note_object(&action);
        }
        assert_eq!(
            Vec::from_iter(kinds),
            [(false, false), (true, false), (true, true)]
        );
    }
}

//! The in-memory set of nonces that the audits of one cluster found.

use std::collections::BTreeMap;

use keyquake_record::{Location, Place};
use rustc_hash::FxHashMap;

use super::block::KEPT_MAX;
use super::pair::{KeyFingerprint, Pair, TAG_BYTES};
use crate::envelope::Nonce;

/// The GCM tag of a message that was encrypted with a (key, nonce) pair, and where it was first found.
#[derive(Clone, Copy)]
pub(super) struct SeenTag {
    pub(super) tag: [u8; TAG_BYTES],
    /// The index of the location in the set's sources.
    pub(super) source: u32,
    offset: Option<u64>,
    index: Option<u64>,
}

/// Where an envelope was found: the node, the kind of location and the file's path. Sources are interned, because many
/// envelopes usually share the same one.
pub(super) type Source = (String, Place, String);

/// A (key, nonce) pair that encrypted two different messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetReuse {
    pub pair: Pair,
    /// The location of the first message.
    pub first: Location,
    /// The location of another message.
    pub again: Location,
}

/// Every (key, nonce) pair that the audits of one cluster found.
///
/// Pass the same set to each audit ([`audit_with_nonces`](crate::audit_with_nonces)), so that it retains pairs that a
/// compaction removed between two audits. At most 8 distinct tags are kept per pair.
#[derive(Default)]
pub struct NonceSet {
    keys: Vec<(KeyFingerprint, u32)>,
    key_numbers: FxHashMap<KeyFingerprint, u32>,
    sources: Vec<Source>,
    source_numbers: FxHashMap<Source, u32>,
    first: FxHashMap<(u32, Nonce), SeenTag>,
    /// The second and later GCM tags of each reused (key, nonce) pair. Empty if the store is correct.
    more: BTreeMap<(u32, Nonce), Vec<SeenTag>>,
}

impl NonceSet {
    /// Returns the number of distinct (key, nonce) pairs.
    pub fn len(&self) -> u64 {
        self.first.len() as u64
    }

    pub fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Returns the keys that were used for encryption.
    pub fn keys(&self) -> impl Iterator<Item = KeyFingerprint> {
        self.keys.iter().map(|(print, _)| *print)
    }

    /// Records that a message encrypted with `pair` has the GCM tag `tag`. Reports a nonce reuse if the pair was seen
    /// before, but never with this tag.
    ///
    /// `location` is not called for another copy of the pair's first message. Most envelopes occur in many copies, and
    /// building a location is expensive.
    pub fn see(
        &mut self,
        pair: Pair,
        tag: [u8; TAG_BYTES],
        location: impl FnOnce() -> Location,
    ) -> Option<SetReuse> {
        let id = (self.key_number(pair.key, pair.key_id), pair.nonce());
        let first = self.first.get(&id).copied();
        if first.is_some_and(|first| first.tag == tag) {
            return None;
        }
        let location = location();
        let seen = SeenTag {
            tag,
            source: self.source_number(&location),
            offset: location.offset,
            index: location.log_index,
        };
        let Some(first) = first else {
            self.first.insert(id, seen);
            return None;
        };
        let more = self.more.entry(id).or_default();
        if more.iter().any(|known| known.tag == tag) || more.len() + 1 >= KEPT_MAX {
            return None;
        }
        more.push(seen);
        Some(self.reuse(id, first, seen))
    }

    /// Returns every known reuse.
    pub fn reuses(&self) -> Vec<SetReuse> {
        let mut all = Vec::new();
        for (id, more) in &self.more {
            let first = self.first.get(id).into_iter();
            all.extend(first.flat_map(|first| {
                let each = more.iter();
                each.map(|again| self.reuse(*id, *first, *again))
            }));
        }
        all
    }

    /// Returns whether a pair is known to have encrypted two different messages.
    pub(super) fn knows_reuse(&self, pair: &Pair) -> bool {
        let number = self.key_numbers.get(&pair.key);
        number.is_some_and(|key| self.more.contains_key(&(*key, pair.nonce())))
    }

    /// Returns the keys and their IDs, indexed by the key numbers in [`NonceSet::seen`].
    pub(super) fn numbered_keys(&self) -> &[(KeyFingerprint, u32)] {
        &self.keys
    }

    /// Returns the locations in which envelopes were found, indexed by the `source` field of [`SeenTag`].
    pub(super) fn sources(&self) -> &[Source] {
        &self.sources
    }

    /// Returns every GCM tag, grouped by (key, nonce) pair. The tags of a pair are in order of discovery.
    pub(super) fn seen(&self) -> impl Iterator<Item = (u32, Nonce, SeenTag)> {
        self.first.iter().flat_map(|(id, first)| {
            let more = self.more.get(id).into_iter().flatten();
            let all = std::iter::once(first).chain(more);
            all.map(|seen| (id.0, id.1, *seen))
        })
    }

    fn key_number(&mut self, print: KeyFingerprint, id: u32) -> u32 {
        *self.key_numbers.entry(print).or_insert_with(|| {
            self.keys.push((print, id));
            self.keys.len() as u32 - 1
        })
    }

    fn source_number(&mut self, location: &Location) -> u32 {
        // Most envelopes are in the same file as the previous one.
        let place = location.place.unwrap_or(Place::Other);
        let [node, file] =
            [&location.node, &location.file].map(|one| one.as_deref().unwrap_or_default());
        let is = |source: &Source| source.1 == place && source.0 == node && source.2 == file;
        if self.sources.last().is_some_and(is) {
            return self.sources.len() as u32 - 1;
        }
        let source = (node.to_owned(), place, file.to_owned());
        let next = self.sources.len() as u32;
        let number = *self.source_numbers.entry(source.clone()).or_insert(next);
        if number == next {
            self.sources.push(source);
        }
        number
    }

    fn reuse(&self, (key, nonce): (u32, Nonce), first: SeenTag, again: SeenTag) -> SetReuse {
        let (print, key_id) = self.keys[key as usize];
        SetReuse {
            pair: Pair {
                key: print,
                key_id,
                nonce: nonce.0,
            },
            first: self.location(first).key_id(key_id),
            again: self.location(again).key_id(key_id),
        }
    }

    fn location(&self, seen: SeenTag) -> Location {
        let (node, place, path) = &self.sources[seen.source as usize];
        Location {
            offset: seen.offset,
            log_index: seen.index,
            ..Location::new(node, *place, path.as_ref())
        }
    }
}

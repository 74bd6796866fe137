//! Facts that several invariants need from all disk snapshots: which nodes encrypted data, the writer registry's
//! rows, and the encryption entries in the logs.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_record::Location;

use crate::disk::Registered;
use crate::disk::key_entry::{self, KeyEntry};
use crate::inspect::{Content, DiskSnapshot};

#[derive(Default)]
pub(super) struct Facts {
    /// Maps (node ID, key ID, epoch) to the location of the first envelope that was found with these values.
    pub(super) sealed: BTreeMap<(u16, u32, u16), Location>,
    /// Maps each key ID and node ID to the lowest and highest epoch in the registry's rows.
    pub(super) registered: BTreeMap<(u32, u16), Registered>,
    /// Maps each index and term to its encryption entry and the nodes whose logs contain it.
    pub(super) key_entries: BTreeMap<(u64, u64), (KeyEntry, BTreeSet<String>)>,
    /// Maps each term of the default Raft group to its leader's node ID, taken from the nonces of the term's entries.
    pub(super) leaders: BTreeMap<u64, u16>,
}

impl Facts {
    pub(super) fn see(&mut self, disk: &DiskSnapshot<'_>) {
        for (item, key_id, nonce) in disk.envelopes() {
            self.sealed
                .entry((nonce.node_id(), key_id, nonce.epoch()))
                .or_insert_with(|| disk.location(item));
        }
        for (item, entry) in disk.entries().filter(|(_, entry)| !entry.overwritten) {
            if let Content::Opened(opened) = &item.content
                && entry.term != 0
                && disk.node.is_default_group()
            {
                self.leaders
                    .entry(entry.term)
                    .or_insert(opened.nonce.node_id());
            }
            if let Some(parsed) = item.payload().and_then(key_entry::parse) {
                let seen = self.key_entries.entry((entry.index, entry.term));
                let (_, nodes) = seen.or_insert_with(|| (parsed, BTreeSet::new()));
                nodes.insert(disk.node.name.to_owned());
            }
        }
        for row in &disk.found.registry {
            let known = self
                .registered
                .entry((row.key_id, row.node_id))
                .or_insert(*row);
            known.last_seen = known.last_seen.max(row.last_seen);
            known.first_seen = known.first_seen.min(row.first_seen);
        }
    }
}

//! Decrypts the deleted and overwritten rows and log entries that remain in a journal.
//!
//! Their envelopes must decrypt, their nonces must be unique, and rows must use the key that was active. They are not
//! part of the state, so nothing else is checked.

use std::hash::{Hash, Hasher};

use keyquake_record::Place;
use rustc_hash::FxHasher;

use super::diagnose::{LogBinding, RowBinding};
use super::entries::is_envelope;
use super::rows::{ENVELOPED, STATE, TOMBSTONE, is_bookkeeping_key};
use super::{Item, Node, Reader, Source};
use crate::disk::{Data, DiskContents, STAMP_BYTES, parse_entry};
use crate::envelope::VALUE_HEADER_BYTES;

impl Reader<'_> {
    /// Decrypts all deleted rows. The same row appears in many of a run's disk copies, so it is decrypted in only one
    /// of them.
    pub(super) fn deleted<'l>(
        &mut self,
        node: &Node<'_>,
        found: &'l DiskContents,
        items: &mut Vec<Item<'l>>,
    ) {
        for deleted in &found.deleted_rows {
            for (key, value) in &deleted.rows {
                if !node.is_final() && !self.deleted_opened.insert(print(node.name, key, value)) {
                    continue;
                }
                let of_log = deleted.of_log;
                let mut item = Item::new(Place::Deleted, &deleted.path, Source::Deleted { of_log });
                if of_log {
                    self.deleted_entry(node, &mut item, key, value)
                } else {
                    self.deleted_row(node, &mut item, key, value)
                }
                items.extend(Some(item).filter(|item| item.index.is_some()));
            }
        }
    }

    fn deleted_row(&mut self, node: &Node<'_>, item: &mut Item<'_>, key: &[u8], value: &[u8]) {
        let Some((header, body)) = value.split_at_checked(VALUE_HEADER_BYTES) else {
            return;
        };
        let is_sealed = header[0] & STATE == ENVELOPED && header[0] & TOMBSTONE == 0;
        if is_bookkeeping_key(key) || !is_sealed {
            return;
        }
        if let Some(stamp) = key.last_chunk::<STAMP_BYTES>() {
            item.index = Some(!u64::from_be_bytes(*stamp));
            let among = &[];
            self.envelope(node, item, body, &RowBinding { key, header, among });
        }
    }

    fn deleted_entry(&mut self, node: &Node<'_>, item: &mut Item<'_>, key: &[u8], value: &[u8]) {
        if let Some(Ok(entry)) = parse_entry(key, value)
            && let Data::Payload(payload) = &entry.data
            && is_envelope(node, payload)
        {
            item.index = Some(entry.index);
            self.envelope(node, item, payload, &LogBinding);
        }
    }
}

fn print(node: &str, key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = FxHasher::default();
    (node, key, value).hash(&mut hasher);
    hasher.finish()
}

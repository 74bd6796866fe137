//! Classifies and decrypts Raft log entries.

use keyquake_formats::Purpose;
use keyquake_record::Place;

use super::diagnose::LogBinding;
use super::unknown_formats::UnknownFormat;
use super::{Content, Item, Node, Reader, Source};
use crate::disk::key_entry::{self, KeyEntry};
use crate::disk::{Data, Entry, Log, TIMESTAMP_GROUP, unknown_opcode};
use crate::envelope::{Envelope, TAG_BYTES, V1};

impl Reader<'_> {
    pub(super) fn entry<'l>(
        &mut self,
        node: &Node<'_>,
        log: &'l Log,
        entry: &'l Entry,
    ) -> Item<'l> {
        let mut item = Item::new(Place::Log, &log.path, Source::Entry(entry));
        (item.offset, item.index) = (entry.offset, Some(entry.index));
        match &entry.data {
            Data::Bare => self.tally.counts(node, Place::Log).bare += 1,
            Data::UnknownHeader(data) => {
                self.see_undecrypted(node, &mut item, data);
                self.see_unknown(&mut item, UnknownFormat::EntryHeader(data[0]));
            }
            Data::Payload(payload) if is_envelope(node, payload) => {
                self.envelope(node, &mut item, payload, &LogBinding);
            }
            Data::Payload(payload) => self.proposal(node, &mut item, entry.index, payload),
        }
        if let Some(opcode) = item.payload().and_then(unknown_opcode) {
            self.tally
                .unknown_formats
                .add(UnknownFormat::Opcode(opcode));
        }
        item
    }

    /// Reads a payload that does not look like an envelope.
    fn proposal(&mut self, node: &Node<'_>, item: &mut Item<'_>, index: u64, payload: &[u8]) {
        let is_late = node.group != TIMESTAMP_GROUP && self.known.is_above_raft_cutover(index);
        // A payload with a client value, or without space for a tag, is not an envelope of any version.
        let is_plaintext = self.see_undecrypted(node, item, payload) || payload.len() <= TAG_BYTES;
        if let Some(byte) = unknown_opcode(payload).filter(|_| is_late && !is_plaintext) {
            return self.see_unknown(item, UnknownFormat::Payload(byte));
        }
        item.content = Content::Clear { is_late };
        // Count only the allowed plaintext entries here. A plaintext entry after the cutover is legal if it was never
        // committed, which can be decided only after all logs are read.
        self.tally.counts(node, Place::Log).allowed_plaintext += u64::from(!is_late);
    }
}

/// Returns whether a payload is an envelope rather than a plaintext proposal.
///
/// `0x01` is also the opcode of a batch, but a batch never continues with `0x00`. A corrupt or newer version can equal
/// any opcode, so such an envelope is recognized by the ID of a Raft key.
pub(super) fn is_envelope(node: &Node<'_>, payload: &[u8]) -> bool {
    // A bootstrap entry has a key ID at the same offset, and an invalid one may name a Raft key there.
    if matches!(key_entry::parse(payload), Some(KeyEntry::Bootstrap { .. })) {
        return false;
    }
    payload.starts_with(&V1)
        || Envelope::of(payload)
            .is_some_and(|envelope| node.ring.key_of(&envelope, Purpose::Raft).is_some())
}

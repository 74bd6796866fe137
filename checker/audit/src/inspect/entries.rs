//! Classifies and decrypts Raft log entries.

use keyquake_formats::Purpose;
use keyquake_judge::Place;

use super::diagnose::LogBinding;
use super::{Content, Item, Node, Reader, Source};
use crate::disk::{Data, Entry, Log};
use crate::envelope::Envelope;

/// The first two bytes of an envelope. `0x01` is also the opcode of a batch, but a batch never continues with `0x00`.
pub(super) const FORM: [u8; 2] = [0x01, 0x00];
/// The opcodes of plaintext proposals, which are allowed only until Raft log encryption is enabled.
const OPCODES: [u8; 6] = [0x00, 0x01, 0x02, 0x03, 0x04, 0x05];
/// Early releases wrote proposals without an opcode. Their first byte is at least this value.
const LEGACY_MIN: u8 = 0x08;

impl Reader<'_> {
    pub(super) fn entry<'l>(
        &mut self,
        node: &Node<'_>,
        log: &'l Log,
        entry: &'l Entry,
    ) -> Item<'l> {
        let mut item = Item::new(Place::Log, &log.path, Source::Entry(entry));
        (item.offset, item.index) = (entry.offset, Some(entry.index));
        let Data::Payload(payload) = &entry.data else {
            self.tally.counts(node, Place::Log).bare += 1;
            return item;
        };
        let is_late = self.known.is_above_raft_cutover(entry.index);
        if is_envelope(node, payload, is_late) {
            self.envelope(node, &mut item, payload, &LogBinding);
        } else {
            self.see_clear(&mut item, payload, false);
            item.content = Content::Clear { is_late };
            // Count only the allowed plaintext entries here. A plaintext entry after the cutover is legal if it was
            // never committed, which can be decided only after all logs are read.
            self.tally.counts(node, Place::Log).clear_by_right += u64::from(!is_late);
        }
        item
    }
}

/// Returns whether a payload is an envelope rather than a plaintext proposal.
///
/// An envelope with a corrupt header may look like a proposal, so a payload also counts as an envelope if it decrypts
/// with the header restored.
fn is_envelope(node: &Node<'_>, payload: &[u8], above: bool) -> bool {
    let opens = || {
        Envelope::of(payload).is_some_and(|envelope| {
            let envelope = envelope.in_known_form();
            let aad = envelope.raft_aad();
            node.ring.open(&envelope, Purpose::Raft, &aad).is_ok()
        })
    };
    let is_known = |opcode: &u8| OPCODES.contains(opcode) || !above && *opcode >= LEGACY_MIN;
    payload.starts_with(&FORM) || !payload.first().is_some_and(is_known) || opens()
}

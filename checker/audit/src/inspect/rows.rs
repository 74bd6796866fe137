//! Classifies and decrypts the rows in tables and snapshots.

use keyquake_invariants::Anomaly;
use keyquake_record::Place;

use super::clock::{TRANSACTION, WrittenAt};
use super::diagnose::{Binding, Diagnosis, RowBinding};
use super::{Content, Item, Node, Reader, Source};
use crate::disk::{Row, STAMP_BYTES, Stamps, Table};
use crate::envelope::{Envelope, OVERHEAD_BYTES, VALUE_HEADER_BYTES};

/// The key prefixes of the store's metadata rows, which have no timestamp and are never encrypted.
const BOOKKEEPING: [&[u8]; 6] = [
    b"_meta_",
    b"!encryption|",
    // The progress of range migrations.
    b"_migack",
    b"_mighlc",
    b"_migpromote",
    b"!migstage|ready|",
];
/// The anomaly reported for a row without a timestamp or a value header.
pub(crate) const MALFORMED: Anomaly = Anomaly::RowMalformed;
pub(crate) const TOMBSTONE: u8 = 0x01;
/// The two flag bits that specify the format of the value's body.
pub(crate) const STATE: u8 = 0x06;
pub(crate) const CLEAR: u8 = 0x00;
pub(crate) const ENVELOPED: u8 = 0x02;

/// The start of the constant that a tombstone carries if garbage collection has replaced an internal row with it.
const RETIRED: &[u8] = b"\0elastickv:";

pub(super) fn is_bookkeeping_key(key: &[u8]) -> bool {
    BOOKKEEPING.iter().any(|prefix| key.starts_with(prefix))
}

impl Row {
    pub(crate) fn is_bookkeeping(&self) -> bool {
        self.is_marked_as_metadata() || is_bookkeeping_key(&self.key)
    }

    /// Checks whether garbage collection has replaced this version, which each node then removes in its own time.
    pub(crate) fn is_retired(&self) -> bool {
        let parts = self.value.split_at_checked(VALUE_HEADER_BYTES);
        parts.is_some_and(|(header, body)| header[0] & TOMBSTONE != 0 && body.starts_with(RETIRED))
    }

    /// Returns the row's stamp, which is the log index or the commit time of the write.
    fn stamp(&self) -> Option<u64> {
        let stamp = self.key.last_chunk::<STAMP_BYTES>()?;
        Some(!u64::from_be_bytes(*stamp))
    }
}

impl Reader<'_> {
    /// Reads the rows of a table. If a value fails to decrypt, the tables in `among` are searched for a row that it was
    /// moved from.
    pub(super) fn rows<'l>(
        &mut self,
        node: &Node<'_>,
        (place, table): (Place, &'l Table),
        among: &[&Table],
        stamps: Stamps,
        items: &mut Vec<Item<'l>>,
    ) {
        self.tally.counts(node, place).bare += table.bare;
        for row in &table.rows {
            if row.is_bookkeeping() {
                self.tally.counts(node, place).bare += 1;
                continue;
            }
            let mut item = Item::new(place, &table.path, Source::Row(row));
            item.offset = row.offset;
            self.row(node, &mut item, row, among, stamps);
            items.push(item);
        }
    }

    fn row(
        &mut self,
        node: &Node<'_>,
        item: &mut Item<'_>,
        row: &Row,
        among: &[&Table],
        stamps: Stamps,
    ) {
        let stamp = row
            .stamp()
            .filter(|_| row.value.len() >= VALUE_HEADER_BYTES);
        let Some(stamp) = stamp else {
            let text = format!(
                "row {} is too short to contain a timestamp and a value header",
                shown(&row.key)
            );
            item.flaw = Some(Diagnosis::new(MALFORMED, text));
            return;
        };
        let written_at = match stamps {
            Stamps::Indexes => WrittenAt::Index(stamp),
            Stamps::Clock => {
                let cutover = self.known.storage_cutover;
                self.clock(node.group).written_at(&row.key, stamp, cutover)
            }
        };
        if let WrittenAt::Index(index) = written_at {
            item.index = Some(index);
        }
        let (header, body) = row.value.split_at(VALUE_HEADER_BYTES);
        let changed = |text| Some(Diagnosis::new(Anomaly::ValueHeaderChanged, text));
        match header[0] & STATE {
            _ if header[0] & TOMBSTONE != 0 => {
                self.tally.counts(node, item.place).bare += 1;
                if !body.is_empty() && !row.is_retired() {
                    let key = shown(&row.key);
                    item.flaw = changed(format!("row {key} is marked as deleted but has a value"));
                }
            }
            CLEAR => {
                self.see_undecrypted(node, item, body);
                let is_late = !may_precede_cutover(node.is_default_group(), &row.key)
                    && self.is_late(node, written_at);
                let counts = self.tally.counts(node, item.place);
                if is_late {
                    counts.forbidden_plaintext += 1
                } else {
                    counts.allowed_plaintext += 1
                }
                item.content = Content::Clear { is_late };
                if is_late && opens_if_marked(node, row) {
                    let key = shown(&row.key);
                    let text =
                        format!("the value of {key} is marked as plaintext but is an envelope");
                    item.flaw = changed(text);
                }
            }
            ENVELOPED => {
                let key = row.stored_key();
                self.envelope(node, item, body, &RowBinding { key, header, among });
            }
            state => {
                let key = shown(&row.key);
                item.flaw = changed(format!(
                    "the value header of {key} has the reserved state {}",
                    state >> 1
                ));
            }
        }
    }

    /// Returns whether a row was written after storage encryption was enabled (the cutover).
    fn is_late(&mut self, node: &Node<'_>, written_at: WrittenAt) -> bool {
        // The cutover is an index in the default Raft group's log, so it cannot be compared with the indexes of other
        // groups. If encryption was enabled before the workloads started, every row of such a group must be encrypted.
        // Otherwise, only the canary scan can reveal a leak there.
        if !node.is_default_group() {
            return self.known.subject.reported_cutovers.storage.is_some();
        }
        let cutover = self.known.storage_cutover;
        cutover != 0
            && match written_at {
                WrittenAt::Index(index) => index > cutover,
                WrittenAt::BeforeCutover => false,
                WrittenAt::AfterCutover => true,
                WrittenAt::Unknown => {
                    self.clock(node.group).unplaced += 1;
                    false
                }
            }
    }
}

/// Returns whether a row may be older than a cutover that preceded the workloads. Every Raft group writes control rows
/// when it starts, and only the default group's log places them relative to the cutover.
fn may_precede_cutover(is_default_group: bool, key: &[u8]) -> bool {
    !is_default_group && key.starts_with(TRANSACTION)
}

/// Returns whether a row marked as plaintext would decrypt if its header marked it as an envelope.
fn opens_if_marked(node: &Node<'_>, row: &Row) -> bool {
    let (header, body) = row.value.split_at(VALUE_HEADER_BYTES);
    let Some(envelope) = Envelope::of(body).filter(|_| body.len() >= OVERHEAD_BYTES) else {
        return false;
    };
    let mut marked = header.to_vec();
    marked[0] |= ENVELOPED;
    let aad = envelope.storage_aad(&marked, row.stored_key());
    let opened = node.ring.open(&envelope, RowBinding::PURPOSE, &aad);
    opened.is_ok()
}

/// Formats the user key of a row for messages.
pub(crate) fn shown(key: &[u8]) -> String {
    shown_user(&key[..key.len().saturating_sub(STAMP_BYTES)])
}

pub(crate) fn shown_user(key: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_control_rows_of_other_groups_may_precede_the_cutover() {
        let control = b"!txn|meta|migration_configuration_index";
        assert!(may_precede_cutover(false, control));
        assert!(!may_precede_cutover(true, control));
        assert!(!may_precede_cutover(false, b"!txn|int|kq-1-a"));
    }
}

//! Checks ENC-OPEN: every envelope decrypts with the key named in its header and the associated data for its location.
//!
//! The anomaly names the cause of a failure:
//!
//! - Modified bytes: `header-changed`, `key-id-changed`, `nonce-changed`, `ciphertext-changed`, `tag-changed`,
//!   `value-header-changed`, `row-key-changed`, `row-malformed`.
//! - Wrong location: `moved`, `raft-envelope-in-storage`, `storage-envelope-in-log`.
//! - Wrong key or associated data: `sealed-under-another-key`, `binding-incomplete`, `key-missing-here` (this node's
//!   sidecar lacks the key, and the node is not merely behind its rotation), `key-unknown`, `key-does-not-unwrap`.
//! - Corrupt files: `snapshot-damaged`, `table-damaged`, `table-log-damaged`, `log-damaged`. A partial write at the end
//!   of a log is allowed, because a crash can leave one.
//! - Other: `too-short`, `does-not-open`, `does-not-decompress`, `undiagnosed` (after 50 failures, only the first 5 per
//!   node, key and kind of file are diagnosed).

use std::collections::{BTreeMap, BTreeSet};

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, counted, grouped};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::disk::key_entry::{self, KeyEntry};
use crate::disk::{Damage, DiskContents};
use crate::inspect::{Content, DiskSnapshot, Item, Need};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncOpen;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek, Need::Sidecars],
    new_checker: |_, _| Box::<Open>::default(),
};

/// A cause, a location and an explanation.
type DeferredViolation = (String, Location, String);

#[derive(Default)]
struct Open {
    /// A lagging node stores log entries before it applies the rotation that gives it their key. These are the
    /// violations of such entries, by node and by the log index of that rotation.
    after_rotation: BTreeMap<(String, u64), Vec<DeferredViolation>>,
    /// The final applied index of each node.
    applied: BTreeMap<String, u64>,
}

impl InvariantChecker for Open {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        damaged(disk, disk.found, findings);
        if let Some(Ok(state)) = disk
            .final_state
            .as_ref()
            .filter(|_| disk.node.is_default_group())
        {
            self.applied
                .insert(disk.node.name.to_owned(), state.applied);
        }
        let rotation = rotation_to_missing_key(disk);
        for item in &disk.items {
            let Some(flaw) = &item.flaw else { continue };
            let (location, text) = (disk.location(item), flaw.text.clone());
            if !matches!(item.content, Content::Undecryptable { .. }) {
                findings.add(ID, flaw.anomaly, location, text);
                continue;
            }
            let has_no_sidecar = flaw.is_of_key() && disk.node.never_had_sidecar;
            let text = if has_no_sidecar {
                format!(
                    "{} has no sidecar and therefore no keys: {text}",
                    disk.node.name
                )
            } else {
                text
            };
            let cause = match item.key_id {
                _ if has_no_sidecar => "no sidecar".to_owned(),
                Some(key_id) if flaw.is_of_key() => format!("key {key_id}"),
                _ => in_file(item),
            };
            match rotation.filter(|_| lacks_log_key(item) && item.index > rotation) {
                Some(index) => self
                    .after_rotation
                    .entry((disk.node.name.to_owned(), index))
                    .or_default()
                    .push((cause, location, text)),
                None => findings.add_by_cause(ID, flaw.anomaly, cause, location, text),
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        for ((node, rotation), entries) in std::mem::take(&mut self.after_rotation) {
            if self
                .applied
                .get(&node)
                .is_none_or(|applied| *applied >= rotation)
            {
                for (cause, location, text) in entries {
                    all.findings
                        .add_by_cause(ID, Anomaly::KeyMissingHere, cause, location, text);
                }
            }
        }
        for location in &all.known.unwrap_failures {
            let key_id = location.key_id.unwrap_or_default();
            let text = format!("key {key_id} cannot be unwrapped with the KEK");
            all.findings
                .add(ID, Anomaly::KeyDoesNotUnwrap, location.clone(), text);
        }
        let (envelopes, opened) = all.envelopes();
        all.is_encrypting().then(|| {
            if all.known.kek.is_none() && envelopes > 0 {
                let found = counted(envelopes, "envelope");
                return Basis::new(0, Err(format!("Found {found} but no KEK for decryption")));
            }

            let opened_in = |place| all.tally.total(place).opened;
            let [tables, log, snapshots] = [Place::Tables, Place::Log, Place::Snapshots]
                .map(|place| grouped(opened_in(place)));
            let table_logs = match opened_in(Place::TableLogs) {
                0 => String::new(),
                some => format!("{} in table logs, ", grouped(some)),
            };
            let deleted = match opened_in(Place::Deleted) {
                0 => String::new(),
                some => format!(", {} in deleted rows", grouped(some)),
            };
            let places = all
                .tally
                .end
                .nodes
                .iter()
                .flat_map(|node| node.places.values());
            let at_the_end: u64 = places.map(|counts| counts.opened_v2).sum();
            let v2 = match (at_the_end, all.tally.in_copies().opened_v2) {
                (0, 0) => String::new(),
                (_, in_copies) => format!(
                    "; covered {} on the final disks and {} in disk copies",
                    counted(at_the_end, "V2 envelope"),
                    grouped(in_copies)
                ),
            };
            let summary = format!(
                "Decrypted {} of {}: {tables} in tables, {table_logs}{log} in the Raft log, \
                 {snapshots} in snapshots{deleted}{v2}",
                grouped(opened),
                counted(envelopes, "envelope")
            );
            Basis::required(opened, "No envelope was decrypted", summary)
        })
    }
}

fn lacks_log_key(item: &Item<'_>) -> bool {
    item.place == Place::Log
        && item
            .flaw
            .as_ref()
            .is_some_and(|flaw| flaw.anomaly == Anomaly::KeyMissingHere)
}

/// Returns the index of the first entry in a node's log that creates a key which the node needs but does not have.
fn rotation_to_missing_key(disk: &DiskSnapshot<'_>) -> Option<u64> {
    let missing = BTreeSet::from_iter(
        disk.items
            .iter()
            .filter(|item| lacks_log_key(item))
            .filter_map(|item| item.key_id),
    );
    let creates_one = |item: &&Item<'_>| matches!(item.payload().and_then(key_entry::parse), Some(KeyEntry::Rotate { key_id, .. }) if missing.contains(&key_id));
    disk.items
        .iter()
        .filter(|item| item.place == Place::Log)
        .filter(creates_one)
        .filter_map(|item| item.index)
        .min()
}

fn in_file(item: &Item<'_>) -> String {
    let file = item.path.file_name().unwrap_or_default().display();
    format!("{} {file}", item.place)
}

/// Adds violations for corrupt files.
fn damaged(disk: &DiskSnapshot<'_>, found: &DiskContents, findings: &mut Violations) {
    for Damage {
        place,
        path,
        offset,
        what,
    } in &found.damage
    {
        let anomaly = match place {
            Place::TableLogs => Anomaly::TableLogDamaged,
            Place::Log => Anomaly::LogDamaged,
            Place::Snapshots => Anomaly::SnapshotDamaged,
            _ => Anomaly::TableDamaged,
        };
        let location = disk.file(*place, path).offset(Some(*offset));
        // All copies of a file have the same corruption, so report one violation per file name.
        let file = path.file_name().unwrap_or_default().display();
        findings.add_by_cause(ID, anomaly, file, location, what);
    }
    let mut add = |path, offset, what: &str| {
        let location = disk.file(Place::Snapshots, path).offset(offset);
        findings.add(ID, Anomaly::SnapshotDamaged, location, what);
    };
    for snapshot in &found.snapshots {
        for (at, what) in &snapshot.damage {
            add(&snapshot.table.path, Some(*at), what);
        }
    }
    for snapshot in found
        .snapshots
        .iter()
        .filter(|snapshot| !snapshot.checksum_matches)
    {
        let what = "checksum mismatch in the snapshot";
        add(&snapshot.table.path, None, what);
    }
}

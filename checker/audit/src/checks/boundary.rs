//! Checks ENC-BOUNDARY: a Raft log entry is encrypted if and only if it comes after the cutover, which is the entry
//! that enables Raft log encryption.
//!
//! A plaintext entry after the cutover is allowed only if it was never committed, since it may have raced with the
//! call.

use std::collections::BTreeMap;

use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, counted, grouped};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::disk::Snapshot;
use crate::disk::key_entry::{self, KeyEntry};
use crate::inspect::{Content, DiskSnapshot, Known, Need, sidecar_location};
use crate::violation::{Violations, violation};

const ID: Invariant = Invariant::EncBoundary;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks],
    new_checker: |known, findings| {
        compare_sidecars(known, findings);
        Box::new(Boundary::default())
    },
};

#[derive(Default)]
struct Boundary {
    /// The number of snapshots whose header records the same cutover as the sidecars.
    headers: u64,
    /// The term of the cutover entry, if a log contains it.
    term: Option<u64>,
    /// The plaintext entries after the cutover, keyed by `(is_final, node, index, term)`. Entries from disk copies made
    /// during the run therefore sort before those from the final disks.
    clear: BTreeMap<(bool, String, u64, u64), ClearEntry>,
}

struct ClearEntry {
    overwritten: bool,
    /// Whether this is the entry that enables log encryption, in which case the recorded index is off by one.
    is_cutover: bool,
    location: Location,
}

impl InvariantChecker for Boundary {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        let (first, cutover) = (disk.known.first_raft_cutover, disk.known.raft_cutover);
        for snapshot in &disk.found.snapshots {
            self.headers += u64::from(snapshot.cutover != 0 && snapshot.cutover == cutover);
            compare_header(disk, snapshot, findings);
        }
        for (item, entry) in disk.entries() {
            if entry.index == first && !entry.overwritten {
                self.term = self.term.max(Some(entry.term));
            }
            match item.content {
                // A node that replays its log decrypts only the entries after its current cutover.
                Content::Opened(_) if cutover == 0 || entry.index <= cutover => {
                    let text = match cutover {
                        0 => "a log entry is encrypted, but no sidecar has log encryption enabled"
                            .to_owned(),
                        _ => format!(
                            "a log entry is encrypted, although log encryption applies only to entries after index \
                             {cutover}"
                        ),
                    };
                    let location = disk.location(item);
                    findings.add_by_cause(ID, Anomaly::EnvelopeBelowCutover, "", location, text);
                }
                Content::Clear { is_late: true } => {
                    let (is_final, node) = (disk.node.is_final(), disk.node.name.to_owned());
                    let same = (is_final, node, entry.index, entry.term);
                    self.clear.entry(same).or_insert_with(|| ClearEntry {
                        overwritten: entry.overwritten,
                        is_cutover: entry.index == first + 1
                            && item.payload().and_then(key_entry::parse)
                                == Some(KeyEntry::EnableRaft),
                        location: disk.location(item),
                    });
                }
                _ => {}
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let cutover = all.known.first_raft_cutover;
        for ((is_final, node, _, term), entry) in std::mem::take(&mut self.clear) {
            // Terms never decrease within a log. An entry with a lower term than the cutover therefore came from a
            // leader that did not know about the cutover, and was never committed.
            let was_lost = self
                .term
                .map_or(entry.overwritten, |cutover| term < cutover);
            if is_final {
                let counts = all.tally.end.counts(&node, Place::Log);
                counts.allowed_plaintext += u64::from(was_lost);
                counts.forbidden_plaintext += u64::from(!was_lost);
            }
            if !was_lost {
                let text = format!(
                    "a log entry is not encrypted, although log encryption applies to all entries after index {cutover}"
                );
                let anomaly = Anomaly::ClearAboveCutover;
                let mut found = violation(anomaly, entry.location, text);
                found.mechanism = entry.is_cutover.then(|| "the cutover entry".to_owned());
                all.findings.push_by_cause(ID, anomaly, "", found);
            }
        }
        let log = all.tally.total(Place::Log);
        (cutover > 0 || log.envelopes > 0).then(|| {
            if cutover == 0 {
                let reason = "No sidecar records that Raft log encryption was enabled";
return Basis::new(log.envelopes, Err(reason.to_owned()));
            }
            // If the log was just compacted, the snapshot's header still records the cutover.
            let nothing = "No log entry or snapshot after the cutover remains to be checked";
            Basis::required(log.envelopes + self.headers, nothing, format!(
                    "Raft log encryption was enabled at index {}: checked {} after it, {} at or before it, and the \
                     header of {}",
                    grouped(cutover),
                    counted(log.envelopes, "encrypted entry"),
                    counted(log.allowed_plaintext, "plaintext entry"),
                    counted(self.headers, "snapshot")
                ))
        })
    }
}

/// Checks that the sidecars agree on the index at which Raft log encryption was enabled. Also checks that their indexes
/// for storage and Raft log encryption match those that the store returned when each was enabled.
fn compare_sidecars(known: &Known<'_>, findings: &mut Violations) {
    let reported_cutovers = known.subject.reported_cutovers;
    for (node, sidecar) in known.own_sidecars() {
        let (storage, raft) = (
            sidecar.storage_envelope_cutover_index,
            sidecar.raft_envelope_cutover_index,
        );
        for (what, reported_cutovers, named) in [
            ("storage", reported_cutovers.storage, storage),
            ("raft", reported_cutovers.raft, raft),
        ] {
            if let Some(index) = reported_cutovers.filter(|index| named != 0 && *index != named) {
                let text = format!(
                    "the sidecar records that {what} encryption was enabled at index {named}, but the store reported \
                     index {index}"
                );
                findings.add(
                    ID,
                    Anomaly::CutoverResponseMismatch,
                    sidecar_location(node),
                    text,
                );
            }
        }
    }
    let index = |one: &Sidecar| one.raft_envelope_cutover_index;
    cutovers_differ(known, "raft", index, ID, findings);
}

/// Checks that all sidecars that record a cutover record the same index. A lagging node's sidecar records none.
pub(super) fn cutovers_differ(
    known: &Known<'_>,
    what: &str,
    index: fn(&Sidecar) -> u64,
    id: Invariant,
    findings: &mut Violations,
) {
    let own = known.own_sidecars();
    let mut named = own
        .iter()
        .map(|(node, sidecar)| (node, index(sidecar)))
        .filter(|(_, index)| *index != 0);
    let Some((_, first)) = named.next() else {
        return;
    };
    for (node, index) in named.filter(|(_, index)| *index != first) {
        let text = format!(
            "the sidecar records that {what} encryption was enabled at index {index}, but another node's sidecar \
             records index {first}"
        );
        findings.add(id, Anomaly::CutoversDiffer, sidecar_location(node), text);
    }
}

/// Checks that a snapshot at or after the cutover records the cutover in its header.
fn compare_header(disk: &DiskSnapshot<'_>, snapshot: &Snapshot, findings: &mut Violations) {
    let (index, header, cutover) = (snapshot.index, snapshot.cutover, disk.known.raft_cutover);
    let (anomaly, text) = if header != 0 && header != cutover {
        let text = format!(
            "the snapshot header records that log encryption was enabled at index {header}, but the sidecars record \
             index {cutover}"
        );
        (Anomaly::CutoversDiffer, text)
    } else if cutover != 0 && index >= cutover && header == 0 {
        let text = format!(
            "log encryption was enabled at index {cutover}, but the header (version {}) of the snapshot at index \
             {index} does not record this",
            snapshot.version
        );
        (Anomaly::SnapshotLosesCutover, text)
    } else {
        return;
    };
    let location = disk.file(Place::Snapshots, &snapshot.table.path);
    findings.add(ID, anomaly, location, text);
}

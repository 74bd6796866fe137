//! Checks the disks and sidecars after keys were retired: RET-GONE, RET-READ and RET-ID.

use std::collections::BTreeSet;
use std::path::PathBuf;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::disk::{self, DiskError};
use crate::envelope::{Envelope, HEADER_BYTES};
use crate::inspect::{DiskSnapshot, Item, Known, Need};
use crate::subject::NodePaths;
use crate::violation::Violations;

pub(super) const GONE: DiskInvariant = DiskInvariant {
    id: Invariant::RetGone,
    needs: &[Need::Copies, Need::Disks],
    new_checker: |_, _| Box::new(Leftovers::default()),
};

pub(super) const READABLE: DiskInvariant = DiskInvariant {
    id: Invariant::RetRead,
    needs: &[Need::Copies, Need::Disks, Need::Kek],
    new_checker: |_, _| Box::new(LiveRows::default()),
};

pub(super) const PERMANENT: DiskInvariant = DiskInvariant {
    id: Invariant::RetId,
    needs: &[Need::Copies, Need::Sidecars],
    new_checker: |_, _| Box::new(permanent),
};

/// Returns the number of retired keys as text, or `None` if no key was retired.
fn retired_count(known: &Known<'_>) -> Option<String> {
    let count = known.states.retired.len();
    (count > 0).then(|| counted(count, "retired key"))
}

/// Returns whether a node's disk must be free of data encrypted with retired keys. Former members and nodes with
/// tampered files are exempt, because the store has no control over their disks.
fn is_covered(known: &Known<'_>, node: &str) -> bool {
    known
        .evidence()
        .is_some_and(|evidence| evidence.is_intact_member(node))
}

/// Returns the items on a member's final disk that are encrypted with a retired key, each with the key's ID.
fn under_retired_keys<'d>(disk: &'d DiskSnapshot<'_>) -> impl Iterator<Item = (u32, &'d Item<'d>)> {
    let applies = disk.node.is_final() && is_covered(disk.known, disk.node.name);
    let items = disk.items.iter().take_while(move |_| applies);
    items.filter_map(|item| Some((item.key_id.filter(|id| disk.known.is_retired(*id))?, item)))
}

/// Finds envelopes that are encrypted with retired keys, first in the parsed files and then in the raw bytes of all
/// files.
#[derive(Default)]
struct Leftovers {
    /// The parsed files and database directories that already have a finding, each with the key ID.
    reported: BTreeSet<(PathBuf, u32)>,
}

fn report(findings: &mut Violations, key_id: u32, location: Location) {
    let text = format!(
        "key {key_id} was retired, but this node's disk still has data that is encrypted with it"
    );
    let cause = format!("{key_id} {}", location.place.unwrap_or(Place::Other));
    findings.add_by_cause(GONE.id, Anomaly::RetiredKeyOnDisk, cause, location, text);
}

impl Leftovers {
    /// Searches the raw bytes of a node's files for envelopes that are encrypted with a retired key, and returns the
    /// number of files searched. An envelope is recognized by its header and the node ID at the start of its nonce, so
    /// this also works for files in formats that the audit does not parse.
    fn scan(
        &self,
        known: &Known<'_>,
        node: &NodePaths,
        findings: &mut Violations,
    ) -> Result<usize, DiskError> {
        let retired = Vec::from_iter(known.states.retired.keys().copied());
        let writers = Vec::from_iter(known.members().into_keys());
        self.scan_files(
            &node.name,
            &disk::files(&node.data_dir)?,
            &retired,
            &writers,
            findings,
        )
    }

    /// Searches all readable files before it returns the first error.
    fn scan_files(
        &self,
        node: &str,
        files: &[PathBuf],
        retired: &[u32],
        writers: &[u16],
        findings: &mut Violations,
    ) -> Result<usize, DiskError> {
        let is_writer = |id: &[u8; 2]| writers.contains(&u16::from_be_bytes(*id));
        let mut scanned = Ok(files.len());
        for path in files {
            let bytes = match disk::read_file(path) {
                Ok(bytes) => bytes,
                Err(error) => {
                    scanned = scanned.and(Err(error));
                    continue;
                }
            };
            let is_reported = |key_id| {
                let mut reported = self.reported.iter();
                reported.any(|(parsed, id)| *id == key_id && path.starts_with(parsed))
            };
            for key_id in retired.iter().copied().filter(|id| !is_reported(*id)) {
                let has_writer = |at: &usize| {
                    bytes[at + HEADER_BYTES..]
                        .first_chunk()
                        .is_some_and(is_writer)
                };
                let offsets = Envelope::headers(key_id).filter_map(|header| {
                    memchr::memmem::find_iter(&bytes, &header).find(has_writer)
                });
                if let Some(offset) = offsets.min() {
                    let location = Location::new(node, Place::Other, path);
                    report(
                        findings,
                        key_id,
                        location.offset(Some(offset as u64)).key_id(key_id),
                    );
                }
            }
        }
        scanned
    }
}

impl InvariantChecker for Leftovers {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        for (key_id, item) in under_retired_keys(disk) {
            self.reported.insert((item.path.to_owned(), key_id));
            report(findings, key_id, disk.location(item));
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let known = all.known;
        let keys = retired_count(known)?;
        let nodes = known
            .subject
            .nodes
            .iter()
            .filter(|node| is_covered(known, &node.name));
        let scanned = Vec::from_iter(nodes.map(|node| self.scan(known, node, &mut all.findings)));
        let reason = match scanned.into_iter().sum::<Result<usize, _>>() {
            Ok(0) => Err("No member has an untampered disk to scan".to_owned()),
            Ok(files) => Ok(format!(
                "Found no data encrypted with the {keys}: scanned {}",
                counted(files, "file")
            )),
            Err(error) => Err(error.to_string()),
        };
        Some(Basis::new(known.states.retired.len() as u64, reason))
    }
}

/// Checks that no row of a member's state needs a retired key.
#[derive(Default)]
struct LiveRows {
    decrypted: u64,
}

impl InvariantChecker for LiveRows {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        if !disk.node.is_final() || disk.known.states.retired.is_empty() {
            return;
        }
        for (key_id, item) in under_retired_keys(disk).filter(|(_, item)| disk.is_in_state(item)) {
            let text = format!(
                "a row in the node's database is encrypted with the retired key {key_id}, so the node cannot read it"
            );
            findings.add_by_cause(
                READABLE.id,
                Anomaly::RowUnderRetiredKey,
                key_id,
                disk.location(item),
                text,
            );
        }
        let rows = disk
            .items
            .iter()
            .filter(|item| item.sealed().is_some() && disk.is_in_state(item));
        self.decrypted += rows.count() as u64;
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let keys = retired_count(all.known)?;
        Some(Basis::optional(
            self.decrypted,
            "No encrypted row remained after the retirement",
            format!(
                "Decrypted {} without {keys}",
                counted(self.decrypted, "row")
            ),
        ))
    }
}

fn permanent(all: &mut AuditState<'_>) -> Option<Basis> {
    let keys = retired_count(all.known)?;
    let states = &all.known.states;
    let mut later_states = 0;
    for state in states.by_node.values().flatten() {
        let applied = state.sidecar.raft_applied_index;
        for (&key_id, &index) in &states.retired {
            later_states += u64::from(applied >= index);
            if applied >= index && state.sidecar.keys.contains_key(&key_id) {
                let text = format!(
                    "key {key_id} was retired at or before log index {index}, but is present in the sidecar at \
                     applied index {applied}"
                );
                let location = state.location.clone().key_id(key_id);
                all.findings.add_by_cause(
                    PERMANENT.id,
                    Anomaly::RetiredKeyReturned,
                    key_id,
                    location,
                    text,
                );
            }
        }
    }
    Some(Basis::optional(
        later_states,
        "No sidecar was collected after the retirement",
        format!(
            "No retired key reappeared: checked {keys} in {}",
            counted(states.count(), "sidecar state")
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_file_does_not_hide_a_retired_key_in_any_envelope_version() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["missing", "backup"].map(|name| dir.path().join(name));
        for [version, flag] in [[1, 0], [2, 0], [2, 1]] {
            std::fs::write(&files[1], [version, flag, 0, 0, 0, 7, 0, 9]).unwrap();
            let mut findings = Violations::default();
            let scanned = Leftovers::default().scan_files("n1", &files, &[7], &[9], &mut findings);
            assert!(scanned.is_err());
            assert_eq!(findings.of(GONE.id).findings, 1);
        }
    }
}

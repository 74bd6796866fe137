//! The state comparison for CONV: replicas that have applied the same log must have the same state.
//!
//! Values are decrypted and decompressed before they are compared, because each replica encrypts with its own nonces
//! and starts to compress at its own time.
//!
//! Each row has a stamp that identifies its version. In the reference store, the stamp is the index of the log entry
//! that wrote the row. Nodes at different indexes can therefore be compared on the rows up to the lower index. If only
//! the lagging node has a row, a later entry may have deleted it.
//!
//! In elastickv, stamps are timestamps, so only nodes at the same index are compared, ignoring versions written after
//! that index. A node at a different index makes the verdict inconclusive, unless the node is exempt from catching up.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::path::PathBuf;

use keyquake_formats::Purpose;
use keyquake_record::{counted, grouped};

use super::differences::{DifferenceKind, Differences, ReplicaRow};
use crate::disk::{Row, Stamps};
use crate::envelope::{Envelope, VALUE_HEADER_BYTES};
use crate::inspect::{CLEAR, Clock, DiskSnapshot, ENVELOPED, Newest, STATE};
use crate::keyring::Keyring;
use crate::violation::Violations;
use crate::wording::list;

/// The key prefix of locks. elastickv stores a lock's expiry time in the bytes [`LOCK_EXPIRY`], using each replica's
/// local clock, so these bytes are not compared.
const LOCK: &[u8] = b"!txn|lock|";
const LOCK_EXPIRY: Range<usize> = 9..17;

/// The newest version of a row as of its node's applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    /// The index of the log entry that wrote the version, or the timestamp of the write.
    index: u64,
    /// A hash of the contents, or `None` if decryption failed. ENC-OPEN reports such failures.
    digest: Option<u64>,
}

struct Replica {
    node: String,
    path: PathBuf,
    applied: u64,
    /// The index of the newest snapshot, or 0 if there is none.
    snapshot: u64,
    stamps: Stamps,
    rows: BTreeMap<Vec<u8>, Version>,
    /// The keys whose version at the applied index may have been garbage-collected.
    unknown: BTreeSet<Vec<u8>>,
}

#[derive(Default)]
pub(super) struct Replicas {
    all: Vec<Replica>,
    /// A message for each node whose state cannot be compared.
    apart: Vec<String>,
}

/// A function that returns the reason why a node is not required to catch up, or `None` if it is required to.
pub(super) type Excused<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Replicas {
    /// Adds the state on a node's final disk.
    pub(super) fn see(&mut self, disk: &DiskSnapshot<'_>) {
        let node = disk.node.name;
        let state = match &disk.final_state {
            Some(Ok(state)) => state,
            Some(Err(why)) => return self.apart.push(format!("{node} {why}")),
            None => return,
        };
        let version = |(key, newest): (&&[u8], &Newest<'_>)| {
            let (index, row) = (newest.stamp, newest.row);
            let digest = content(disk.node.ring, row);
            (key.to_vec(), Version { index, digest })
        };
        self.all.push(Replica {
            node: node.to_owned(),
            applied: state.applied,
            snapshot: disk
                .found
                .snapshots
                .iter()
                .map(|one| one.index)
                .max()
                .unwrap_or(0),
            stamps: disk.found.stamps,
            rows: state.rows.iter().map(version).collect(),
            unknown: state.unknown.iter().map(|key| key.to_vec()).collect(),
            path: state.path.clone(),
        });
    }

    /// Returns whether there are at least two replicas, of which at least one has a state that can be compared.
    pub(super) fn several(&self) -> bool {
        !self.all.is_empty() && self.all.len() + self.apart.len() > 1
    }

    /// Returns the total number of rows in the replicas' states.
    pub(super) fn rows(&self) -> u64 {
        self.all.iter().map(|one| one.rows.len() as u64).sum()
    }

    pub(super) fn are_all_empty(&self) -> bool {
        self.apart.is_empty() && self.all.iter().all(|one| one.rows.is_empty())
    }

    /// Returns the replica that the others are compared with.
    ///
    /// This is the replica with the highest applied index. For elastickv, it is a replica at the most common applied
    /// index.
    fn first(&self) -> Option<&Replica> {
        let peers_at = |applied| self.all.iter().filter(move |one| one.applied == applied);
        self.all.iter().max_by_key(|one| match one.stamps {
            Stamps::Indexes => (0, one.applied),
            Stamps::Clock => (peers_at(one.applied).count(), one.applied),
        })
    }

    /// Compares every replica with the one that [`Self::first`] chooses, and returns a summary.
    ///
    /// # Errors
    /// Explains why too few replicas could be compared.
    pub(super) fn compare(
        &self,
        clock: &Clock,
        excused: Excused<'_>,
        findings: &mut Violations,
    ) -> Result<String, String> {
        let Some(furthest) = self.first() else {
            if self.apart.is_empty() {
                return Err("No node has a readable state".to_owned());
            }
            return Err(self.apart.join("; "));
        };
        let (mut equal, mut alone) = (Vec::new(), self.apart.clone());
        let (mut elsewhere, mut differences) = (Vec::new(), Differences::default());
        for lagging in self.all.iter().filter(|one| one.node != furthest.node) {
            let (node, applied) = (&lagging.node, lagging.applied);
            // Replicas that stopped at the same other index can still contradict each other.
            let peer = self.all.iter().find(|one| one.applied == applied);
            if applied != furthest.applied
                && let Some(furthest) = peer.filter(|peer| peer.node != *node)
            {
                Pair { lagging, furthest }.compare(&mut differences);
            }
            if lagging.stamps == Stamps::Clock && applied != furthest.applied {
                let (other, at) = (&furthest.node, furthest.applied);
                let description =
                    format!("{node} is at index {applied} while {other} is at index {at}");
                match excused(node) {
                    Some(why) => {
                        alone.push(format!("{description}, which is allowed because {why}"))
                    }
                    None => elsewhere.push(description),
                }
                continue;
            }
            let pair = Pair { lagging, furthest };
            match pair.compare(&mut differences) {
                0 => alone.push(format!(
                    "{node} at index {applied} has no comparable rows with {} at index {}",
                    furthest.node, furthest.applied
                )),
                rows => equal.push((lagging, rows)),
            }
        }
        differences.report(furthest.stamps, clock, findings);
        if !elsewhere.is_empty() {
            let reason = "replicas whose rows are versioned by timestamp can only be compared at the same index";
            return Err(format!("{}: {reason}", elsewhere.join("; ")));
        }
        if equal.is_empty() {
            return Err(if alone.is_empty() {
                format!("Only {} has a state to compare", furthest.node)
            } else {
                alone.join("; ")
            });
        }
        Ok(describe_match(furthest, &equal, &alone))
    }
}

/// Summarizes a comparison with `reference`.
///
/// `matching` lists the other replicas with the number of rows compared on each. `skipped` has a message for each
/// replica that was not compared.
fn describe_match(reference: &Replica, matching: &[(&Replica, u64)], skipped: &[String]) -> String {
    let subject = match (matching.len() + 1, skipped.is_empty()) {
        (2, true) => "Both replicas".to_owned(),
        (replicas, true) => format!("All {replicas} replicas"),
        (replicas, false) => format!("{replicas} replicas"),
    };
    let extent =
        |rows: u64, applied: u64| format!("{} at index {}", counted(rows, "row"), grouped(applied));
    let first_rows = matching.first().map_or(0, |(_, rows)| *rows);
    let is_uniform = matching
        .iter()
        .all(|(replica, rows)| replica.applied == reference.applied && *rows == first_rows);
    let details = if is_uniform {
        extent(first_rows, reference.applied)
    } else {
        let each = matching.iter().map(|(replica, rows)| {
            format!("{} ({})", replica.node, extent(*rows, replica.applied))
        });
        format!(
            "compared {} with {} at index {}",
            list(each),
            reference.node,
            grouped(reference.applied)
        )
    };
    let mut text = format!("{subject} match: {details}");
    if !skipped.is_empty() {
        text += &format!("; not compared: {}", skipped.join("; "));
    }
    text
}

/// Two replicas to compare. The applied index of `furthest` is at least that of `lagging`.
struct Pair<'a> {
    lagging: &'a Replica,
    furthest: &'a Replica,
}

impl Pair<'_> {
    /// Records the differences, and returns the number of keys that could be compared.
    fn compare(&self, differences: &mut Differences) -> u64 {
        let mut compared = 0;
        let (lagging, furthest) = (&self.lagging.rows, &self.furthest.rows);
        // A row written after the lagging node's applied index cannot be compared, because its version at that index is
        // unknown.
        let is_later = |version: &Version| {
            self.lagging.stamps == Stamps::Indexes && version.index > self.lagging.applied
        };
        let is_unknown = |key: &Vec<u8>| {
            self.lagging.unknown.contains(key) || self.furthest.unknown.contains(key)
        };
        for (key, there) in furthest {
            if is_unknown(key) || is_later(there) || lagging.get(key).is_some_and(is_later) {
                continue;
            }
            let here = lagging.get(key);
            let (lagging, furthest) = (self.lagging.side(here), self.furthest.side(Some(there)));
            match here {
                Some(here) if here.index > there.index => {
                    differences.add(DifferenceKind::Outdated, key, furthest, lagging);
                }
                Some(here) if here.index == there.index => match (here.digest, there.digest) {
                    (Some(one), Some(other)) if one != other => {
                        differences.add(DifferenceKind::OtherValue, key, lagging, furthest);
                    }
                    (Some(_), Some(_)) => {
                        let nodes = [&*self.lagging.node, &*self.furthest.node];
                        differences.add_shared(nodes, here.index);
                    }
                    _ => continue,
                },
                _ => differences.add(DifferenceKind::Outdated, key, lagging, furthest),
            }
            compared += 1;
        }
        // The node that is ahead may have deleted a row, so an extra row is a difference only if both nodes are at the
        // same index.
        if self.lagging.applied == self.furthest.applied {
            let is_alone = |(key, here): &(&Vec<u8>, &Version)| {
                !furthest.contains_key(*key) && !is_later(here) && !is_unknown(key)
            };
            for (key, here) in lagging.iter().filter(is_alone) {
                let how = match self.lagging.stamps {
                    Stamps::Indexes => DifferenceKind::Alone,
                    // In a store with timestamped rows, a deletion would have left a tombstone, so the other node must
                    // have missed a write.
                    Stamps::Clock => DifferenceKind::Outdated,
                };
                let (with, without) = (self.lagging.side(Some(here)), self.furthest.side(None));
                differences.add(how, key, without, with);
                compared += 1;
            }
        }
        compared
    }
}

impl Replica {
    /// Describes this replica's version of a row.
    fn side(&self, version: Option<&Version>) -> ReplicaRow<'_> {
        ReplicaRow {
            node: &self.node,
            path: &self.path,
            applied: self.applied,
            snapshot: self.snapshot,
            has: version.map(|version| version.index),
        }
    }
}

/// Hashes a row's flags, expiry and plaintext value. The hash does not depend on which node encrypted the row.
fn content(ring: &Keyring, row: &Row) -> Option<u64> {
    let (header, body) = row.value.split_at_checked(VALUE_HEADER_BYTES)?;
    let opened;
    let plain = match header[0] & STATE {
        CLEAR => body,
        ENVELOPED => {
            let envelope = Envelope::of(body)?;
            let aad = envelope.storage_aad(header, row.stored_key());
            opened = ring.open(&envelope, Purpose::Storage, &aad).ok()?;
            &opened[..]
        }
        _ => return None,
    };
    let mut hasher = DefaultHasher::new();
    let parts = if row.key.starts_with(LOCK) && plain.len() > LOCK_EXPIRY.end {
        [&plain[..LOCK_EXPIRY.start], &plain[LOCK_EXPIRY.end..]]
    } else {
        [plain, &[]]
    };
    (header[0] & !STATE, &header[1..], parts).hash(&mut hasher);
    Some(hasher.finish())
}

#[cfg(test)]
#[path = "replicas/tests.rs"]
mod tests;

//! CONV: replicas that have applied the same log have the same state.
//!
//! Rows are compared by their content: values are opened first, since every replica seals under its
//! own nonces. In the reference store a row's stamp is the index of the entry that wrote it, so
//! nodes need not have applied the same index: compared are the rows at or below what both have
//! applied. A row that only the node behind has may have been deleted since. In elastickv the
//! stamps are times, so only nodes at the same index are compared, in the version that each key had
//! there: what was written behind that index is left out. If a node is at another index, the verdict
//! is inconclusive, unless there is a reason for it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::path::PathBuf;

use keyquake_formats::Purpose;

use super::differences::{DifferenceKind, Differences, ReplicaRow};
use crate::disk::Stamps;
use crate::envelope::{Envelope, VALUE_HEADER_BYTES};
use crate::finding::Findings;
use crate::keyring::Keyring;
use crate::look::{CLEAR, Clock, ENVELOPED, Look, Newest, STATE};

/// The prefix of locks. elastickv writes into these bytes of one when it expires, by each replica's own clock.
const LOCK: &[u8] = b"!txn|lock|";
const LOCK_EXPIRY: Range<usize> = 9..17;

/// The version of a row that is compared: the newest at the index that its node has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    /// The index of the entry that wrote it, or the time.
    index: u64,
    /// A digest of its content; `None` if it does not open, which is a finding of ENC-OPEN.
    digest: Option<u64>,
}

struct Replica {
    node: String,
    path: PathBuf,
    applied: u64,
    /// The index of its newest snapshot; 0 without one.
    snapshot: u64,
    stamps: Stamps,
    rows: BTreeMap<Vec<u8>, Version>,
    /// Keys of which the version at that index may have been removed.
    unknown: BTreeSet<Vec<u8>>,
}

#[derive(Default)]
pub(super) struct Replicas {
    all: Vec<Replica>,
    /// Nodes with a state that can't be compared, and why.
    apart: Vec<String>,
}

/// The reason why a node need not have caught up, if there is one.
pub(super) type Excused<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Replicas {
    /// Adds the state on a node's final disk.
    pub(super) fn see(&mut self, look: &Look<'_>) {
        let node = look.node.name;
        let state = match &look.final_state {
            Some(Ok(state)) => state,
            Some(Err(why)) => return self.apart.push(format!("{node} {why}")),
            None => return,
        };
        let version = |(key, newest): (&&[u8], &Newest<'_>)| {
            let (index, row) = (newest.stamp, newest.row);
            let digest = content(look.node.ring, &row.key, &row.value);
            (key.to_vec(), Version { index, digest })
        };
        self.all.push(Replica {
            node: node.to_owned(),
            applied: state.applied,
            snapshot: look
                .found
                .snapshots
                .iter()
                .map(|one| one.index)
                .max()
                .unwrap_or(0),
            stamps: look.found.stamps,
            rows: state.rows.iter().map(version).collect(),
            unknown: state.unknown.iter().map(|key| key.to_vec()).collect(),
            path: state.path.clone(),
        });
    }

    /// Whether there is more than one node that should have the same state.
    pub(super) fn several(&self) -> bool {
        !self.all.is_empty() && self.all.len() + self.apart.len() > 1
    }

    pub(super) fn are_all_empty(&self) -> bool {
        self.apart.is_empty() && self.all.iter().all(|one| one.rows.is_empty())
    }

    /// The replica that the others are compared with: the one that has applied most; in elastickv
    /// one of those at the index that most nodes have applied.
    fn first(&self) -> Option<&Replica> {
        let beside = |applied| self.all.iter().filter(move |one| one.applied == applied);
        self.all.iter().max_by_key(|one| match one.stamps {
            Stamps::Indexes => (0, one.applied),
            Stamps::Clock => (beside(one.applied).count(), one.applied),
        })
    }

    /// Compares every node with that one.
    ///
    /// # Errors
    /// Why nothing, or not enough, could be compared.
    pub(super) fn compare(
        &self,
        clock: &Clock,
        excused: Excused<'_>,
        findings: &mut Findings,
    ) -> Result<String, String> {
        let Some(furthest) = self.first() else {
            return Err(self.apart.join("; "));
        };
        let (mut equal, mut alone) = (Vec::new(), self.apart.clone());
        let (mut elsewhere, mut differences) = (Vec::new(), Differences::default());
        for behind in self.all.iter().filter(|one| one.node != furthest.node) {
            let (node, applied) = (&behind.node, behind.applied);
            if behind.stamps == Stamps::Clock && applied != furthest.applied {
                let (other, at) = (&furthest.node, furthest.applied);
                let stands = format!("{node} stands at {applied}, and {other} at {at}");
                match excused(node) {
                    Some(why) => alone.push(format!("{stands}, as it may: {why}")),
                    None => elsewhere.push(stands),
                }
                continue;
            }
            let pair = Pair { behind, furthest };
            match pair.compare(&mut differences) {
                0 => alone.push(format!(
                    "{node} stands at {applied}, and has no row in common with {} at {}",
                    furthest.node, furthest.applied
                )),
                rows => equal.push(format!("{rows} rows of {node} (at {applied})")),
            }
        }
        differences.report(furthest.stamps, clock, findings);
        if !elsewhere.is_empty() {
            let reason = "where a clock stamps rows, only states at one index can be compared";
            return Err(format!("{}: {reason}", elsewhere.join("; ")));
        }
        let beside = format!("{} (at {})", furthest.node, furthest.applied);
        match (equal.is_empty(), alone.is_empty()) {
            (true, _) => Err(match alone.is_empty() {
                true => format!("there is no other state than that of {beside}"),
                false => alone.join("; "),
            }),
            (false, true) => Ok(format!("{} are those of {beside}", equal.join(", "))),
            (false, false) => Ok(format!(
                "{} are those of {beside}; not compared: {}",
                equal.join(", "),
                alone.join("; ")
            )),
        }
    }
}

/// Two states; the second has applied as much as the first, or more.
struct Pair<'a> {
    behind: &'a Replica,
    furthest: &'a Replica,
}

impl Pair<'_> {
    /// The number of keys that could be compared.
    fn compare(&self, differences: &mut Differences) -> u64 {
        let mut compared = 0;
        let (behind, furthest) = (&self.behind.rows, &self.furthest.rows);
        // Written after the index that the other has applied. What was there before is not known.
        let is_later = |version: &Version| {
            self.behind.stamps == Stamps::Indexes && version.index > self.behind.applied
        };
        let is_unknown = |key: &Vec<u8>| {
            self.behind.unknown.contains(key) || self.furthest.unknown.contains(key)
        };
        for (key, there) in furthest {
            if is_unknown(key) || is_later(there) || behind.get(key).is_some_and(is_later) {
                continue;
            }
            let here = behind.get(key);
            let (behind, furthest) = (self.behind.side(here), self.furthest.side(Some(there)));
            match here {
                Some(here) if here.index > there.index => {
                    differences.add(DifferenceKind::Lacks, key, furthest, behind);
                }
                Some(here) if here.index == there.index => match (here.digest, there.digest) {
                    (Some(one), Some(other)) if one != other => {
                        differences.add(DifferenceKind::OtherValue, key, behind, furthest);
                    }
                    (Some(_), Some(_)) => {
                        let nodes = [&*self.behind.node, &*self.furthest.node];
                        differences.add_shared(nodes, here.index);
                    }
                    _ => continue,
                },
                _ => differences.add(DifferenceKind::Lacks, key, behind, furthest),
            }
            compared += 1;
        }
        // The further node may have deleted it, unless both have applied the same.
        if self.behind.applied == self.furthest.applied {
            let is_alone = |(key, here): &(&Vec<u8>, &Version)| {
                !furthest.contains_key(*key) && !is_later(here) && !is_unknown(key)
            };
            for (key, here) in behind.iter().filter(is_alone) {
                let how = match self.behind.stamps {
                    Stamps::Indexes => DifferenceKind::Alone,
                    // A deletion leaves a row too.
                    Stamps::Clock => DifferenceKind::Lacks,
                };
                let (with, without) = (self.behind.side(Some(here)), self.furthest.side(None));
                differences.add(how, key, without, with);
                compared += 1;
            }
        }
        compared
    }
}

impl Replica {
    /// The row that this state has under a key.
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

/// A digest of a row's content, whichever node sealed it: its marks, its expiry and its value.
fn content(ring: &Keyring, key: &[u8], value: &[u8]) -> Option<u64> {
    let (header, body) = value.split_at_checked(VALUE_HEADER_BYTES)?;
    let opened;
    let plain = match header[0] & STATE {
        CLEAR => body,
        ENVELOPED => {
            let envelope = Envelope::of(body)?;
            let aad = envelope.storage_aad(header, key);
            opened = ring.open(&envelope, Purpose::Storage, &aad).ok()?;
            &opened[..]
        }
        _ => return None,
    };
    let mut hasher = DefaultHasher::new();
    let parts = match key.starts_with(LOCK) && plain.len() > LOCK_EXPIRY.end {
        true => [&plain[..LOCK_EXPIRY.start], &plain[LOCK_EXPIRY.end..]],
        false => [plain, &[]],
    };
    (header[0] & !STATE, &header[1..], parts).hash(&mut hasher);
    Some(hasher.finish())
}

#[cfg(test)]
#[path = "replicas/tests.rs"]
mod tests;

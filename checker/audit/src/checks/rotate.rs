//! Checks ENC-ROTATE: once a node is registered for a new key, it stops encrypting with older keys.
//!
//! The log has the exact indexes of rotations and registrations, but it may be compacted between two disk copies. The
//! sidecars then still show the order of the keys, and the writer registry shows the registered nodes.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_formats::Purpose;
use keyquake_formats::node_id::node_id;
use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, REACTIVATED_KEY, counted, grouped};

use super::rollout::committed;
use super::rotate_listed::ListedRotations;
use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::disk::key_entry::KeyEntry;
use crate::inspect::{DiskSnapshot, Need, Source};
use crate::violation::{Violations, violation};

const ID: Invariant = Invariant::EncRotate;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Kek],
    new_checker: |known, _| {
        if known.subject.encrypts_itself {
            Box::new(ListedRotations::default())
        } else {
            Box::new(Rotations::default())
        }
    },
};

/// Returns the grace period, in log entries, between a registration and the first use of the new key.
///
/// On a busy host a writer learns of its registration late, and a leader may already have encrypted pending
/// proposals.
fn grace_entries(purpose: Purpose) -> u64 {
    match purpose {
        Purpose::Storage => 300,
        Purpose::Raft => 1_000,
    }
}

fn active_key(sidecar: &Sidecar, purpose: Purpose) -> u32 {
    match purpose {
        Purpose::Storage => sidecar.active.storage,
        Purpose::Raft => sidecar.active.raft,
    }
}

#[derive(Default)]
struct Rotations {
    /// The last envelope that each process encrypted with each key, by key purpose and writer.
    last: BTreeMap<(Purpose, KeyWriter), LastUse>,
    /// Maps (key ID, node ID) to the lowest log index by which the node is known to have been registered for that key.
    registered_by: BTreeMap<(u32, u16), u64>,
    /// Like `registered_by`, but for the later epochs that a node registered for the same key after restarting.
    reregistered_by: BTreeMap<KeyWriter, u64>,
}

/// Identifies a process, by its node ID and epoch, and a key that it encrypted with.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyWriter {
    node_id: u16,
    key_id: u32,
    epoch: u16,
}

impl Rotations {
    /// Records an upper bound on the index of each registration. A node has applied every registration in its registry,
    /// so none of them can be past the end of its log.
    fn see_registry(&mut self, disk: &DiskSnapshot<'_>) {
        let compacted = disk.found.log_starts_after;
        if compacted == 0 && disk.entries().next().is_none() {
            return;
        }
        // Include the indexes of the rows, because they can be past the end of the log while a snapshot is being
        // installed.
        let indexes = disk.items.iter().filter_map(|item| item.index);
        let end = indexes.fold(compacted, u64::max);
        for row in &disk.found.registry {
            let slot = (row.key_id, row.node_id);
            let index = self.registered_by.entry(slot).or_insert(end);
            *index = end.min(*index);
            if row.last_seen > row.first_seen {
                let writer = KeyWriter {
                    node_id: row.node_id,
                    key_id: row.key_id,
                    epoch: row.last_seen,
                };
                let index = self.reregistered_by.entry(writer).or_insert(end);
                *index = end.min(*index);
            }
        }
    }

    /// Returns an upper bound on the log index at which a restarted process registered its epoch, or 0 if there is no
    /// such registration. Before that index, the process may use an old key even if an earlier process of the same node
    /// registered for a newer one.
    ///
    /// This happens when a node has lost its disk: it replays the log, and keeps using the old key until it has
    /// registered again.
    fn bound_since(&self, writer: KeyWriter) -> u64 {
        let last_epoch = KeyWriter {
            epoch: u16::MAX,
            ..writer
        };
        // The registry keeps only the latest epoch, so this one may not appear in any disk copy. The bound for a later
        // epoch holds for this one too.
        let bounds = self.reregistered_by.range(writer..=last_epoch);
        let bound = bounds.map(|(_, index)| *index).min();
        bound.filter(|_| writer.epoch > 0).unwrap_or(0)
    }

    /// Counts the registrations for a rotated key after which the node encrypted data late enough that the use of an
    /// older key would have been a violation.
    fn tested_registrations(&self, keys: &Keys) -> u64 {
        let rotated_to = keys.rotated_to();
        let is_tested = |new: u32, node_id: u16, since: u64| {
            let is_rotated = rotated_to.contains(&new)
                || keys.created.keys().any(|old| keys.is_newer(new, *old));
            is_rotated
                && self.last.iter().any(|(&(purpose, writer), last)| {
                    let used = writer.key_id;
                    let is_same_purpose =
                        used == new || keys.is_newer(used, new) || keys.is_newer(new, used);
                    let due = since.max(self.bound_since(writer)) + grace_entries(purpose);
                    writer.node_id == node_id && is_same_purpose && last.index > due
                })
        };
        let registrations = keys.registered.iter();
        registrations
            .filter(|&(&(key_id, node_id), &since)| is_tested(key_id, node_id, since))
            .count() as u64
    }
}

struct LastUse {
    index: u64,
    location: Location,
}

impl InvariantChecker for Rotations {
    fn see(&mut self, disk: &DiskSnapshot<'_>, _: &mut Violations) {
        if !disk.node.is_default_group() {
            return;
        }
        self.see_registry(disk);
        for item in &disk.items {
            // The header is enough, so that a bug that prevents decryption does not hide the use of an old key.
            let (Some(key_id), Some(nonce), Some(index)) = (item.key_id, item.nonce, item.index)
            else {
                continue;
            };
            let purpose = match (item.place, item.source) {
                // The rows of a snapshot are also checked in the tables, and a deleted entry may be uncommitted. Deleted
                // rows count, because most values are overwritten before any disk copy is taken.
                (Place::Snapshots, _) | (_, Source::Deleted { of_log: true }) => continue,
                (_, Source::Entry(entry)) if entry.overwritten => continue,
                (_, Source::Entry(_)) => Purpose::Raft,
                _ => Purpose::Storage,
            };
            let writer = KeyWriter {
                node_id: nonce.node_id(),
                key_id,
                epoch: nonce.epoch(),
            };
            let writer = (purpose, writer);
            let last = self.last.get(&writer).map(|last| last.index);
            if last < Some(index) {
                let location = disk.location(item);
                self.last.insert(writer, LastUse { index, location });
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        all.known.evidence()?;
        let mut keys = Keys::default();
        // Determine the order of the keys from all entries, including those seen on only a minority of nodes. Such an
        // entry may still have been committed, in which case the key that it created has replaced an older one.
        for ((index, _), (entry, _)) in &all.facts.key_entries {
            keys.make(*index, *entry);
        }
        for one in committed(all) {
            keys.register(one.index, one.entry);
        }
        for states in all.known.states.by_node.values() {
            keys.see_sidecars(states.iter().map(|state| &state.sidecar));
        }
        let rotated_to = keys.rotated_to();
        let rotations = keys.rotations.max(rotated_to.len() as u64);
        if rotations == 0 {
            return None;
        }
        for (&slot @ (key_id, _), &index) in &self.registered_by {
            if rotated_to.contains(&key_id) {
                keys.registered.entry(slot).or_insert(index);
            }
        }
        let members = all.known.members();
        for (&(purpose, writer), last) in &self.last {
            if last.index <= self.bound_since(writer) + grace_entries(purpose) {
                continue;
            }
            let KeyWriter {
                node_id, key_id, ..
            } = writer;
            let newer = keys.registered_before(purpose, node_id, key_id, last.index);
            if let (Some((newer, since)), Some(name)) = (newer, members.get(&node_id)) {
                let text = format!(
                    "{name} encrypted the data at index {} with the old key {key_id}, although it had been \
                     registered for the newer key {newer} since index {since}",
                    last.index
                );
                let mut found = violation(Anomaly::OldKeyUsed, last.location.clone(), text);
                let states = all.known.states.by_node.get(&**name).into_iter().flatten();
                let active = states.map(|state| active_key(&state.sidecar, purpose));
                if active
                    .skip_while(|key| *key != newer)
                    .any(|key| key == key_id)
                {
                    found.mechanism = Some(REACTIVATED_KEY.to_owned());
                }
                all.findings.push(ID, Anomaly::OldKeyUsed, found);
            }
        }
        let registrations = keys.registered.len() as u64;
        let absent = format!(
            "No node encrypted data after a rotation's grace period ({} log entries for storage keys, {} for Raft keys)",
            grouped(grace_entries(Purpose::Storage)),
            grouped(grace_entries(Purpose::Raft))
        );
        Some(Basis::optional(
            self.tested_registrations(&keys),
            &absent,
            format!(
                "No old key used after rotation: checked {} and {}",
                counted(rotations, "rotation"),
                counted(registrations, "registration")
            ),
        ))
    }
}

/// The keys of a cluster, and the nodes that may encrypt with them.
#[derive(Default)]
struct Keys {
    /// Maps each key ID to its purpose and the index of the entry that created it. A repeated rotation does not
    /// create a new key.
    created: BTreeMap<u32, (Purpose, u64)>,
    /// Pairs of (inactive key, active key) that have the same purpose and appeared together in a sidecar.
    replaced: BTreeSet<(u32, u32)>,
    /// The pairs in `replaced` whose active key was new to a node that already had the inactive one.
    superseded: BTreeSet<(u32, u32)>,
    /// Maps (key ID, node ID) to the index of the first committed registration after a rotation, or to an upper bound
    /// on that index.
    registered: BTreeMap<(u32, u16), u64>,
    /// The number of committed rotations.
    rotations: u64,
}

impl Keys {
    /// Records the keys that an entry creates. Entries must be passed in index order.
    fn make(&mut self, index: u64, entry: KeyEntry) {
        let mut add = |key_id, purpose| {
            self.created.entry(key_id).or_insert((purpose, index));
        };
        match entry {
            KeyEntry::Bootstrap { storage, raft } => {
                add(storage, Purpose::Storage);
                add(raft, Purpose::Raft);
            }
            KeyEntry::Rotate {
                purpose, key_id, ..
            } => add(key_id, purpose),
            _ => {}
        }
    }

    fn register(&mut self, index: u64, entry: KeyEntry) {
        let (key_id, writer) = match entry {
            KeyEntry::Register { key_id, writer } => (key_id, writer),
            KeyEntry::Rotate {
                key_id, proposer, ..
            } => {
                self.rotations += 1;
                (key_id, proposer)
            }
            _ => return,
        };
        let slot = (key_id, node_id(writer));
        self.registered.entry(slot).or_insert(index);
    }

    /// Records the states of one node's sidecar, oldest first.
    fn see_sidecars<'a>(&mut self, states: impl Iterator<Item = &'a Sidecar>) {
        let mut seen = BTreeSet::<u32>::new();
        for sidecar in states {
            for (&key_id, key) in &sidecar.keys {
                let active = active_key(sidecar, key.purpose);
                if key_id != active && sidecar.keys.contains_key(&active) {
                    self.replaced.insert((key_id, active));
                    if seen.contains(&key_id) && !seen.contains(&active) {
                        self.superseded.insert((key_id, active));
                    }
                }
            }
            seen.extend(sidecar.keys.keys());
        }
    }

    /// Returns whether `new` has the same purpose as `old` and was created after it.
    fn is_newer(&self, new: u32, old: u32) -> bool {
        match (self.created.get(&new), self.created.get(&old)) {
            (Some(new), Some(old)) => new.0 == old.0 && new.1 > old.1,
            // After a reactivation, each key has replaced the other, so only their arrival shows the order.
            _ => [&self.superseded, &self.replaced]
                .into_iter()
                .map(|pairs| (pairs.contains(&(old, new)), pairs.contains(&(new, old))))
                .find(|(forward, backward)| forward != backward)
                .is_some_and(|(forward, _)| forward),
        }
    }

    /// Returns the keys that replaced another key, according to the sidecars.
    fn rotated_to(&self) -> BTreeSet<u32> {
        self.replaced
            .iter()
            .filter(|(old, new)| self.is_newer(*new, *old))
            .map(|(_, new)| *new)
            .collect()
    }

    /// If a writer should have used a newer key than `key_id` at `index`, returns that key and the index at which the
    /// writer registered for it.
    fn registered_before(
        &self,
        purpose: Purpose,
        writer: u16,
        key_id: u32,
        index: u64,
    ) -> Option<(u32, u64)> {
        self.registered.iter().find_map(|(&(newer, node), &since)| {
            let is_due = node == writer && index > since + grace_entries(purpose);
            (is_due && self.is_newer(newer, key_id)).then_some((newer, since))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registered_writer_must_use_new_key() {
        let mut keys = Keys::default();
        let rotate = |key_id, purpose| KeyEntry::Rotate {
            purpose,
            key_id,
            proposer: 1,
        };
        let entries = [
            (
                3,
                KeyEntry::Bootstrap {
                    storage: 90,
                    raft: 80,
                },
            ),
            (10, rotate(50, Purpose::Storage)),
            (
                20,
                KeyEntry::Register {
                    key_id: 50,
                    writer: 2,
                },
            ),
        ];
        for (index, entry) in entries {
            keys.make(index, entry);
            keys.register(index, entry);
        }
        let newer =
            |writer, key_id, index| keys.registered_before(Purpose::Storage, writer, key_id, index);
        let late = grace_entries(Purpose::Storage);
        assert_eq!(newer(1, 90, 11 + late), Some((50, 10)));
        assert_eq!(newer(2, 90, 21 + late), Some((50, 20)));
        assert_eq!(
            newer(2, 90, 20 + late),
            None,
            "still within the grace period"
        );
        assert_eq!(newer(3, 90, 9_999), None, "the writer is not registered");
        assert_eq!(newer(1, 50, 9_999), None, "this is the newest key");
        assert_eq!(
            newer(1, 70, 9_999),
            None,
            "the key's creation index is unknown"
        );
        keys.make(30, rotate(70, Purpose::Storage));
        keys.make(40, rotate(50, Purpose::Storage));
        let newer = keys.registered_before(Purpose::Storage, 1, 70, 9_999);
        assert_eq!(
            newer, None,
            "a repeated rotation does not make the key newer"
        );
        let raft = keys.registered_before(Purpose::Raft, 1, 80, 9_999);
        assert_eq!(raft, None, "only the storage key was rotated");
    }
}

//! Checks ENC-EPOCH: each process encrypts with a higher epoch than the node's earlier processes, and registers that
//! epoch.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Place, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{DiskSnapshot, Item, Need, Source};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncEpoch;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Kek],
    new_checker: |_, _| Box::new(Epochs::default()),
};

/// The number of new entries that a restarted node may apply before its epoch must be registered. Registration requires
/// a reachable leader, so it can be delayed.
const REGISTERED_AFTER: u64 = 300;

#[derive(Default)]
struct Epochs {
    /// The last index of the longest log seen so far.
    log_end: u64,
    /// For each node, the highest log indexes, term and epochs that its processes had reached before they exited.
    ended: BTreeMap<String, ExitedProcessState>,
    /// The processes that encrypted data, keyed by node ID, key ID and epoch.
    writers: BTreeMap<(u16, u32, u16), Writer>,
}

/// The range of log indexes over which one process encrypted data with one key.
struct Writer {
    /// The highest log index seen before this process was first observed, or `None` for the node's first process.
    start_index: Option<u64>,
    /// The highest index of any row or log entry that the process encrypted.
    last: u64,
}

#[derive(Default)]
struct ExitedProcessState {
    rows_end: u64,
    log_end: u64,
    /// The highest term in the node's log.
    log_term: u64,
    /// Maps each key ID to the last epoch that the node used.
    epochs: BTreeMap<u32, u16>,
}

impl InvariantChecker for Epochs {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        if !disk.node.is_default_group() {
            return;
        }
        let node = disk.node.name;
        // For each key, epoch and kind of file, find the envelope with the highest log index that this node encrypted.
        let mut latest: BTreeMap<(u32, u16, Place), (u64, &Item<'_>)> = BTreeMap::new();
        let mut rows_end = disk.rows_end();
        for (item, key_id, nonce) in disk.envelopes() {
            let Some(index) = item.index else {
                continue;
            };
            // The rows of a snapshot may have been encrypted by the node that sent the snapshot.
            if nonce.node_id() != disk.node.id() {
                continue;
            }
            if item.place == Place::Snapshots {
                // A power loss can leave the tables behind the snapshot. The next process then restores these rows
                // without encrypting them again.
                rows_end = rows_end.max(index);
                continue;
            }
            let of_epoch = latest.entry((key_id, nonce.epoch(), item.place));
            let last = of_epoch.or_insert((index, item));
            if index >= last.0 {
                *last = (index, item);
            }
        }
        let has_exited = self.ended.contains_key(node);
        for ((key_id, epoch, _), (index, _)) in &latest {
            let writer = self.writers.entry((disk.node.id(), *key_id, *epoch));
            let writer = writer.or_insert(Writer {
                start_index: has_exited.then_some(self.log_end),
                last: 0,
            });
            writer.last = writer.last.max(*index);
        }
        if let Some(before) = self.ended.get(node) {
            for ((key_id, epoch, _), (index, item)) in &latest {
                // A leader may send entries before they reach its own log, exit, and receive them back after
                // restarting. An entry is therefore attributed to the new process only if it has a later term.
                let (end_index, may_be_of_it) = match item.source {
                    Source::Entry(entry) => (before.log_end, entry.term <= before.log_term),
                    _ => (before.rows_end, false),
                };
                let last = before.epochs.get(key_id).filter(|last| epoch <= *last);
                if let Some(last) = last.filter(|_| *index > end_index && !may_be_of_it) {
                    let text = format!(
                        "{node} encrypted the data at index {index} with epoch {epoch} of key {key_id}, but an earlier \
                         process of the node had already used epoch {last} before it exited at index {end_index}"
                    );
                    let (cause, location) = (format!("{key_id} {epoch}"), disk.location(item));
                    findings.add_by_cause(ID, Anomaly::EpochUsedAgain, cause, location, text);
                }
            }
        }
        let (log_end, log_term) = disk.log_end();
        self.log_end = self.log_end.max(log_end);
        if disk.node.is_down {
            let end_index = self.ended.entry(node.to_owned()).or_default();
            end_index.rows_end = end_index.rows_end.max(rows_end);
            end_index.log_end = end_index.log_end.max(log_end);
            end_index.log_term = end_index.log_term.max(log_term);
            for (key_id, epoch, _) in latest.into_keys() {
                let last = end_index.epochs.entry(key_id).or_default();
                *last = epoch.max(*last);
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        all.known.evidence()?;
        let members = all.known.members();
        for ((node_id, key_id, epoch), location) in &all.facts.sealed {
            let Some(name) = members.get(node_id) else {
                continue;
            };
            let writer = self.writers.get(&(*node_id, *key_id, *epoch));
            let may_be_early = |writer: &Writer| {
                (writer.start_index)
                    .is_some_and(|start_index| writer.last <= start_index + REGISTERED_AFTER)
            };
            if writer.is_some_and(may_be_early) {
                continue;
            }
            // Retiring a key removes its rows from the writer registry, so they may not appear in any disk copy.
            if all.known.is_retired(*key_id) {
                continue;
            }
            let text = match all.facts.registered.get(&(*key_id, *node_id)) {
                None => format!(
                    "{name} encrypted with key {key_id} but never appeared in a writer registry for that key"
                ),
                Some(row) if *epoch > row.last_seen => format!(
                    "{name} encrypted with epoch {epoch} of key {key_id} but registered only up to epoch {}",
                    row.last_seen
                ),
                Some(_) => continue,
            };
            all.findings
                .add(ID, Anomaly::SealedUnregistered, location.clone(), text);
        }
        let writers = all.facts.sealed.len();
        (writers > 0 || all.may_have_missed_sidecars()).then(|| {
            Basis::optional(writers as u64, "No node encrypted any data", format!(
                "No unregistered or reused epoch: checked {} (one per node, key and epoch) in {}",
                counted(writers, "writer"),
                counted(all.tally.evidence.copies, "disk copy")
            ))
        })
    }
}

//! Checks ENC-REGISTRY: the writer registry has a row for every member that encrypts, each row belongs to one writer,
//! and epochs never decrease.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Place, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{DiskSnapshot, Need};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncRegistry;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks],
    new_checker: |_, _| Box::new(Registry::default()),
};

#[derive(Default)]
struct Registry {
    /// Maps each key ID and 16-bit node ID to the writer's full ID.
    writers: BTreeMap<(u32, u16), u64>,
    /// Maps (node, key ID, writer ID) to the writer's last epoch in that node's copy of the registry, and to an upper
    /// bound on the log index at which the epoch was registered.
    last_seen: BTreeMap<(String, u32, u16), (u16, u64)>,
}

impl InvariantChecker for Registry {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        let rows_end = disk.rows_end();
        let end = rows_end.max(disk.log_end().0);
        for row in &disk.found.registry {
            let slot = (row.key_id, row.node_id);
            let location = disk
                .file(Place::Tables, &disk.node.paths.data_dir)
                .key_id(row.key_id);
            let name = format!("writer {:04x} for key {}", row.node_id, row.key_id);
            let mut add = |anomaly, text| {
                findings.add_by_cause(ID, anomaly, &name, location.clone(), text);
            };
            if row.full_node_id as u16 != row.node_id || row.first_seen > row.last_seen {
                add(
                    Anomaly::RowNotRight,
                    format!(
                        "the registry row of {name} is inconsistent: its full node ID is {:#x}, its first epoch is {}, \
                         and its last epoch is {}",
                        row.full_node_id, row.first_seen, row.last_seen
                    ),
                );
            }
            let known = *self.writers.entry(slot).or_insert(row.full_node_id);
            if known != row.full_node_id {
                let text = format!(
                    "{name} has the full node ID {:#x}, but previously had {known:#x}",
                    row.full_node_id
                );
                add(Anomaly::TwoWriters, text);
            }
            // A killed node can restart from an older state, so the last epoch may decrease. That is a violation only
            // if the state has again reached the log index at which the higher epoch was seen.
            let slot = (disk.node.name.to_owned(), row.key_id, row.node_id);
            let (last, by) = self.last_seen.entry(slot).or_insert((row.last_seen, end));
            if row.last_seen > *last {
                (*last, *by) = (row.last_seen, end);
            } else if row.last_seen < *last && rows_end >= *by {
                let text = format!(
                    "the last epoch of {name} decreased from {last} to {}, although the higher epoch was registered at \
                     or before log index {by} and the node has applied that index",
                    row.last_seen
                );
                add(Anomaly::LastSeenRegressed, text);
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        all.known.evidence()?;
        let members = all.known.members();
        for ((node_id, key_id, _), location) in &all.facts.sealed {
            // Retiring a key removes its rows from the writer registry, so they may not appear in any disk copy.
            let is_registered = all.facts.registered.contains_key(&(*key_id, *node_id))
                || all.known.is_retired(*key_id);
            if let Some(name) = members.get(node_id).filter(|_| !is_registered) {
                let text = format!(
                    "{name} encrypted with key {key_id} but never appeared in a writer registry for that key"
                );
                all.findings
                    .add(ID, Anomaly::WriterWithoutRow, location.clone(), text);
            }
        }
        let rows = all.facts.registered.len();
        (rows > 0 || all.may_have_missed_sidecars()).then(|| {
            let copies = all.tally.evidence.copies;
            Basis::optional(
                rows as u64,
                "No writer was registered",
                format!(
                    "The writer registry is consistent: checked {} in {}",
                    counted(rows, "row"),
                    counted(copies, "disk copy")
                ),
            )
        })
    }
}

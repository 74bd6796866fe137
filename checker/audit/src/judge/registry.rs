//! ENC-REGISTRY: the registry of writers has a row of every member that seals, one writer per row, and its epochs only
//! grow.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Place;

use super::{Basis, DiskInvariant, Gathered, Judge};
use crate::finding::Findings;
use crate::look::{Look, Need};

const ID: Invariant = Invariant::EncRegistry;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks],
    judge: |_, _| Box::new(Registry::default()),
};

#[derive(Default)]
struct Registry {
    /// By key and node id: the whole id of the writer.
    writers: BTreeMap<(u32, u16), u64>,
    /// By node, key and node id: the last epoch in the registry on its disk, and an index that the node
    /// had not passed when that epoch was first seen.
    last_seen: BTreeMap<(String, u32, u16), (u16, u64)>,
}

impl Judge for Registry {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        let rows_end = look.rows_end();
        let end = rows_end.max(look.log_end().0);
        for row in &look.found.registry {
            let slot = (row.key_id, row.node_id);
            let location = look
                .file(Place::Tables, &look.node.paths.data_dir)
                .key_id(row.key_id);
            let name = format!("writer {:04x} under key {}", row.node_id, row.key_id);
            let mut add = |anomaly, text| {
                findings.add_by_cause(ID, anomaly, &name, location.clone(), text);
            };
            if row.full_node_id as u16 != row.node_id || row.first_seen > row.last_seen {
                add(
                    Anomaly::RowNotRight,
                    format!("the row of {name} is in itself not right: {row:?}"),
                );
            }
            let known = *self.writers.entry(slot).or_insert(row.full_node_id);
            if known != row.full_node_id {
                let text = format!("{name} is {:#x} here, and was {known:#x}", row.full_node_id);
                add(Anomaly::TwoWriters, text);
            }
            // Last epochs only grow, as the state does. After a kill, a node may start again from an older state.
            let slot = (look.node.name.to_owned(), row.key_id, row.node_id);
            let (last, by) = self.last_seen.entry(slot).or_insert((row.last_seen, end));
            if row.last_seen > *last {
                (*last, *by) = (row.last_seen, end);
            } else if row.last_seen < *last && rows_end >= *by {
                let text = format!(
                    "the last epoch of {name} went back from {last} to {}, though nothing before index {by} is missing",
                    row.last_seen
                );
                add(Anomaly::LastSeenGoesBack, text);
            }
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        all.known.evidence()?;
        let members = all.known.members();
        for ((node_id, key_id, _), location) in &all.facts.sealed {
            let is_registered = all.facts.registered.contains_key(&(*key_id, *node_id));
            if let Some(name) = members.get(node_id).filter(|_| !is_registered) {
                let text = format!(
                    "{name} sealed under key {key_id}, and no registry ever had a row of it under that key"
                );
                all.findings
                    .add(ID, Anomaly::WriterWithoutRow, location.clone(), text);
            }
        }
        let rows = all.facts.registered.len();
        (rows > 0 || all.may_have_missed_sidecars()).then(|| {
            let copies = all.tally.evidence.copies;
            Ok(format!(
                "{rows} rows, each of one writer, none going back, in {copies} copies of disks"
            ))
        })
    }
}

//! Opens every envelope in the files of a node, and notes the canaries in what is in the clear.

use std::collections::BTreeMap;

use keyquake_judge::Place;
use rustc_hash::FxHashSet;

use super::clock::Clock;
use super::diagnose::Diagnosis;
use super::state::{KnownIndex, State};
use super::tally::Tally;
use super::{Item, Known, Look, Missing, Node};
use crate::disk::{DiskContents, Stamps, Table};
use crate::nonces::NonceSet;
use crate::scan::{Hit, Needles};

pub(crate) struct Reader<'a> {
    pub(crate) known: &'a Known<'a>,
    pub(super) needles: &'a Needles,
    pub(crate) nonces: &'a mut NonceSet,
    /// By Raft group: which entry wrote which row, for rows that do not say it themselves.
    pub(crate) clocks: BTreeMap<u64, Clock>,
    pub(crate) tally: Tally,
    /// Envelopes of which it was asked why they stay shut.
    pub(super) diagnosed: u32,
    /// By node and key: why envelopes under a key that the node does not have stay closed.
    pub(super) unknown_keys: BTreeMap<(String, bool, u32), Diagnosis>,
    /// Deleted rows in copies that were opened already.
    pub(super) deleted_opened: FxHashSet<u64>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(
        known: &'a Known<'a>,
        needles: &'a Needles,
        nonces: &'a mut NonceSet,
        missing: Missing,
    ) -> Reader<'a> {
        Reader {
            known,
            needles,
            nonces,
            clocks: BTreeMap::new(),
            tally: Tally::new(known, missing),
            diagnosed: 0,
            unknown_keys: BTreeMap::new(),
            deleted_opened: FxHashSet::default(),
        }
    }

    pub(crate) fn clock(&mut self, group: u64) -> &mut Clock {
        self.clocks.entry(group).or_default()
    }

    /// Looks at what was read of a node.
    pub(crate) fn look<'l>(&'l mut self, node: &'l Node<'l>, found: &'l DiskContents) -> Look<'l> {
        if node.is_final() {
            self.tally.begin(node, found);
        }
        for gap in &found.gaps {
            self.tally.gap(node, gap);
        }
        let cuts = found.cuts.iter().map(|cut| format!("{}: {cut}", node.name));
        self.tally.of(node).cuts.extend(cuts);
        let mut items = Vec::new();
        // A row may have been moved from any table of the state.
        let all: Vec<&Table> = found.tables.iter().chain(&found.table_logs).collect();
        for placed in found.placed_tables() {
            self.rows(node, placed, &all, found.stamps, &mut items);
        }
        for log in &found.logs {
            let entries = log.entries.iter();
            items.extend(entries.map(|entry| self.entry(node, log, entry)));
        }
        for table in found.snapshots.iter().map(|snapshot| &snapshot.table) {
            let placed = (Place::Snapshots, table);
            self.rows(node, placed, &[table], found.stamps, &mut items);
        }
        self.deleted(node, found, &mut items);
        let unplaced = std::mem::take(&mut self.clock(node.group).unplaced);
        if unplaced > 0 {
            let gap = format!(
                "{unplaced} values in the clear can't be said to be older or newer than phase 1: no log \
                 holds the entries that made them, nor any near the cutover"
            );
            self.tally.gap(node, gap);
        }
        let (known, clock) = (self.known, &*self.clock(node.group));
        let caught_up = known
            .evidence()
            .and_then(|evidence| evidence.caught_up(node.name, node.group));
        let caught_up = caught_up.filter(|_| found.stamps == Stamps::Clock);
        let applied = caught_up.map(|applied| KnownIndex { applied, clock });
        Look {
            known,
            node,
            found,
            final_state: node.is_final().then(|| State::at(found, applied)),
            items,
        }
    }

    /// Notes the canaries in the clear value or proposal of an item.
    pub(super) fn see_clear(&mut self, item: &mut Item<'_>, bytes: &[u8], is_row: bool) {
        self.needles.each_in(bytes, |hit, _| {
            if let Hit::Canary(at, _) = hit {
                self.tally.sightings[at].in_rows = true;
                self.tally.sightings[at].as_version |= is_row;
                item.canary.get_or_insert(at);
            }
        });
    }
}

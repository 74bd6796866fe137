//! Decrypts every envelope in a node's files, and records the canaries in plaintext rows and entries.

use std::collections::BTreeMap;

use keyquake_record::{Place, counted};
use rustc_hash::FxHashSet;

use super::clock::Clock;
use super::diagnose::Diagnosis;
use super::state::{KnownIndex, State};
use super::tally::Tally;
use super::unknown_formats::UnknownFormat;
use super::{DiskSnapshot, Known, Missing, Node, Occurrence};
use crate::disk::{DiskContents, Stamps, Table};
use crate::nonces::NonceSet;
use crate::scan::Needles;

/// A node's name, whether the disk is its final one, and a key ID.
type NodeKey = (String, bool, u32);

pub(crate) struct Reader<'a> {
    pub(crate) known: &'a Known<'a>,
    pub(super) needles: &'a Needles,
    pub(crate) nonces: &'a mut NonceSet,
    /// The mapping from timestamps to log indexes for each Raft group, used for rows that do not carry their log index.
    pub(crate) clocks: BTreeMap<u64, Clock>,
    pub(crate) tally: Tally,
    /// The number of decryption failures that were submitted for diagnosis.
    pub(super) diagnosed: u32,
    pub(super) diagnosed_by_scope: BTreeMap<(NodeKey, Place), u32>,
    /// Cached diagnoses of missing keys.
    pub(super) unknown_keys: BTreeMap<NodeKey, Diagnosis>,
    /// Hashes of the deleted rows that were already decrypted in a copy.
    pub(super) deleted_opened: FxHashSet<u64>,
    /// Hashes of the values in which decompression revealed nothing.
    pub(super) searched_values: FxHashSet<u128>,
    /// The leaks that [`Self::snapshot`] found by decompressing rows and entries.
    pub(crate) compressed_leaks: Vec<Occurrence<'a>>,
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
            diagnosed_by_scope: BTreeMap::new(),
            unknown_keys: BTreeMap::new(),
            deleted_opened: FxHashSet::default(),
            searched_values: FxHashSet::default(),
            compressed_leaks: Vec::new(),
        }
    }

    pub(crate) fn clock(&mut self, group: u64) -> &mut Clock {
        self.clocks.entry(group).or_default()
    }

    /// Decrypts a node's parsed files into a disk snapshot.
    pub(crate) fn snapshot<'l>(
        &'l mut self,
        node: &'l Node<'l>,
        found: &'l DiskContents,
    ) -> DiskSnapshot<'l> {
        if node.is_final() {
            self.tally.start_node(node, found);
        }
        for gap in &found.gaps {
            self.tally.gap(node, gap);
        }
        if let Some(version) = self.clock(node.group).unknown_metadata {
            self.tally
                .unknown_formats
                .add(UnknownFormat::Transaction(version));
        }
        let cuts = found.cuts.iter().map(|cut| format!("{}: {cut}", node.name));
        self.tally.of(node).cuts.extend(cuts);
        let mut items = Vec::new();
        // If an envelope fails to decrypt, the diagnosis searches all of these tables for a row that it was moved from.
        let all: Vec<&Table> = found.tables.iter().chain(&found.table_logs).collect();
        for located_table in found.tables_with_places() {
            self.rows(node, located_table, &all, found.stamps, &mut items);
        }
        for log in &found.logs {
            let entries = log.entries.iter();
            items.extend(entries.map(|entry| self.entry(node, log, entry)));
        }
        for table in found.snapshots.iter().map(|snapshot| &snapshot.table) {
            let located_table = (Place::Snapshots, table);
            self.rows(node, located_table, &[table], found.stamps, &mut items);
        }
        self.deleted(node, found, &mut items);
        let unplaced = std::mem::take(&mut self.clock(node.group).unplaced);
        if unplaced > 0 {
            let gap = format!(
                "found {}, but cannot determine whether the write happened before storage encryption was enabled, \
                 because no node's Raft log still has the entries from that time",
                counted(unplaced, "plaintext value")
            );
            self.tally
                .of(node)
                .unplaced
                .push(format!("{}: {gap}", node.name));
        }
        let (known, clock) = (self.known, &*self.clock(node.group));
        let caught_up = known
            .evidence()
            .and_then(|evidence| evidence.caught_up(node.name, node.group));
        let caught_up = caught_up.filter(|_| found.stamps == Stamps::Clock);
        let applied = caught_up.map(|applied| KnownIndex { applied, clock });
        DiskSnapshot {
            known,
            node,
            found,
            final_state: node.is_final().then(|| State::at(found, applied)),
            items,
        }
    }
}

//! Infers the version order of a register from real time (Gibbons and Korach 1997).
//!
//! Consider the transactions that wrote or read a version. The version existed by the time the first of them completed,
//! and had not been replaced yet when the last of them started. Version `a` therefore precedes version `b` if the
//! earliest completion of `a` is before the latest start of `b`. A chain of helper nodes, one per version and sorted by
//! completion, orders the transactions that wrote or read `a` before the writer of `b`.

use rustc_hash::FxHashMap;

use super::versions::{Touch, UNKNOWN, Versions};
use crate::graph::Kinds;
use crate::txn::store::{Id, NONE, Store};

#[derive(Clone, Copy)]
struct Zone {
    /// The index of the version's write among the accesses to its key.
    version: u32,
    writer: Id,
    /// The earliest completion of a transaction that wrote or read the version, or [`NONE`] if none is known.
    end: u32,
    /// The latest start of a transaction that wrote or read the version.
    latest_start: u32,
}

#[derive(Default)]
pub(super) struct Zones {
    zones: Vec<Zone>,
    /// For each access to the key, the index of its version's zone.
    of: Vec<u32>,
    by_start: Vec<u32>,
}

/// The numbering and layout of a register's helper nodes.
pub(super) struct Chain {
    pub first: u32,
    /// Whether read-write and write-write edges need separate helper nodes.
    pub apart: bool,
}

impl Zones {
    /// Computes the zone of each version: the interval between the earliest completion and the latest start of the
    /// transactions that wrote or read it.
    ///
    /// If the zones would order two versions before each other, they are recomputed from the writers' times alone. The
    /// stale reads that caused the contradiction then show up as dependency cycles.
    pub fn fill(&mut self, store: &Store, versions: &Versions, row: &[Touch], start: usize) {
        self.collect(store, versions, row);
        for touch in row.iter().filter(|touch| !touch.is_write) {
            if touch.version >= UNKNOWN {
                continue;
            }
            let zone = self.of[touch.version as usize - start];
            let Some(zone) = self.zones.get_mut(zone as usize) else {
                continue;
            };
            zone.end = zone.end.min(store.ended[touch.transaction as usize]);
            zone.latest_start = zone
                .latest_start
                .max(store.begun[touch.transaction as usize]);
        }
        self.sort();
        if self.contradict() {
            self.collect(store, versions, row);
            self.sort();
        }
    }

    fn sort(&mut self) {
        self.zones
            .sort_unstable_by_key(|zone| (zone.end, zone.version));
        self.by_start.clear();
        for (at, zone) in (0..).zip(&self.zones) {
            self.of[zone.version as usize] = at;
            self.by_start.push(at);
        }
        let zones = &self.zones;
        self.by_start
            .sort_unstable_by_key(|&at| (zones[at as usize].latest_start, at));
    }

    fn collect(&mut self, store: &Store, versions: &Versions, row: &[Touch]) {
        self.zones.clear();
        self.of.clear();
        self.of.resize(row.len(), NONE);
        for (version, touch) in row.iter().enumerate() {
            let writer = touch.transaction;
            let counts = touch.is_write && touch.is_last;
            if !counts || !versions.took_effect[writer as usize] {
                continue;
            }
            self.of[version] = self.zones.len() as u32;
            self.zones.push(Zone {
                version: version as u32,
                writer,
                end: store.ended[writer as usize],
                latest_start: store.begun[writer as usize],
            });
        }
    }

    /// Returns whether the zones order some two versions before each other. This happens if each zone's `end` precedes
    /// the other's `latest_start`.
    fn contradict(&self) -> bool {
        self.zones.iter().enumerate().any(|(at, zone)| {
            let after = self.zones[at + 1..].iter();
            after
                .take_while(|other| other.end < zone.latest_start)
                .any(|other| zone.end < other.latest_start)
        })
    }

    /// Emits the edges and returns the number of helper nodes. `updates` is a sorted list of (transaction, version
    /// read, version written), for the transactions that read one version and wrote another.
    pub fn edges<'r>(
        &self,
        chain: &Chain,
        updates: &[(Id, u32, u32)],
        readers: impl Fn(u32) -> &'r [Id],
        give: &mut impl FnMut(u32, u32, Kinds),
    ) -> u32 {
        let only_reads = |reader: &&Id| {
            let found = updates.binary_search_by_key(*reader, |&(id, ..)| id);
            found.is_err()
        };
        let latest = self
            .zones
            .iter()
            .map(|zone| zone.latest_start)
            .max()
            .unwrap_or(0);
        let linked = self.zones.partition_point(|zone| zone.end < latest) as u32;
        let both = Kinds::WW.with(Kinds::TAIL).with(Kinds::TIMED);
        // The helper chains for read-write and write-write edges, each with the kind of its edges.
        let lanes: &[(u32, Kinds)] = &[
            (chain.first, if chain.apart { MISSED } else { both }),
            (
                chain.first + if chain.apart { linked } else { 0 },
                if chain.apart { OVERWRITES } else { both },
            ),
        ];
        let [(missed, _), (overwritten, _)] = *lanes else {
            return 0;
        };
        let lanes = if chain.apart { lanes } else { &lanes[..1] };
        for (at, zone) in (0..linked).zip(&self.zones) {
            for &reader in readers(zone.version).iter().filter(only_reads) {
                give(reader, missed + at, MISSES);
            }
            give(zone.writer, overwritten + at, OVERWRITES);
            for &(first, kind) in lanes.iter().filter(|_| at > 0) {
                give(first + at - 1, first + at, kind);
            }
        }
        for (at, zone) in (0..).zip(&self.zones) {
            let before =
                self.zones
                    .partition_point(|other| other.end < zone.latest_start) as u32;
            // The chain of helper nodes connects this version only to versions with an earlier `end`. A version with a
            // later `end` also precedes it if that `end` is before this version's `latest_start`, and needs direct
            // edges.
            if let Some(last) = before.min(at).checked_sub(1) {
                for &(first, kind) in lanes {
                    give(first + last, zone.writer, kind);
                }
            }
            for other in (at + 1..before).filter_map(|other| self.zones.get(other as usize)) {
                give(other.writer, zone.writer, OVERWRITES);
                let missed = readers(other.version).iter();
                for &reader in missed.filter(|&&reader| reader != zone.writer) {
                    give(reader, zone.writer, MISSES);
                }
            }
        }
        for &update in updates {
            self.of_update(update, missed, linked, give);
        }
        linked * lanes.len() as u32
    }

    /// Emits the edges of a transaction that read one version and wrote another.
    ///
    /// As a reader, the transaction precedes the writers of all later versions, but it is one of those writers itself.
    /// To avoid a false cycle, its edge enters the chain of helper nodes after the version that it wrote. The versions
    /// skipped in this way overlap that version in time, so there are few of them unless updates were lost.
    fn of_update(
        &self,
        (id, read, written): (Id, u32, u32),
        missed: u32,
        linked: u32,
        give: &mut impl FnMut(u32, u32, Kinds),
    ) {
        const DIRECT_MAX: usize = 1_000;
        let [Some(from), Some(own)] = [read, written].map(|version| self.zone(version)) else {
            return;
        };
        let enters = self
            .zones
            .partition_point(|zone| zone.end < own.latest_start) as u32;
        let enters = enters.max(self.of[read as usize]);
        if enters < linked {
            give(id, missed + enters, MISSES);
        }
        let until = self
            .zones
            .get(enters as usize)
            .map_or(NONE, |zone| zone.end);
        let first = self
            .by_start
            .partition_point(|&at| self.zones[at as usize].latest_start <= from.end);
        let between = self.by_start[first..]
            .iter()
            .map(|&at| self.zones[at as usize]);
        for zone in between
            .take_while(|zone| zone.latest_start <= until)
            .take(DIRECT_MAX)
        {
            if zone.version != written && zone.version != read {
                give(id, zone.writer, MISSES);
            }
        }
    }

    fn zone(&self, version: u32) -> Option<Zone> {
        let at = *self.of.get(version as usize)?;
        self.zones.get(at as usize).copied()
    }

    /// Returns whether real time shows that one version precedes another. Both are given as the positions of their
    /// writes.
    pub fn before(&self, start: usize, version: u32, other: u32) -> bool {
        let zone = |version: u32| self.zone(version.checked_sub(start as u32)?);
        match (zone(version), zone(other)) {
            (Some(a), Some(b)) => a.end < b.latest_start,
            _ => false,
        }
    }
}

const MISSES: Kinds = Kinds::RW.with(Kinds::TIMED);
const MISSED: Kinds = Kinds::TAIL.with(Kinds::TIMED);
const OVERWRITES: Kinds = Kinds::WW.with(Kinds::TIMED);

/// Returns the pairs (version, later version) that a single process accessed consecutively.
pub(super) fn of_processes(store: &Store, versions: &Versions, key: u32) -> Vec<(u32, u32)> {
    let mut pairs = Vec::new();
    let mut last: FxHashMap<u32, (Id, u32)> = FxHashMap::default();
    for touch in versions.touches.row(key) {
        let id = touch.transaction;
        let counts = versions.took_effect[id as usize] && touch.version < UNKNOWN;
        if !counts || (touch.is_write && !touch.is_last) {
            continue;
        }
        let process = store.process[id as usize];
        if let Some((before, version)) = last.insert(process, (id, touch.version))
            && before != id
            && version != touch.version
        {
            pairs.push((version, touch.version));
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    pairs
}

//! Infers the dependencies between transactions from the version order.
//!
//! Version `a` precedes version `b` in these cases:
//!
//! - `a` is the initial version.
//! - The writer of `b` had read `a` (*writes follow reads*).
//! - A transaction that read `b`, but not from the writer of `a`, also read a value from that writer (*atomic
//!   visibility*).
//! - Real time implies it (`zones`).

use super::versions::{INITIAL, Touch, UNKNOWN, Versions};
use super::zones::{self, Zones};
use crate::graph::{Edges, Kinds, tail};
use crate::txn::store::{Id, NONE, Step, StepKind, Store};

/// The rules for inferring version order that are sound at an isolation level.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deduce {
    pub writes_follow_reads: bool,
    pub atomic_visibility: bool,
    /// Whether a greater value is always a later version, as with counters.
    pub growing: bool,
    /// The order of transactions from which version order may be inferred: process order, real-time order, or neither.
    pub order: Kinds,
    /// Whether the start and the commit of a transaction are separate events, as in snapshot isolation.
    pub apart: bool,
}

pub(super) struct RegisterEdges<'a> {
    pub store: &'a Store,
    pub versions: &'a Versions,
    pub deduce: Deduce,
    /// The (key, version, later version) triples inferred from atomic visibility.
    pub visible: Vec<(u32, u32, u32)>,
}

impl<'a> RegisterEdges<'a> {
    pub fn new(store: &'a Store, versions: &'a Versions, deduce: Deduce) -> Self {
        let visible = if deduce.atomic_visibility {
            visible(store, versions)
        } else {
            Vec::new()
        };
        RegisterEdges {
            store,
            versions,
            deduce,
            visible,
        }
    }
}

/// Infers version order from atomic visibility. A transaction R that reads one write of a transaction W must observe
/// all of W's writes. So if W also wrote another key, any different version of that key that R read or wrote is later
/// than W's version.
fn visible(store: &Store, versions: &Versions) -> Vec<(u32, u32, u32)> {
    let mut pairs = Vec::new();
    let mut cursors = versions.touches.starts();
    // For each key, the transaction that read it last, and the version that it read.
    let mut read: Vec<(Id, u32)> = vec![(NONE, 0); store.keys.len()];
    let mut wrote: Vec<(Id, u32)> = vec![(NONE, 0); store.keys.len()];
    let mut reads: Vec<(u32, Touch)> = Vec::new();
    for id in store.ids() {
        reads.clear();
        let steps = store.steps_of(id).iter();
        let touches = |step: &&Step| match step.kind() {
            StepKind::Write | StepKind::Read => true,
            StepKind::Special => store.special_read(**step).is_some(),
            StepKind::Repeated | StepKind::Indeterminate => false,
        };
        for step in steps.filter(touches) {
            let key = step.key();
            let at = &mut cursors[key as usize];
            let touch = versions.touches.items[*at as usize];
            *at += 1;
            if !touch.is_write && touch.version < UNKNOWN {
                read[key as usize] = (id, touch.version);
                reads.push((key, touch));
            }
            if touch.is_write && touch.is_last {
                wrote[key as usize] = (id, touch.version);
            }
        }
        for &(from, touch) in &reads {
            let writer = versions.touch(touch.version).transaction;
            for step in store.steps_of(writer) {
                let key = step.key();
                let (reader, version) = read[key as usize];
                let other = key != from && reader == id;
                let other = other && versions.touch(version).transaction != writer;
                let (overwriter, later) = wrote[key as usize];
                if !other && overwriter != id {
                    continue;
                }
                let own = versions.find(key, writer, |touch| touch.is_write && touch.is_last);
                let Some(own) = own else { continue };
                if other {
                    pairs.push((key, own.version, version));
                }
                if overwriter == id {
                    pairs.push((key, own.version, later));
                }
            }
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    pairs
}

/// Buffers that are reused for every key.
#[derive(Default)]
struct Scratch {
    /// The start of each version's row in `readers`.
    at: Vec<u32>,
    readers: Vec<Id>,
    initial: Vec<Id>,
    writers: Vec<Id>,
    pairs: Vec<(u32, u32)>,
    later: Vec<Id>,
    /// The read-modify-writes, as (transaction, version read, version written). Versions are positions in the key's row
    /// of accesses.
    updates: Vec<(Id, u32, u32)>,
    zones: Zones,
}

impl Scratch {
    /// Collects the readers of each version of a key. A version is identified by the index of its write in `row`, which
    /// holds all accesses to the key.
    fn fill(&mut self, start: usize, row: &[Touch]) {
        self.at.clear();
        self.at.resize(row.len() + 2, 0);
        self.initial.clear();
        let seen = |touch: &&Touch| !touch.is_write && touch.version < UNKNOWN;
        for touch in row.iter().filter(seen) {
            self.at[touch.version as usize - start + 2] += 1;
        }
        for version in 2..self.at.len() {
            self.at[version] += self.at[version - 1];
        }
        self.readers.clear();
        let count = self.at.last().copied().unwrap_or(0);
        self.readers.resize(count as usize, NONE);
        for touch in row.iter().filter(seen) {
            let slot = &mut self.at[touch.version as usize - start + 1];
            self.readers[*slot as usize] = touch.transaction;
            *slot += 1;
        }
        let initial = |touch: &&Touch| !touch.is_write && touch.version == INITIAL;
        let initial = row.iter().filter(initial).map(|touch| touch.transaction);
        self.initial.extend(initial);
    }

    fn readers(&self, version: usize) -> &[Id] {
        &self.readers[self.at[version] as usize..self.at[version + 1] as usize]
    }
}

impl Edges for RegisterEdges<'_> {
    fn each(&self, give: &mut impl FnMut(u32, u32, Kinds)) -> u32 {
        let mut scratch = Scratch::default();
        let mut helpers = 0;
        let mut visible = &self.visible[..];
        for key in self.versions.touches.keys() {
            let own = visible.partition_point(|&(of, ..)| of == key);
            let (own_writes, rest) = visible.split_at(own);
            visible = rest;
            self.of_key(key, own_writes, &mut scratch, &mut helpers, give);
        }
        helpers
    }
}

impl RegisterEdges<'_> {
    fn of_key(
        &self,
        key: u32,
        visible: &[(u32, u32, u32)],
        scratch: &mut Scratch,
        helpers: &mut u32,
        give: &mut impl FnMut(u32, u32, Kinds),
    ) {
        let start = self.versions.touches.range(key).start;
        let row = self.versions.touches.row(key);
        scratch.fill(start, row);
        let took_effect = |touch: &Touch| self.versions.took_effect[touch.transaction as usize];
        for touch in row.iter().filter(|touch| !touch.is_write) {
            if touch.version < UNKNOWN {
                let writer = self.versions.touch(touch.version).transaction;
                give(writer, touch.transaction, Kinds::WR);
            }
        }
        let last = |touch: &&Touch| touch.is_write && touch.is_last && took_effect(touch);
        scratch.writers.clear();
        let writers = row.iter().filter(last).map(|touch| touch.transaction);
        scratch.writers.extend(writers);
        self.missed(&scratch.initial, &scratch.writers, helpers, give);

        scratch.pairs.clear();
        if self.deduce.writes_follow_reads {
            let updates = self
                .versions
                .updates(key)
                .filter(|&(read, _)| read != INITIAL);
            scratch.pairs.extend(updates);
        }
        let visible = visible.iter().map(|&(_, before, after)| (before, after));
        scratch.pairs.extend(visible);
        if self.deduce.growing {
            let mut grown: Vec<(i64, u32)> = row
                .iter()
                .filter(last)
                .map(|touch| (self.store.numbers.value(touch.value), touch.version))
                .collect();
            grown.sort_unstable();
            let pairs = grown.windows(2).map(|pair| (pair[0].1, pair[1].1));
            scratch.pairs.extend(pairs);
        }
        scratch.pairs.sort_unstable();
        scratch.pairs.dedup();
        let pairs = std::mem::take(&mut scratch.pairs);
        for group in pairs.chunk_by(|a, b| a.0 == b.0) {
            let version = group[0].0;
            let writer = self.versions.touch(version).transaction;
            scratch.later.clear();
            let later = group
                .iter()
                .map(|&(_, after)| self.versions.touch(after).transaction);
            scratch.later.extend(later);
            for &after in &scratch.later {
                give(writer, after, Kinds::WW);
            }
            let readers = scratch.readers(version as usize - start);
            self.missed(readers, &scratch.later, helpers, give);
        }
        scratch.pairs = pairs;
        if self.deduce.order != Kinds::NONE {
            self.timed(key, row, start, scratch, helpers, give);
        }
    }

    /// Adds an edge from each reader of a version to each writer of a following version.
    fn missed(
        &self,
        readers: &[Id],
        writers: &[Id],
        helpers: &mut u32,
        give: &mut impl FnMut(u32, u32, Kinds),
    ) {
        let helper = if readers.len() > 1 && writers.len() > 1 {
            *helpers += 1;
            self.store.len() as u32 + *helpers - 1
        } else {
            NONE
        };
        tail(helper, readers, writers, give);
    }

    fn timed(
        &self,
        key: u32,
        row: &[Touch],
        start: usize,
        scratch: &mut Scratch,
        helpers: &mut u32,
        give: &mut impl FnMut(u32, u32, Kinds),
    ) {
        let mut zones = std::mem::take(&mut scratch.zones);
        if self.deduce.order == Kinds::REALTIME {
            zones.fill(self.store, self.versions, row, start);
            let chain = zones::Chain {
                first: self.store.len() as u32 + *helpers,
                apart: self.deduce.apart,
            };
            let local = |version: u32| (version as usize - start) as u32;
            scratch.updates.clear();
            let updates = self.versions.updates(key).map(|(read, written)| {
                let id = self.versions.touch(written).transaction;
                let read = if read == INITIAL { NONE } else { local(read) };
                (id, read, local(written))
            });
            scratch.updates.extend(updates);
            let updates = &scratch.updates;
            let readers = |version: u32| scratch.readers(version as usize);
            *helpers += zones.edges(&chain, updates, readers, give);
        } else {
            for (before, after) in zones::of_processes(self.store, self.versions, key) {
                let readers = scratch.readers(before as usize - start);
                let writer = self.versions.touch(before).transaction;
                let after = self.versions.touch(after).transaction;
                give(writer, after, Kinds::WW.with(Kinds::TIMED));
                for &reader in readers.iter().filter(|&&reader| reader != after) {
                    give(reader, after, Kinds::RW.with(Kinds::TIMED));
                }
            }
        }
        scratch.zones = zones;
    }
}

//! The versions of each register, with their writers and readers.

use rustc_hash::FxHashMap;

use crate::history::pairs::Outcome;
use crate::txn::findings::Findings;
use crate::txn::numbers::NIL;
use crate::txn::rows::Rows;
use crate::txn::schedule::Use;
use crate::txn::store::{Id, NONE, SpecialRead, StepKind, Store};
use crate::txn::table::Table;

/// The version assigned to a value that was never written, or was written only by a failed transaction.
pub(super) const UNKNOWN: u32 = u32::MAX - 1;
pub(super) use crate::txn::schedule::INITIAL;

/// A transaction's write to a register, or its first read of a register.
#[derive(Clone, Copy)]
pub(crate) struct Touch {
    pub transaction: Id,
    pub value: u32,
    /// The version that was written or read, identified by the index of its write in `Versions::touches`.
    pub version: u32,
    pub is_write: bool,
    /// Whether this is the transaction's last write to the key, which is the only one that other transactions may read.
    pub is_last: bool,
}

pub(crate) struct Versions {
    /// The accesses to each key, in transaction order.
    pub touches: Rows<Touch>,
    /// For each transaction, whether it took effect. This is true if it was acknowledged, or if it is indeterminate and
    /// one of its writes was read.
    pub took_effect: Vec<bool>,
    /// If the writer of some value is ambiguous, the reason why.
    pub ambiguous: Option<String>,
    /// The number of writes that took effect, and how many of them were never read.
    pub writes: u64,
    pub unread: u64,
}

impl Versions {
    pub fn new(store: &Store, findings: &mut Findings) -> Self {
        let touches = store.ids().flat_map(|id| {
            let steps = store.steps_of(id).iter();
            steps.filter_map(move |step| {
                let (is_write, value) = match step.kind() {
                    StepKind::Write => (true, step.argument),
                    StepKind::Read => (false, step.argument),
                    StepKind::Special => (false, store.special_read(*step)?.0),
                    StepKind::Repeated | StepKind::Indeterminate => return None,
                };
                let touch = Touch {
                    transaction: id,
                    value,
                    version: UNKNOWN,
                    is_write,
                    is_last: false,
                };
                Some((step.key(), touch))
            })
        });
        let filler = Touch {
            transaction: NONE,
            value: 0,
            version: UNKNOWN,
            is_write: false,
            is_last: false,
        };
        let mut versions = Versions {
            touches: Rows::new(store.keys.len(), touches, filler),
            took_effect: store.ids().map(|id| store.is_ok(id)).collect(),
            ambiguous: None,
            writes: 0,
            unread: 0,
        };
        let mut table = Table::default();
        let mut read = Vec::new();
        for key in versions.touches.keys() {
            versions.writers(store, key, &mut table);
            versions.readers(store, key, &table, findings);
            versions.lost_updates(store, key, findings);
            versions.unlike_reads(store, key, findings);
            versions.cyclic(store, key, findings);
            versions.count(key, &mut read);
        }
        versions
    }

    pub fn touch(&self, version: u32) -> Touch {
        self.touches.items[version as usize]
    }

    /// Fills the table with the writes of a key. If two transactions wrote the same value, one that did not fail
    /// takes precedence.
    fn writers(&mut self, store: &Store, key: u32, table: &mut Table) {
        let range = self.touches.range(key);
        table.clear(range.len());
        let failed = |touch: &Touch| store.outcome[touch.transaction as usize] == Outcome::Fail;
        let mut later: Option<Id> = None;
        for at in range.clone().rev() {
            let touch = &mut self.touches.items[at];
            if touch.is_write {
                touch.is_last = later != Some(touch.transaction);
                later = Some(touch.transaction);
            }
        }
        for at in range {
            let touch = self.touches.items[at];
            if !touch.is_write {
                continue;
            }
            self.touches.items[at].version = at as u32;
            let before = table.insert(touch.value, at as u32);
            if before == NONE {
                continue;
            }
            if failed(&touch) {
                table.insert(touch.value, before);
            } else if !failed(&self.touch(before)) {
                self.ambiguous.get_or_insert_with(|| {
                    format!(
                        "value {} was written to key {} more than once, so its writer is ambiguous",
                        store.value_text(touch.value),
                        store.key_text(key)
                    )
                });
            }
        }
    }

    /// Finds the write that each read observed.
    fn readers(&mut self, store: &Store, key: u32, table: &Table, findings: &mut Findings) {
        for at in self.touches.range(key) {
            let read = self.touches.items[at];
            if read.is_write {
                continue;
            }
            let reader = read.transaction;
            if read.value == NIL {
                self.touches.items[at].version = INITIAL;
                continue;
            }
            let found = table.find(read.value);
            if found == NONE {
                findings.add(store, "thin-air", key, &[reader], || {
                    format!(
                        "{} returned a value that no transaction wrote to key {}",
                        store.describe_read_of(reader, key, read.value),
                        store.key_text(key)
                    )
                });
                continue;
            }
            let write = self.touch(found);
            let writer = write.transaction;
            if store.outcome[writer as usize] == Outcome::Fail {
                findings.add(store, "G1a", key, &[writer, reader], || {
                    format!(
                        "{} returned a value that was written by the failed {}",
                        store.describe_read_of(reader, key, read.value),
                        store.describe(writer)
                    )
                });
                continue;
            }
            self.took_effect[writer as usize] = true;
            if writer == reader {
                findings.add(store, "future-read", key, &[reader], || {
                    format!(
                        "{} returned a value that the same transaction wrote only later",
                        store.describe_read_of(reader, key, read.value)
                    )
                });
                continue;
            }
            self.touches.items[at].version = found;
            if !write.is_last {
                findings.add(store, "G1b", key, &[writer, reader], || {
                    format!(
                        "{} returned an intermediate value, which its writer, {}, later overwrote",
                        store.describe_read_of(reader, key, read.value),
                        store.describe(writer)
                    )
                });
            }
        }
    }

    /// Reports two acknowledged transactions that read the same version of a key and both wrote to it.
    fn lost_updates(&self, store: &Store, key: u32, findings: &mut Findings) {
        let mut updates: Vec<(u32, Id)> = self
            .updates(key)
            .map(|(read, write)| (read, self.touch(write).transaction))
            .collect();
        updates.sort_unstable();
        updates.dedup();
        let pair = updates.windows(2).find(|pair| pair[0].0 == pair[1].0);
        let Some(&[(_, first), (_, second)]) = pair else {
            return;
        };
        findings.add(store, "lost-update", key, &[first, second], || {
            store.describe_lost_update(key, [first, second])
        });
    }

    /// Reports a transaction that read a key twice and observed the writes of two different transactions. In either
    /// order of those writers, one of the reads is wrong.
    fn unlike_reads(&self, store: &Store, key: u32, findings: &mut Findings) {
        if store.later_reads.is_empty() {
            return;
        }
        let seen = |touch: &&Touch| !touch.is_write && touch.version < UNKNOWN;
        let reads: Vec<&Touch> = self.touches.row(key).iter().filter(seen).collect();
        let unlike = |pair: &&[&Touch]| {
            let writer = |at: usize| self.touch(pair[at].version).transaction;
            pair[0].transaction == pair[1].transaction && writer(0) != writer(1)
        };
        let Some([first, second]) = reads.windows(2).find(unlike) else {
            return;
        };
        let [one, other] = [first, second].map(|read| self.touch(read.version).transaction);
        let reader = first.transaction;
        findings.add(store, "G-single", key, &[reader, one, other], || {
            format!(
                "{} read key {} as both {} and {}, which were written by {} and {}; whichever write came first, \
                 one of the reads is stale",
                store.describe(reader),
                store.key_text(key),
                store.value_text(first.value),
                store.value_text(second.value),
                store.describe(one),
                store.describe(other),
            )
        });
    }

    /// Finds a cycle of versions in which each was written by a transaction that had read the previous one.
    fn cyclic(&self, store: &Store, key: u32, findings: &mut Findings) {
        // Fast path: IDs cannot increase all the way around a cycle, so a cycle requires a transaction that read from
        // one with a higher ID.
        let mut updates = self.updates(key);
        let is_later = |(read, write): (u32, u32)| {
            read != INITIAL && self.touch(read).transaction > self.touch(write).transaction
        };
        if !updates.any(is_later) {
            return;
        }
        let mut before: FxHashMap<Id, Vec<Id>> = FxHashMap::default();
        let updates = || self.updates(key).filter(|&(read, _)| read != INITIAL);
        for (read, write) in updates() {
            let writer = self.touch(write).transaction;
            before
                .entry(writer)
                .or_default()
                .push(self.touch(read).transaction);
        }
        let from = updates().map(|(_, write)| self.touch(write).transaction);
        let Some(round) = round(&before, from) else {
            return;
        };
        findings.add(store, "cyclic-versions", key, &round, || {
            let descriptions: Vec<String> = round.iter().take(8).map(|&id| store.describe(id)).collect();
            format!(
                "{} transactions form a cycle on key {} in which each overwrote a value that another wrote: {}",
                round.len(),
                store.key_text(key),
                descriptions.join(", ")
            )
        });
    }

    /// Returns the version read and the version written by each transaction that read a key and then wrote it.
    pub fn updates(&self, key: u32) -> impl Iterator<Item = (u32, u32)> + '_ {
        let row = self.touches.row(key);
        row.iter().enumerate().filter_map(move |(at, read)| {
            if read.is_write || read.version == UNKNOWN {
                return None;
            }
            let mut own = row[at + 1..]
                .iter()
                .take_while(|touch| touch.transaction == read.transaction);
            let write = own.find(|touch| touch.is_write && touch.is_last)?;
            Some((read.version, write.version))
        })
    }

    fn count(&mut self, key: u32, read: &mut Vec<bool>) {
        let range = self.touches.range(key);
        read.clear();
        read.resize(range.len(), false);
        let row = self.touches.row(key);
        for touch in row.iter().filter(|touch| !touch.is_write) {
            if touch.version < UNKNOWN {
                read[touch.version as usize - range.start] = true;
            }
        }
        let counts = |touch: &Touch| touch.is_write && self.took_effect[touch.transaction as usize];
        let mut writes = row.iter().zip(read).filter(|(touch, _)| counts(touch));
        let (mut all, mut unread) = (0, 0);
        for (_, read) in &mut writes {
            all += 1;
            unread += u64::from(!*read);
        }
        self.writes += all;
        self.unread += unread;
    }

    /// Returns the reads and final writes of each transaction, as input for the search that orders the transactions.
    pub fn uses(&self, store: &Store) -> Rows<Use> {
        let filler = Use {
            key: 0,
            version: INITIAL,
            is_write: false,
        };
        let all = self.touches.keys().flat_map(|key| {
            let row = self.touches.row(key).iter();
            row.filter_map(move |touch| {
                let counts = self.took_effect[touch.transaction as usize]
                    && touch.version != UNKNOWN
                    && (touch.is_last || !touch.is_write);
                let used = Use {
                    key,
                    version: touch.version,
                    is_write: touch.is_write,
                };
                counts.then_some((touch.transaction, used))
            })
        });
        Rows::new(store.len(), all, filler)
    }

    pub fn find(&self, key: u32, id: Id, holds: impl Fn(&Touch) -> bool) -> Option<Touch> {
        self.touches_of(key, id).find(|touch| holds(touch)).copied()
    }

    pub fn touches_of(&self, key: u32, id: Id) -> impl Iterator<Item = &Touch> {
        let row = self.touches.row(key);
        let from = row.partition_point(|touch| touch.transaction < id);
        let own = row[from..].iter();
        own.take_while(move |touch| touch.transaction == id)
    }
}

/// Finds a cycle in the graph `next` by depth-first search from the transactions in `from`.
fn round(next: &FxHashMap<Id, Vec<Id>>, from: impl Iterator<Item = Id>) -> Option<Vec<Id>> {
    // The position of each visited transaction on the current path, or `None` if it leads to no cycle.
    let mut positions: FxHashMap<Id, Option<usize>> = FxHashMap::default();
    for first in from {
        let mut way: Vec<(Id, usize)> = Vec::new();
        let mut more = (!positions.contains_key(&first)).then_some(first);
        loop {
            if let Some(id) = more.take() {
                positions.insert(id, Some(way.len()));
                way.push((id, 0));
            }
            let Some((id, nth)) = way.last_mut() else {
                break;
            };
            let Some(&to) = next.get(id).and_then(|all| all.get(*nth)) else {
                positions.insert(*id, None);
                way.pop();
                continue;
            };
            *nth += 1;
            match positions.get(&to) {
                Some(Some(index)) => {
                    return Some(way[*index..].iter().map(|&(id, _)| id).collect());
                }
                Some(None) => {}
                None => more = Some(to),
            }
        }
    }
    None
}

/// Reports a read that contradicts the earlier steps of its own transaction.
pub(super) fn internal(store: &Store, findings: &mut Findings) {
    if store.special_reads.is_empty() {
        return;
    }
    let steps = store.ids().flat_map(|id| store.steps_of(id));
    for step in steps.filter(|step| step.kind() == StepKind::Special) {
        let SpecialRead::Internal {
            transaction,
            read,
            seen,
            own,
        } = &store.special_reads[step.argument as usize]
        else {
            continue;
        };
        let expected = own.last().copied().or(seen.map(|(value, _)| value));
        findings.add(store, "internal", step.key(), &[*transaction], || {
            format!(
                "within {}, key {} was read as {}, but the transaction's earlier steps require {}",
                store.describe(*transaction),
                store.key_text(step.key()),
                store.value_text(read.first().copied().unwrap_or(NIL)),
                store.value_text(expected.unwrap_or(NIL)),
            )
        });
    }
}

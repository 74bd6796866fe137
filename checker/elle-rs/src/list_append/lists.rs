//! Infers the order of each list from its longest read, and finds the writer of each element.

use rustc_hash::FxHashMap;

use crate::history::pairs::Outcome;
use crate::txn::findings::Findings;
use crate::txn::store::{Id, NONE, Step, StepKind, Store};
use crate::txn::table::Table;

/// The inferred order of every list. Each vector stores the data of all keys consecutively, as one row per key.
pub(super) struct Lists {
    /// The start of each key's row in `order` and `writers`, followed by the end of the last row.
    at: Vec<u32>,
    order: Vec<u32>,
    /// The transaction that appended each element, or [`NONE`] if no such transaction took effect.
    writers: Vec<Id>,
    /// For each key, the length of the common prefix of its inferred order and its first branch. If reads of a key
    /// return lists that contradict each other, each of those lists is called a branch.
    fits: Vec<u32>,
    /// Like `fits`, but for the remaining branches, by (key, branch index).
    others_fit: FxHashMap<(u32, u32), u32>,
    /// The start of each key's row in `appends`. Each row is sorted by transaction.
    appends_at: Vec<u32>,
    appends: Vec<Append>,
    /// For each transaction, whether it took effect. This is true if it was acknowledged, or if it is indeterminate and
    /// one of its appends was read.
    pub took_effect: Vec<bool>,
    /// If the writer of some element is ambiguous, the reason why.
    pub ambiguous: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) struct Append {
    pub transaction: Id,
    pub value: u32,
    /// The position in the list, or [`NONE`] if no read observed the append.
    pub position: u32,
}

/// The length of the list that a transaction's first read of a key returned.
pub(super) enum Length {
    Fits(u32),
    /// The read contradicts the inferred order of the list.
    Misfit,
}

impl Lists {
    pub fn keys(&self) -> std::ops::Range<u32> {
        0..self.fits.len() as u32
    }

    fn row(&self, key: u32) -> std::ops::Range<usize> {
        self.at[key as usize] as usize..self.at[key as usize + 1] as usize
    }

    pub fn order(&self, key: u32) -> &[u32] {
        &self.order[self.row(key)]
    }

    pub fn writers(&self, key: u32) -> &[Id] {
        &self.writers[self.row(key)]
    }

    pub fn appends(&self, key: u32) -> &[Append] {
        let (from, to) = (
            self.appends_at[key as usize],
            self.appends_at[key as usize + 1],
        );
        &self.appends[from as usize..to as usize]
    }

    /// Returns the start of each key's appends, for use as cursors while iterating over all transactions.
    pub fn first_append(&self) -> Vec<u32> {
        self.appends_at.clone()
    }

    pub fn append(&self, at: u32) -> Append {
        self.appends[at as usize]
    }

    /// Returns one transaction's appends to a key, in program order.
    pub fn appends_of(&self, key: u32, transaction: Id) -> &[Append] {
        let appends = self.appends(key);
        let from = appends.partition_point(|append| append.transaction < transaction);
        let to = appends.partition_point(|append| append.transaction <= transaction);
        &appends[from..to]
    }

    /// Returns the position and writer of the first element at or after `position` whose writer took effect.
    #[inline]
    pub fn writer_from(&self, key: u32, position: u32) -> Option<(u32, Id)> {
        let writers = self.writers(key).get(position as usize..)?;
        let skip = writers.iter().position(|&writer| writer != NONE)?;
        Some((position + skip as u32, writers[skip]))
    }

    /// Returns the last writer of a list, ignoring transactions that did not take effect.
    pub fn last_writer(&self, key: u32) -> Option<Id> {
        let mut writers = self.writers(key).iter().rev().copied();
        writers.find(|&writer| writer != NONE)
    }

    /// Returns the length of the list that a step read, or `None` unless the step is its transaction's first read of
    /// the key.
    #[inline]
    pub fn first_read(&self, store: &Store, step: Step) -> Option<Length> {
        let key = step.key();
        match step.kind() {
            StepKind::Read if step.argument <= self.fits[key as usize] => {
                Some(Length::Fits(step.argument))
            }
            StepKind::Read => Some(Length::Misfit),
            StepKind::Special => {
                let (branch, length) = store.special_read(step)?;
                let fits = match branch {
                    0 => Some(&self.fits[key as usize]),
                    _ => self.others_fit.get(&(key, branch)),
                };
                Some(match fits {
                    Some(&fits) if length <= fits => Length::Fits(length),
                    _ => Length::Misfit,
                })
            }
            _ => None,
        }
    }

    /// Returns the lengths of the lists that a transaction read from a key. There is only one length, unless the reads
    /// contradict each other.
    pub fn reads_of(&self, store: &Store, key: u32, id: Id) -> impl Iterator<Item = u32> {
        let steps = store
            .steps_of(id)
            .iter()
            .filter(move |step| step.key() == key);
        steps.filter_map(|&step| match self.first_read(store, step) {
            Some(Length::Fits(length)) => Some(length),
            _ => None,
        })
    }

    /// Returns a transaction whose read includes this position of the list, or [`NONE`] if there is none. Transactions
    /// from the key's first writer onward are preferred.
    pub fn reader_of(&self, store: &Store, key: u32, position: u32) -> Id {
        let from = self.appends(key).first().map_or(0, |a| a.transaction);
        let beyond = |&id: &Id| {
            store.is_ok(id) && {
                let steps = store.steps_of(id);
                let mut own = 0;
                steps.iter().filter(|step| step.key() == key).any(|&step| {
                    own += usize::from(step.kind() == StepKind::Write);
                    let length = match step.kind() {
                        StepKind::Repeated if step.argument <= self.fits[key as usize] => {
                            step.argument
                        }
                        _ => match self.first_read(store, step) {
                            Some(Length::Fits(length)) => length,
                            _ => return false,
                        },
                    };
                    // A read ends with the transaction's own appends, which can differ from the inferred order.
                    length > position || {
                        let rest = &self.order(key)[length as usize..=position as usize];
                        let appended = self.appends_of(key, id)[..own].iter().map(|a| &a.value);
                        appended.take(rest.len()).eq(rest)
                    }
                })
            }
        };
        let after = (from..store.len() as Id).find(beyond);
        after.or_else(|| (0..from).find(beyond)).unwrap_or(NONE)
    }
}

/// Infers the order of every list and finds the writer of each element. If `own_in_position` is set, a transaction is
/// assumed to read its own appends at their final positions. This does not hold below snapshot isolation, where other
/// appends may still be ordered in between.
pub(super) fn order(store: &Store, own_in_position: bool, findings: &mut Findings) -> Lists {
    let mut lists = longest(store);
    let extensions = if own_in_position {
        extensions(store, &lists)
    } else {
        FxHashMap::default()
    };
    lists.lay_out(store, &extensions);
    lists.collect_appends(store);
    lists.find_writers(store, findings);
    lists
}

/// Chooses the longest list that was read from each key as the key's order, and computes the prefix that it shares with
/// each branch (see `Lists::fits`). In the result, `at` temporarily holds the index of each key's chosen branch instead
/// of a row offset.
fn longest(store: &Store) -> Lists {
    let mut lists = Lists {
        at: vec![0; store.keys.len() + 1],
        order: Vec::new(),
        writers: Vec::new(),
        fits: vec![u32::MAX - 1; store.keys.len()],
        others_fit: FxHashMap::default(),
        appends_at: Vec::new(),
        appends: Vec::new(),
        took_effect: store.ids().map(|id| store.is_ok(id)).collect(),
        ambiguous: None,
    };
    for (&key, others) in &store.branches {
        let branches = 0..=others.len() as u32;
        let longest = branches
            .clone()
            .rev()
            .max_by_key(|&branch| store.branch(key, branch).len());
        let longest = longest.unwrap_or(0);
        lists.at[key as usize] = longest;
        let order = store.branch(key, longest);
        for branch in branches {
            let same = order.iter().zip(store.branch(key, branch));
            let common = same.take_while(|(a, b)| a == b).count() as u32;
            if branch == 0 {
                lists.fits[key as usize] = common;
            } else {
                lists.others_fit.insert((key, branch), common);
            }
        }
    }
    lists
}

/// Returns, for each key, the longest sequence of elements that can be added to the end of its inferred order. These
/// elements were read only by the transaction that appended them, and follow all elements that others read.
fn extensions(store: &Store, lists: &Lists) -> FxHashMap<u32, Vec<u32>> {
    let mut best: FxHashMap<u32, Vec<u32>> = FxHashMap::default();
    // For each key, the transaction that appended to it last, and how many appends it made.
    let mut own: Vec<(Id, u32)> = vec![(NONE, 0); store.keys.len()];
    for id in store.ids().filter(|&id| store.is_ok(id)) {
        let steps = store.steps_of(id);
        for (nth, step) in steps.iter().enumerate() {
            let key = step.key();
            let count = &mut own[key as usize];
            if step.kind() == StepKind::Write {
                *count = (id, if count.0 == id { count.1 + 1 } else { 1 });
                continue;
            }
            if !matches!(step.kind(), StepKind::Read | StepKind::Repeated) || count.0 != id {
                continue;
            }
            let foreign = step.argument;
            let order = store.branch(key, lists.at[key as usize]);
            let known = order.len() + best.get(&key).map_or(0, Vec::len);
            if foreign > lists.fits[key as usize]
                || (foreign + count.1) as usize <= known
                || foreign as usize > order.len()
            {
                continue;
            }
            let written = steps[..nth]
                .iter()
                .filter(|step| step.kind() == StepKind::Write && step.key() == key);
            let written: Vec<u32> = written.map(|step| step.argument).collect();
            let suffix = &order[foreign as usize..];
            if written.starts_with(suffix) {
                best.insert(key, written[suffix.len()..].to_vec());
            }
        }
    }
    best
}

impl Lists {
    fn lay_out(&mut self, store: &Store, extensions: &FxHashMap<u32, Vec<u32>>) {
        for key in self.keys() {
            let branch = std::mem::replace(&mut self.at[key as usize], self.order.len() as u32);
            self.order.extend_from_slice(store.branch(key, branch));
            if let Some(more) = extensions.get(&key) {
                self.order.extend_from_slice(more);
            }
        }
        if let Some(end) = self.at.last_mut() {
            *end = self.order.len() as u32;
        }
        self.writers = vec![NONE; self.order.len()];
    }

    fn collect_appends(&mut self, store: &Store) {
        let mut at = vec![0u32; store.keys.len() + 2];
        let writes = || {
            store
                .steps
                .iter()
                .filter(|step| step.kind() == StepKind::Write)
        };
        for step in writes() {
            at[step.key() as usize + 2] += 1;
        }
        for key in 2..at.len() {
            at[key] += at[key - 1];
        }
        let none = Append {
            transaction: NONE,
            value: 0,
            position: NONE,
        };
        let mut appends = vec![none; at.last().copied().unwrap_or(0) as usize];
        for id in store.ids() {
            for step in store.steps_of(id) {
                if step.kind() == StepKind::Write {
                    let slot = &mut at[step.key() as usize + 1];
                    appends[*slot as usize] = Append {
                        transaction: id,
                        value: step.argument,
                        position: NONE,
                    };
                    *slot += 1;
                }
            }
        }
        at.pop();
        self.appends_at = at;
        self.appends = appends;
    }

    fn find_writers(&mut self, store: &Store, findings: &mut Findings) {
        let mut table = Table::default();
        for key in self.keys() {
            let appends = self.appends_at[key as usize]..self.appends_at[key as usize + 1];
            table.clear(appends.len());
            for at in appends {
                self.enter(store, key, at, &mut table);
            }
            for index in self.row(key) {
                let position = index as u32 - self.at[key as usize];
                let value = self.order[index];
                let found = table.find(value);
                if found == NONE {
                    let reader = self.reader_of(store, key, position);
                    findings.add(store, "thin-air", key, &[reader], || {
                        format!(
                            "{} contains {}, which no transaction appended to key {}",
                            store.describe_read_of(reader, key, value),
                            store.value_text(value),
                            store.key_text(key)
                        )
                    });
                    continue;
                }
                let append = &mut self.appends[found as usize];
                if append.position != NONE {
                    let reader = self.reader_of(store, key, position);
                    findings.add(store, "duplicate-elements", key, &[reader], || {
                        format!(
                            "{} contains {} twice",
                            store.describe_read_of(reader, key, value),
                            store.value_text(value)
                        )
                    });
                    continue;
                }
                append.position = position;
                let writer = append.transaction;
                if store.outcome[writer as usize] != Outcome::Fail {
                    self.took_effect[writer as usize] = true;
                    self.writers[index] = writer;
                }
            }
        }
    }

    /// Records the append of a value. If several transactions appended it, one that did not fail takes precedence.
    fn enter(&mut self, store: &Store, key: u32, at: u32, table: &mut Table) {
        let append = self.appends[at as usize];
        let before = table.insert(append.value, at);
        if before == NONE {
            return;
        }
        let failed = |at: u32| {
            let transaction = self.appends[at as usize].transaction;
            store.outcome[transaction as usize] == Outcome::Fail
        };
        if failed(at) {
            table.insert(append.value, before);
        } else if !failed(before) {
            self.ambiguous.get_or_insert_with(|| {
                format!(
                    "value {} was appended to key {} more than once, so its writer is ambiguous",
                    store.value_text(append.value),
                    store.key_text(key)
                )
            });
        }
    }
}

//! Finds the anomalies that are visible in the lists themselves, without a dependency graph.

use rustc_hash::FxHashSet;

use super::lists::{Append, Length, Lists};
use crate::history::pairs::Outcome;
use crate::history::words;
use crate::txn::findings::Findings;
use crate::txn::store::{Id, NONE, SpecialRead, StepKind, Store};

/// Inspects each list and then the reads of each transaction. Reports the first anomaly of each kind per key.
pub(super) fn inspect(store: &Store, lists: &Lists, findings: &mut Findings) {
    let mut inspector = Inspector {
        store,
        lists,
        findings,
    };
    for key in lists.keys() {
        inspector.aborted(key);
        inspector.own_order(key);
    }
    inspector.reads();
}

/// Reports a read that contradicts the earlier steps of its own transaction.
pub(super) fn internal(store: &Store, findings: &mut Findings) {
    for special in &store.special_reads {
        let SpecialRead::Internal {
            transaction,
            read,
            seen,
            own,
        } = special
        else {
            continue;
        };
        let steps = store.steps_of(*transaction).iter();
        let key = steps
            .filter(|step| step.kind() == StepKind::Special)
            .find(|step| std::ptr::eq(&store.special_reads[step.argument as usize], special))
            .map_or(0, |step| step.key());
        let before = || {
            seen.map_or_else(
                || "the previous contents".to_owned(),
                |(branch, length)| {
                    words::elements(&store.values(&store.branch(key, branch)[..length as usize]))
                },
            )
        };
        findings.add(store, "internal", key, &[*transaction], || {
            format!(
                "within {}, key {} was read as {}, but the expected result is {} followed by the \
                 transaction's own appends {:?}",
                store.describe_on(*transaction, &[key]),
                store.key_text(key),
                words::elements(&store.values(read)),
                before(),
                store.values(own),
            )
        });
    }
}

struct Inspector<'a> {
    store: &'a Store,
    lists: &'a Lists,
    findings: &'a mut Findings,
}

impl Inspector<'_> {
    fn failed(&self, append: &Append) -> bool {
        self.store.outcome[append.transaction as usize] == Outcome::Fail
    }

    fn aborted(&mut self, key: u32) {
        let (store, lists) = (self.store, self.lists);
        let read = |append: &&Append| append.position != NONE;
        let mut read = lists.appends(key).iter().filter(read);
        let Some(&failed) = read.find(|append| self.failed(append)) else {
            return;
        };
        let reader = lists.reader_of(store, key, failed.position);
        let writer = failed.transaction;
        self.findings.add(store, "G1a", key, &[writer, reader], || {
            format!(
                "{} contains {}, which was appended by the failed {}",
                store.describe_read_of(reader, key, failed.value),
                store.value_text(failed.value),
                store.describe_on(writer, &[key])
            )
        });
        let Some((position, next)) = lists.writer_from(key, failed.position + 1) else {
            return;
        };
        self.findings
            .add(store, "dirty-update", key, &[writer, next], || {
                format!(
                    "{} appended {} to key {} after the element {}, which was appended by the failed {}",
                    store.describe_on(next, &[key]),
                    store.value_text(lists.order(key)[position as usize]),
                    store.key_text(key),
                    store.value_text(failed.value),
                    store.describe_on(writer, &[key])
                )
            });
    }

    /// Finds an append that appears in the list before, or without, an earlier append from the same transaction.
    fn own_order(&mut self, key: u32) {
        let (store, lists) = (self.store, self.lists);
        for pair in lists.appends(key).windows(2) {
            let [a, b] = pair else { continue };
            let in_order = a.position != NONE && a.position < b.position;
            // Skip failed transactions, because reads of their appends are reported separately.
            let same = a.transaction == b.transaction && !self.failed(a);
            if !same || b.position == NONE || in_order {
                continue;
            }
            let (name, missing) = if a.position == NONE {
                ("lost-append", b.position)
            } else {
                ("incompatible-order", a.position)
            };
            let reader = lists.reader_of(store, key, missing);
            self.findings
                .add(store, name, key, &[a.transaction, reader], || {
                    let what = store.describe_on(a.transaction, &[key]);
                    let read = store.describe_read_of(reader, key, b.value);
                    let (first, second) = (store.value_text(a.value), store.value_text(b.value));
                    let key = store.key_text(key);
                    if a.position == NONE {
                        format!(
                            "{what} appended {first} and then {second} to key {key}, but {read} contains only the \
                             second"
                        )
                    } else {
                        format!(
                            "{what} appended {first} before {second} to key {key}, but {read} has them in the \
                             opposite order"
                        )
                    }
                });
        }
    }

    fn last_of_transaction(&self) -> Vec<Vec<bool>> {
        let lists = self.lists;
        let of_key = |key| {
            let mut last = vec![false; lists.order(key).len()];
            let appends = lists.appends(key);
            for (at, append) in appends.iter().enumerate() {
                let next = appends.get(at + 1);
                let ends = next.is_none_or(|next| next.transaction != append.transaction);
                if ends && append.position != NONE {
                    last[append.position as usize] = true;
                }
            }
            last
        };
        lists.keys().map(of_key).collect()
    }

    fn reads(&mut self) {
        let (store, lists) = (self.store, self.lists);
        let last = self.last_of_transaction();
        let mut next_append = lists.first_append();
        // For each key, track the most recent reader (with the lengths of its last and longest reads) and the most
        // recent writer.
        let mut read: Vec<(Id, u32, u32)> = vec![(NONE, 0, 0); store.keys.len()];
        let mut appended: Vec<Id> = vec![NONE; store.keys.len()];
        let mut updaters = Updaters::new(lists);
        for id in store.ids() {
            // If a read contained one of the transaction's later appends, a repeated read can contain it twice.
            let mut may_repeat_own = false;
            for (nth, &step) in store.steps_of(id).iter().enumerate() {
                let key = step.key();
                if step.kind() == StepKind::Write {
                    let at = next_append[key as usize];
                    next_append[key as usize] += 1;
                    appended[key as usize] = id;
                    let (reader, length, longest) = read[key as usize];
                    if reader == id {
                        let append = lists.append(at);
                        if append.position < longest {
                            may_repeat_own = true;
                            self.future(key, id, append.value);
                        }
                        if let Some(first) = updaters.other(key, length, id) {
                            self.lost_update(key, first, id);
                        }
                    }
                    continue;
                }
                match lists.first_read(store, step) {
                    None if may_repeat_own && lists.ambiguous.is_none() => self.twice(key, id, nth),
                    None => {}
                    Some(Length::Misfit) => {
                        may_repeat_own = true;
                        self.incompatible(key, id, nth);
                    }
                    Some(Length::Fits(length)) => {
                        // Below repeatable read, a later read in the same transaction may return a shorter list.
                        let (reader, _, longest) = read[key as usize];
                        let earlier = if reader == id { longest } else { 0 };
                        read[key as usize] = (id, length, length.max(earlier));
                        if appended[key as usize] == id {
                            self.own_before(key, id, nth, length);
                        }
                        self.intermediate(key, id, length, &last[key as usize]);
                    }
                }
            }
        }
    }

    fn intermediate(&mut self, key: u32, id: Id, length: u32, last: &[bool]) {
        let Some(end) = length.checked_sub(1) else {
            return;
        };
        let (store, lists) = (self.store, self.lists);
        let writer = lists.writers(key)[end as usize];
        if last[end as usize] || writer == NONE || writer == id {
            return;
        }
        self.findings.add(store, "G1b", key, &[writer, id], || {
            format!(
                "{} ends with {}, which is an intermediate state, because {} later appended more to that key",
                store.describe_read_of(id, key, lists.order(key)[end as usize]),
                store.value_text(lists.order(key)[end as usize]),
                store.describe_on(writer, &[key])
            )
        });
    }

    /// Reports a read in which one of the transaction's own appends appears too early, in the prefix of the list that
    /// other transactions should have written.
    fn own_before(&mut self, key: u32, id: Id, nth: usize, length: u32) {
        let own = self.lists.appends_of(key, id);
        if let Some(append) = own.iter().find(|append| append.position < length) {
            self.twice(key, id, nth);
            self.future(key, id, append.value);
        }
    }

    fn twice(&mut self, key: u32, id: Id, nth: usize) {
        let store = self.store;
        let read = store.list_read(id, nth).unwrap_or_default();
        let mut seen = FxHashSet::default();
        if let Some(value) = read.iter().copied().find(|&value| !seen.insert(value)) {
            self.findings
                .add(store, "duplicate-elements", key, &[id], || {
                    let read = store.describe_read_at(id, nth);
                    format!("{read} contains {value} twice")
                });
        }
    }

    fn future(&mut self, key: u32, id: Id, value: u32) {
        let store = self.store;
        self.findings.add(store, "future-read", key, &[id], || {
            format!(
                "{} contains {}, which the same transaction appended only later",
                store.describe_read_of(id, key, value),
                store.value_text(value)
            )
        });
    }

    /// Reports two transactions that both took effect, read the same list, and then appended to it.
    fn lost_update(&mut self, key: u32, first: Id, second: Id) {
        let store = self.store;
        self.findings
            .add(store, "lost-update", key, &[first, second], || {
                store.describe_lost_update(key, [first, second])
            });
    }

    /// Does the check of [`Self::own_order`] for a read that contradicts the key's order. Read uncommitted allows the
    /// contradiction, but not a lost append.
    fn lost_from(&mut self, key: u32, id: Id, nth: usize, read: &[i64]) {
        let (store, lists) = (self.store, self.lists);
        if lists.ambiguous.is_some() {
            return;
        }
        let read = FxHashSet::from_iter(read);
        let has = |append: &Append| read.contains(&store.numbers.value(append.value));
        let lost = lists.appends(key).array_windows().find(|[a, b]| {
            a.transaction == b.transaction
                && a.transaction != id
                && !self.failed(a)
                && has(b)
                && !has(a)
        });
        if let Some([a, b]) = lost {
            self.findings
                .add(store, "lost-append", key, &[a.transaction, id], || {
                    format!(
                        "{} appended {} and then {}, but {} contains only the second",
                        store.describe_on(a.transaction, &[key]),
                        store.value_text(a.value),
                        store.value_text(b.value),
                        store.describe_read_at(id, nth)
                    )
                });
        }
    }

    fn incompatible(&mut self, key: u32, id: Id, nth: usize) {
        let (store, lists) = (self.store, self.lists);
        let read = store.list_read(id, nth).unwrap_or_default();
        self.twice(key, id, nth);
        let end = lists.order(key).len() as u32 - 1;
        let longest = lists.reader_of(store, key, end);
        self.findings
            .add(store, "incompatible-order", key, &[longest, id], || {
                let end = lists.order(key)[end as usize];
                let order = store.values(lists.order(key));
                let mut pairs = (1..).zip(read.iter().zip(&order));
                let difference = pairs.find(|(_, (a, b))| a != b).map(|(position, (a, b))| {
                    format!("the element at position {position} was read as both {a} and {b}; ")
                });
                format!(
                    "{}{} conflicts with {}: neither list is a prefix of the other",
                    difference.unwrap_or_default(),
                    store.describe_read_at(id, nth),
                    store.describe_read_of(longest, key, end)
                )
            });
        self.lost_from(key, id, nth, &read);
        let failed = lists.appends(key).iter().find(|append| {
            self.failed(append) && read.contains(&store.numbers.value(append.value))
        });
        if let Some(&failed) = failed {
            let writer = failed.transaction;
            self.findings.add(store, "G1a", key, &[writer, id], || {
                format!(
                    "{} contains {}, which was appended by the failed {}",
                    store.describe_read_at(id, nth),
                    store.value_text(failed.value),
                    store.describe_on(writer, &[key])
                )
            });
        }
    }
}

/// For each key and list length, the first transaction that read a list of that length and then appended to it.
struct Updaters {
    at: Vec<u32>,
    first: Vec<Id>,
}

impl Updaters {
    fn new(lists: &Lists) -> Self {
        let mut at = Vec::with_capacity(lists.keys().len());
        let mut end = 0;
        for key in lists.keys() {
            at.push(end);
            end += lists.order(key).len() as u32 + 1;
        }
        Updaters {
            at,
            first: vec![NONE; end as usize],
        }
    }

    /// Records that `id` read a list of this length, and returns an earlier transaction that did the same, if any.
    fn other(&mut self, key: u32, length: u32, id: Id) -> Option<Id> {
        let first = &mut self.first[(self.at[key as usize] + length) as usize];
        if *first == NONE {
            *first = id;
        }
        (*first != id).then_some(*first)
    }
}

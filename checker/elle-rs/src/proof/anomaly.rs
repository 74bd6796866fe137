//! Finds the operations and values that demonstrate a non-cycle anomaly, given the transactions listed in the finding.

use crate::Finding;
use crate::certificate::Shows;
use crate::history::pairs::Outcome;
use crate::txn::Store;
use crate::txn::numbers::NIL;
use crate::txn::store::{Id, SpecialRead, StepKind};

/// The maximum number of transactions in a certificate that claims that no order of them is valid. The limit is low
/// because the verifier tries every order.
const FEW: usize = 12;

/// Returns the evidence for a finding, or `None` if the transactions listed in it don't demonstrate the anomaly.
pub(super) fn shows(store: &Store, finding: &Finding) -> Option<Shows> {
    let ids: Option<Vec<Id>> = finding
        .ops
        .iter()
        .map(|&position| id(store, position))
        .collect();
    let ids = ids?;
    if finding.anomaly.starts_with("G-") || finding.anomaly.starts_with("G2-") {
        let ops: Vec<u64> = ids.iter().map(|&id| place(store, id)).collect();
        return (ops.len() <= FEW).then_some(Shows {
            key: None,
            ops,
            values: Vec::new(),
        });
    }
    if finding.anomaly == "long-fork" {
        let &[a, b] = &ids[..] else { return None };
        return fork(store, a, b);
    }
    let key = finding.key? as i64;
    let number = store.keys.iter().position(|&known| known == key)? as u32;
    let of = |id: Id| Part::of(store, id, number);
    let make_shows = |ids: &[Id], values: Vec<i64>| Shows {
        key: Some(key),
        ops: ids.iter().map(|&id| place(store, id)).collect(),
        values,
    };
    match finding.anomaly.as_str() {
        "internal" | "lost-update" | "cyclic-versions" => Some(make_shows(&ids, Vec::new())),
        "thin-air" => {
            let &[reader] = &ids[..] else { return None };
            let written = written(store, number);
            let read = of(reader).all.into_iter().flatten();
            let value = read.into_iter().find(|value| !written.contains(value))?;
            Some(make_shows(&ids, vec![value]))
        }
        "duplicate-elements" => {
            let &[reader] = &ids[..] else { return None };
            let twice = of(reader).all.into_iter().find_map(|list| twice(&list))?;
            Some(make_shows(&ids, vec![twice]))
        }
        "future-read" => {
            let &[one] = &ids[..] else { return None };
            let part = of(one);
            let mut read = part.others.iter();
            let value = read.find_map(|read| part.writes.iter().find(|v| read.contains(v)))?;
            Some(make_shows(&ids, vec![*value]))
        }
        name => {
            let &[a, b] = &ids[..] else { return None };
            [[a, b], [b, a]].into_iter().find_map(|[one, other]| {
                let values = pair(store, name, number, one, other)?;
                Some(make_shows(&[one, other], values))
            })
        }
    }
}

/// Returns the values that demonstrate an anomaly between two transactions, in the order that certificates list them.
fn pair(store: &Store, anomaly: &str, key: u32, one: Id, other: Id) -> Option<Vec<i64>> {
    let (a, b) = (Part::of(store, one, key), Part::of(store, other, key));
    let failed = |id: Id| store.outcome[id as usize] == Outcome::Fail;
    match anomaly {
        "G1a" if failed(one) => {
            let read = |value: &&i64| b.all.iter().any(|list| list.contains(value));
            Some(vec![*a.writes.iter().find(read)?])
        }
        "G1b" => {
            let mut ends = b.others.iter().filter_map(|read| read.last());
            ends.find_map(|&value| {
                let at = a.writes.iter().position(|&written| written == value)?;
                Some(vec![value, *a.writes.get(at + 1)?])
            })
        }
        "dirty-update" if failed(one) => was_read(store, key, &a.writes, &b.writes),
        "incompatible-order" => {
            let differ =
                |one: &[i64], other: &[i64]| !one.starts_with(other) && !other.starts_with(one);
            let mut reads = foreign_prefixes(&a);
            if reads.any(|one| foreign_prefixes(&b).any(|other| differ(one, other))) {
                return Some(Vec::new());
            }
            own_order(&a, &b, |list, first, second| {
                let at = |value| list.iter().position(|&element| element == value);
                at(first)
                    .zip(at(second))
                    .is_some_and(|(first, second)| second < first)
            })
        }
        "lost-append" => own_order(&a, &b, |list, first, second| {
            list.contains(&second) && !list.contains(&first)
        }),
        _ => None,
    }
}

/// Returns the lists that a transaction read, without its own trailing appends. Duplicates of those appends are removed
/// too, because the verifier also ignores them.
fn foreign_prefixes(part: &Part) -> impl Iterator<Item = &[i64]> {
    part.others.iter().map(|list| {
        let last = list.iter().rposition(|value| !part.writes.contains(value));
        &list[..last.map_or(0, |last| last + 1)]
    })
}

/// Finds two successive writes of `writer` for which the predicate `shows` detects an anomaly in one of the lists that
/// `reader` read.
fn own_order(
    writer: &Part,
    reader: &Part,
    shows: impl Fn(&[i64], i64, i64) -> bool,
) -> Option<Vec<i64>> {
    let mut pairs = writer.writes.windows(2);
    let pair = pairs.find(|pair| reader.all.iter().any(|list| shows(list, pair[0], pair[1])))?;
    Some(pair.to_vec())
}

/// Searches all reads of a key for a list in which a value from `first` precedes a value from `second`, and returns
/// those two values.
fn was_read(store: &Store, key: u32, first: &[i64], second: &[i64]) -> Option<Vec<i64>> {
    let reads = store.ids().flat_map(|id| Part::of(store, id, key).all);
    reads.into_iter().find_map(|list| {
        let at = list.iter().position(|value| first.contains(value))?;
        let later = list[at..].iter().find(|value| second.contains(value))?;
        Some(vec![list[at], *later])
    })
}

/// The reads and writes of a transaction on one key.
struct Part {
    writes: Vec<i64>,
    /// The values that this transaction read from other transactions, in its first read and in any contradicting reads.
    others: Vec<Vec<i64>>,
    /// The results of all of the transaction's reads. For a register, each result holds at most one value.
    all: Vec<Vec<i64>>,
}

impl Part {
    fn of(store: &Store, id: Id, key: u32) -> Part {
        let mut part = Part {
            writes: Vec::new(),
            others: Vec::new(),
            all: Vec::new(),
        };
        for (nth, step) in store.steps_of(id).iter().enumerate() {
            if step.key() != key {
                continue;
            }
            if step.kind() == StepKind::Write {
                part.writes.push(store.numbers.value(step.argument));
                continue;
            }
            let Some(read) = read(store, id, nth) else {
                continue;
            };
            let fits = match step.kind() {
                StepKind::Special => matches!(
                    store.special_reads[step.argument as usize],
                    SpecialRead::Branch { .. }
                ),
                _ => true,
            };
            // A read of the transaction's own write reveals nothing about other transactions.
            let is_other = |value: &i64| !part.writes.contains(value);
            let others = if fits && store.are_lists {
                read.len() - part.writes.len()
            } else {
                read.iter().rposition(is_other).map_or(0, |last| last + 1)
            };
            let is_evidence = if fits {
                part.others.is_empty() && (store.are_lists || part.writes.is_empty())
            } else {
                others > 0
            };
            if is_evidence {
                part.others.push(read[..others].to_vec());
            }
            part.all.push(read);
        }
        part
    }
}

fn read(store: &Store, id: Id, nth: usize) -> Option<Vec<i64>> {
    if store.are_lists {
        return store.list_read(id, nth);
    }
    let step = store.steps_of(id)[nth];
    let number = match step.kind() {
        StepKind::Read | StepKind::Repeated => step.argument,
        StepKind::Special => match &store.special_reads[step.argument as usize] {
            SpecialRead::Internal { read, .. } => *read.first()?,
            SpecialRead::Branch { .. } => return None,
        },
        StepKind::Write | StepKind::Indeterminate => return None,
    };
    Some(match number {
        NIL => Vec::new(),
        number => vec![store.numbers.value(number)],
    })
}

fn written(store: &Store, key: u32) -> rustc_hash::FxHashSet<i64> {
    let writes = store.steps.iter();
    writes
        .filter(|step| step.kind() == StepKind::Write && step.key() == key)
        .map(|step| store.numbers.value(step.argument))
        .collect()
}

fn twice(list: &[i64]) -> Option<i64> {
    let mut seen = rustc_hash::FxHashSet::default();
    list.iter().copied().find(|&value| !seen.insert(value))
}

/// Finds the two keys that demonstrate a long fork.
fn fork(store: &Store, a: Id, b: Id) -> Option<Shows> {
    let saw = |id: Id, key: u32| {
        let part = Part::of(store, id, key);
        part.others.first().map(|read| !read.is_empty())
    };
    let keys = || store.steps_of(a).iter().map(|step| step.key());
    let only = |one: Id, other: Id| {
        keys().find(|&key| saw(one, key) == Some(true) && saw(other, key) == Some(false))
    };
    let name = |key: u32| store.keys[key as usize];
    Some(Shows {
        key: None,
        ops: vec![place(store, a), place(store, b)],
        values: vec![name(only(a, b)?), name(only(b, a)?)],
    })
}

fn place(store: &Store, id: Id) -> u64 {
    u64::from(store.invoke[id as usize])
}

fn id(store: &Store, position: u64) -> Option<Id> {
    let position = u32::try_from(position).ok()?;
    Some(store.invoke.binary_search(&position).ok()? as Id)
}

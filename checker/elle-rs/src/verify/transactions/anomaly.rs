//! Verifies anomalies that are not cycles.

use super::history::{Access, History, Step, Transaction};
use super::{forbids, order_search};
use crate::certificate::Shows;
use crate::levels::Level;

/// Checks that the listed operations exhibit the anomaly, and that the level forbids it.
pub(super) fn refute(
    history: &History,
    level: Level,
    anomaly: &str,
    shows: &Shows,
) -> Result<String, String> {
    if anomaly.starts_with("G-") || anomaly.starts_with("G2-") {
        return order_search::refute(history, level, anomaly, &shows.ops);
    }
    if !forbids(level, anomaly) {
        return Err(format!("{level} does not forbid {anomaly:?}"));
    }
    let named: Vec<&Transaction> = shows
        .ops
        .iter()
        .map(|&position| history.at(position))
        .collect::<Result<_, _>>()?;
    let key = || {
        shows
            .key
            .ok_or("the certificate does not specify the key on which the anomaly occurred")
    };
    let is_there = match (anomaly, &named[..], &shows.values[..]) {
        ("long-fork", &[a, b], &[first, second]) => fork(history, [a, b], [first, second]),
        ("internal", &[one], &[]) => one.is_ok() && one.reads(key()?).contradicts,
        ("thin-air", &[reader], &[value]) => {
            let key = key()?;
            reader.is_ok() && reader.read(key, value) && writes(history, key, value) == (0, 0)
        }
        ("duplicate-elements", &[reader], &[value]) => {
            let key = key()?;
            let (tried, failed) = writes(history, key, value);
            reader.is_ok() && lists(reader, key).any(|list| times(list, value) > tried + failed)
        }
        ("future-read", &[one], &[value]) => {
            let key = key()?;
            one.is_ok()
                && of_others(one, key).any(|read| read.contains(&value))
                && alone(history, one, key, value)
        }
        ("G1a", &[writer, reader], &[value]) => {
            let key = key()?;
            writer.failed
                && writer.wrote(key, value)
                && writes(history, key, value).0 == 0
                && reader.is_ok()
                && reader.read(key, value)
        }
        ("G1b", &[writer, reader], &[value, later]) => {
            let key = key()?;
            reader.is_ok()
                && of_others(reader, key).any(|read| read.last() == Some(&value))
                && writer.invoked != reader.invoked
                && alone(history, writer, key, value)
                && in_order(writer, key, value, later)
        }
        ("dirty-update", &[failed, next], &[value, next_value]) => {
            let key = key()?;
            failed.failed
                && failed.wrote(key, value)
                && writes(history, key, value).0 == 0
                && alone(history, next, key, next_value)
                && was_read(history, key, [value, next_value])
        }
        ("lost-update", &[a, b], &[]) => lost_update([a, b], key()?),
        ("cyclic-versions", round @ [_, _, ..], &[]) => has_version_cycle(history, round, key()?),
        ("incompatible-order", &[a, b], &[]) => incompatible([a, b], key()?),
        ("incompatible-order", &[writer, reader], &[first, second]) => {
            let key = key()?;
            in_order(writer, key, first, second)
                && alone(history, writer, key, first)
                && alone(history, writer, key, second)
                && reader.is_ok()
                && lists(reader, key).any(|list| appears_before(list, second, first))
        }
        ("lost-append", &[writer, reader], &[first, second]) => {
            let key = key()?;
            in_order(writer, key, first, second)
                && alone(history, writer, key, second)
                && reader.is_ok()
                && lists(reader, key).any(|list| list.contains(&second) && !list.contains(&first))
        }
        _ => {
            return Err(format!(
                "wrong number of operations ({}) or values ({}) for {anomaly:?}",
                named.len(),
                shows.values.len()
            ));
        }
    };
    if is_there {
        Ok(format!(
            "{anomaly}: the reads and writes match the certificate"
        ))
    } else {
        Err(format!("the listed operations do not exhibit {anomaly:?}"))
    }
}

fn lists(transaction: &Transaction, key: i64) -> impl Iterator<Item = &[i64]> {
    let steps = transaction.steps.iter().filter(move |step| step.key == key);
    steps.filter_map(|step| match &step.did {
        Access::List(list) => Some(&list[..]),
        _ => None,
    })
}

fn times(list: &[i64], value: i64) -> usize {
    list.iter().filter(|&&element| element == value).count()
}

fn writes(history: &History, key: i64, value: i64) -> (usize, usize) {
    let mut count = (0, 0);
    for transaction in &history.transactions {
        let times = transaction.writes(key).filter(|&other| other == value);
        let of = if transaction.failed {
            &mut count.1
        } else {
            &mut count.0
        };
        *of += times.count();
    }
    count
}

fn alone(history: &History, writer: &Transaction, key: i64, value: i64) -> bool {
    !writer.failed && writer.wrote(key, value) && writes(history, key, value).0 == 1
}

/// Returns whether a transaction wrote `first` before `second`.
fn in_order(writer: &Transaction, key: i64, first: i64, second: i64) -> bool {
    let mut writes = writer.writes(key);
    writes.any(|value| value == first) && writes.any(|value| value == second)
}

fn appears_before(list: &[i64], first: i64, later: i64) -> bool {
    let mut elements = list.iter();
    elements.any(|&element| element == first) && elements.any(|&element| element == later)
}

fn was_read(history: &History, key: i64, [first, later]: [i64; 2]) -> bool {
    let readers = history.transactions.iter().filter(|t| t.is_ok());
    let mut all = readers.flat_map(|reader| lists(reader, key));
    all.any(|list| appears_before(list, first, later))
}

/// Returns whether both transactions read the same version of the key and then wrote to it.
fn lost_update([a, b]: [&Transaction; 2], key: i64) -> bool {
    let alike = a.reads(key).others == b.reads(key).others;
    let both = a.overwrites(key).is_some() && b.overwrites(key).is_some();
    a.invoked != b.invoked && both && alike
}

/// Returns whether each transaction overwrote a version written by one of the others, so that no version can come
/// first.
fn has_version_cycle(history: &History, round: &[&Transaction], key: i64) -> bool {
    round.iter().all(|t| {
        let writes = |step: &Step| step.key == key && matches!(step.did, Access::Write(_));
        let last = t.steps.iter().rposition(writes).unwrap_or(0);
        let mut read = t.steps[..last].iter().filter(|step| step.key == key);
        let others = || round.iter().filter(|other| other.invoked != t.invoked);
        t.is_ok()
            && read.any(|step| match step.did {
                Access::Value(Some(value)) => {
                    others().any(|other| alone(history, other, key, value))
                }
                _ => false,
            })
    })
}

/// Returns whether two reads contradict each other because neither list is a prefix of the other.
fn incompatible([a, b]: [&Transaction; 2], key: i64) -> bool {
    let differ = |one: &[i64], other: &[i64]| !one.starts_with(other) && !other.starts_with(one);
    let mut reads = of_others(a, key);
    a.is_ok() && b.is_ok() && reads.any(|one| of_others(b, key).any(|other| differ(one, other)))
}

/// Returns the results of a transaction's reads of a key, with its own trailing writes removed.
fn of_others(transaction: &Transaction, key: i64) -> impl Iterator<Item = &[i64]> {
    let steps = transaction
        .steps
        .iter()
        .enumerate()
        .filter(move |(_, step)| step.key == key);
    steps.filter_map(move |(nth, step)| {
        let before = &transaction.steps[..nth];
        let read = match &step.did {
            Access::List(list) => &list[..],
            Access::Value(value) => value.as_slice(),
            Access::Write(_) | Access::Unknown => return None,
        };
        let is_other = |value: &i64| {
            let is_own = |own: &Step| matches!(own.did, Access::Write(own) if own == *value);
            !before.iter().any(|own| own.key == key && is_own(own))
        };
        let length = read.iter().rposition(is_other).map_or(0, |last| last + 1);
        Some(&read[..length])
    })
}

/// Returns whether one reader saw only the first of two writes and the other reader saw only the second. Each key must
/// be written once.
fn fork(history: &History, [a, b]: [&Transaction; 2], [first, second]: [i64; 2]) -> bool {
    let saw = |t: &Transaction, key: i64| t.reads(key).others.map(|read| !read.is_empty());
    let alone = |t: &Transaction, seen: i64, missed: i64| {
        t.is_ok() && saw(t, seen) == Some(true) && saw(t, missed) == Some(false)
    };
    let once = |key: i64| {
        let all = history.transactions.iter();
        all.map(|t| t.writes(key).count()).sum::<usize>() == 1
    };
    alone(a, first, second) && alone(b, second, first) && once(first) && once(second)
}

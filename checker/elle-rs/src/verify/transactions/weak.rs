//! Verifies an order of transactions for levels that allow reads to miss writes.
//!
//! An order of transactions implies a version order for each key. The check fails if a list contradicts that version
//! order or a read returned an invalid value. Success proves that there is no write cycle (G0). At read committed, it
//! also proves that there is no cycle of writes and reads (G1c), no aborted read (G1a) and no intermediate read (G1b).

use std::collections::{HashMap, HashSet};

use super::history::{Access, History, Reads, Transaction};
use super::order::{Clock, check_complete};
use crate::history::words::counted;
use crate::levels::Level;

/// A key and its value.
type Version = (i64, i64);

struct Written {
    /// The non-failed transactions that wrote the value, with their positions in the order.
    by: Vec<(u64, Option<usize>)>,
    /// Whether this is the last value that its transaction wrote to the key.
    is_last: bool,
    /// The value that the same transaction wrote to the key before this one.
    previous: Option<i64>,
}

struct Check<'a> {
    history: &'a History,
    committed: bool,
    positions: HashMap<u64, usize>,
    written: HashMap<Version, Written>,
    /// The transactions that read or wrote each key.
    by_key: HashMap<i64, Vec<&'a Transaction>>,
}

/// Checks all reads and writes against the order.
pub(super) fn in_order(history: &History, level: Level, order: &[u64]) -> Result<String, String> {
    let mut clock = Clock::default();
    let mut happened = HashMap::new();
    let mut positions = HashMap::new();
    for (at, &position) in order.iter().enumerate() {
        let transaction = history.at(position)?;
        *happened.entry(position).or_insert(0u8) += 1;
        clock.ends(level, transaction)?;
        clock.begins(level, transaction)?;
        positions.insert(position, at);
    }
    check_complete(history, &happened, 1)?;
    let mut check = Check {
        history,
        committed: level.name().ends_with("read-committed"),
        positions,
        written: HashMap::new(),
        by_key: HashMap::new(),
    };
    check.collect();
    let mut longest: HashMap<i64, Vec<&[i64]>> = HashMap::new();
    for transaction in history.transactions.iter().filter(|t| t.is_ok()) {
        for key in transaction.keys() {
            let read = transaction.reads(key);
            check.read(transaction, key, &read).map_err(|reason| {
                format!(
                    "transaction {} read key {key}: {reason}",
                    transaction.invoked
                )
            })?;
            let Some(list) = read.others.filter(|_| history.lists) else {
                continue;
            };
            let known = longest.entry(key).or_default();
            let most = known.first().map_or(0, |list| list.len());
            if list.len() > most {
                known.clear();
            }
            if list.len() >= most && !known.contains(&list) {
                known.push(list);
            }
        }
    }
    check.lists(&longest)?;
    if !history.lists {
        check.overwritten()?;
    }
    if history.growing {
        check.growing()?;
    }
    Ok(format!(
        "checked all reads and writes against an order of {}",
        counted(order.len(), "transaction")
    ))
}

impl Check<'_> {
    fn collect(&mut self) {
        for transaction in &self.history.transactions {
            for key in transaction.keys() {
                self.by_key.entry(key).or_default().push(transaction);
                let last = transaction.writes(key).next_back();
                let mut previous = None;
                for value in transaction.writes(key) {
                    let written = self.written.entry((key, value)).or_insert(Written {
                        by: Vec::new(),
                        is_last: false,
                        previous: None,
                    });
                    if !transaction.failed {
                        let position = self.positions.get(&transaction.invoked).copied();
                        written.by.push((transaction.invoked, position));
                        written.is_last = Some(value) == last;
                        written.previous = previous.replace(value);
                    }
                }
            }
        }
    }

    /// Returns the position of a value's only writer, or `None` if all its writers failed.
    fn writer(&self, key: i64, value: i64) -> Result<Option<usize>, String> {
        let written = self
            .written
            .get(&(key, value))
            .ok_or_else(|| format!("no transaction wrote {value}"))?;
        match written.by[..] {
            [] => Ok(None),
            [(_, Some(position))] => Ok(Some(position)),
            [(writer, None)] => Err(format!(
                "the value's writer, transaction {writer}, is not in the order"
            )),
            _ => Err(format!("{value} was written more than once")),
        }
    }

    fn read(&self, reader: &Transaction, key: i64, read: &Reads<'_>) -> Result<(), String> {
        if read.contradicts {
            return Err("the transaction's reads contradict each other".to_owned());
        }
        for step in reader.steps.iter().filter(|step| step.key == key) {
            let Access::List(list) = &step.did else {
                continue;
            };
            let mut seen = HashSet::new();
            if let Some(value) = list.iter().find(|&&value| !seen.insert(value)) {
                return Err(format!("{value} appears twice in the list"));
            }
        }
        for &value in read.others.into_iter().flatten() {
            let writer = self.writer(key, value)?;
            if !self.committed {
                continue;
            }
            let writer =
                writer.ok_or_else(|| format!("the transaction that wrote {value} failed"))?;
            if self.positions.get(&reader.invoked) <= Some(&writer) {
                return Err(format!(
                    "the writer of {value} is not ordered before the reader"
                ));
            }
        }
        let last = read.others.and_then(|read| read.last());
        let is_last = |value: &i64| self.written.get(&(key, *value)).is_some_and(|w| w.is_last);
        if self.committed && !last.is_none_or(is_last) {
            return Err(
                "the read observed an intermediate value, which is not its writer's final write to the key"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Checks each list against the order of transactions. The elements of the longest read must follow that order,
    /// every other read must be a prefix of the longest, and appends that were never read must come last. Read
    /// uncommitted allows reads to disagree, so there it is enough if one of the longest reads follows the order.
    fn lists(&self, longest: &HashMap<i64, Vec<&[i64]>>) -> Result<(), String> {
        for (&key, candidates) in longest {
            let mut wrong = Err(String::new());
            for list in candidates {
                wrong = self.list(key, list);
                if wrong.is_ok() {
                    break;
                }
            }
            wrong.map_err(|reason| format!("key {key}: {reason}"))?;
            if !self.committed {
                self.none_lost(key, candidates)?;
                continue;
            }
            for transaction in self.by_key[&key].iter().filter(|t| t.is_ok()) {
                let read = transaction.reads(key).others.unwrap_or_default();
                if !candidates[0].starts_with(read) {
                    return Err(format!("key {key}: the list reads contradict each other"));
                }
            }
        }
        Ok(())
    }

    /// Checks that no read has an append without the preceding one of the same transaction. A prefix of a longest read
    /// is exempt, because that append may follow it.
    fn none_lost(&self, key: i64, longest: &[&[i64]]) -> Result<(), String> {
        for reader in self.by_key[&key].iter().filter(|t| t.is_ok()) {
            let list = reader.reads(key).others.unwrap_or_default();
            if longest
                .iter()
                .any(|other| other.len() > list.len() && other.starts_with(list))
            {
                continue;
            }
            let present: HashSet<i64> = list.iter().copied().chain(reader.writes(key)).collect();
            let mut needed = list
                .iter()
                .filter_map(|&value| self.written.get(&(key, value))?.previous);
            if let Some(lost) = needed.find(|value| !present.contains(value)) {
                return Err(format!(
                    "key {key}: transaction {} read a list without {lost}, but with the next append of its writer",
                    reader.invoked
                ));
            }
        }
        Ok(())
    }

    fn list(&self, key: i64, list: &[i64]) -> Result<(), String> {
        let mut at = HashMap::new();
        let mut latest = 0;
        for (nth, &value) in list.iter().enumerate() {
            at.insert(value, nth);
            let Some(writer) = self.writer(key, value)? else {
                continue;
            };
            if writer < latest {
                return Err(format!(
                    "{value} appears in the list after a value that a later transaction appended"
                ));
            }
            latest = writer;
        }
        for transaction in self.by_key[&key].iter().filter(|t| !t.failed) {
            let Some(&position) = self.positions.get(&transaction.invoked) else {
                continue;
            };
            let own: Vec<Option<usize>> = transaction
                .writes(key)
                .map(|value| at.get(&value).copied())
                .collect();
            let unread = own.contains(&None);
            if unread && !list.is_empty() && position < latest {
                return Err(format!(
                    "an append of transaction {} is missing from the list, although the list contains appends of \
                     transactions that are ordered after it",
                    transaction.invoked
                ));
            }
            let out_of_order = |pair: &[Option<usize>]| match (pair[0], pair[1]) {
                (None, Some(_)) => true,
                (Some(first), Some(second)) => self.committed && first > second,
                _ => false,
            };
            if own.windows(2).any(out_of_order) {
                return Err(format!(
                    "the appends of transaction {} are out of order",
                    transaction.invoked
                ));
            }
        }
        Ok(())
    }

    /// Checks that no chain of overwrites forms a cycle.
    fn overwritten(&self) -> Result<(), String> {
        let mut before: HashMap<(i64, u64), u64> = HashMap::new();
        for transaction in &self.history.transactions {
            for key in transaction.keys() {
                let Some(&[value]) = transaction.overwrites(key) else {
                    continue;
                };
                let written = self.written.get(&(key, value));
                if let Some(&[(writer, _)]) = written.map(|written| &written.by[..])
                    && writer != transaction.invoked
                {
                    before.insert((key, transaction.invoked), writer);
                }
            }
        }
        let mut walked: HashMap<(i64, u64), (i64, u64)> = HashMap::new();
        for &from in before.keys() {
            let mut at = from;
            while let Some(&writer) = before.get(&at) {
                match walked.get(&at) {
                    Some(walk) if *walk == from => {
                        let (key, position) = at;
                        return Err(format!(
                            "on key {key}, transaction {position} is part of a cycle of transactions that overwrote \
                             each other's values"
                        ));
                    }
                    Some(_) => break,
                    None => drop(walked.insert(at, from)),
                }
                at = (at.0, writer);
            }
        }
        Ok(())
    }

    /// Checks that the values of each key increase along the order.
    fn growing(&self) -> Result<(), String> {
        let mut versions: Vec<(Version, usize)> = Vec::new();
        for (&version, written) in self.written.iter().filter(|(_, written)| written.is_last) {
            if let [(_, Some(position))] = written.by[..] {
                versions.push((version, position));
            }
        }
        versions.sort_unstable();
        let wrong = versions
            .windows(2)
            .find(|pair| pair[0].0.0 == pair[1].0.0 && pair[0].1 > pair[1].1);
        match wrong {
            None => Ok(()),
            Some(pair) => Err(format!(
                "values must increase, but the write of {} is ordered before the write of a smaller value",
                pair[1].0.1
            )),
        }
    }
}

//! Replays an order of transactions, or of their starts and commits.

use std::collections::HashMap;

use super::history::{Access, History, Transaction};
use crate::history::words::counted;
use crate::levels::Level;

/// The contents of all keys. A register is modeled as a list of which only the last element matters.
type Contents = HashMap<i64, Vec<i64>>;

/// Runs a transaction's steps against `contents`, and collects its writes in `own`.
fn run(
    history: &History,
    transaction: &Transaction,
    contents: &Contents,
    own: &mut HashMap<i64, Vec<i64>>,
) -> Result<(), String> {
    own.clear();
    for step in &transaction.steps {
        let there = contents.get(&step.key).map_or(&[][..], Vec::as_slice);
        let own_writes = own.get(&step.key).map_or(&[][..], Vec::as_slice);
        let explained = match &step.did {
            Access::Write(value) => {
                own.entry(step.key).or_default().push(*value);
                true
            }
            Access::List(list) => {
                list.len() == there.len() + own_writes.len()
                    && list.starts_with(there)
                    && list.ends_with(own_writes)
            }
            Access::Value(value) => *value == own_writes.last().or(there.last()).copied(),
            Access::Unknown => true,
        };
        if !explained {
            return Err(format!(
                "at its position in the order, transaction {} would read key {} and get a different {} than the \
                 history records",
                transaction.invoked,
                step.key,
                if history.lists { "list" } else { "value" }
            ));
        }
    }
    Ok(())
}

fn apply(history: &History, contents: &mut Contents, own: &HashMap<i64, Vec<i64>>) {
    for (&key, values) in own {
        let there = contents.entry(key).or_default();
        if !history.lists {
            there.clear();
        }
        there.extend_from_slice(values);
    }
}

/// Returns whether a level enforces process order, and whether it enforces real-time order.
pub(super) fn required_orders(level: Level) -> (bool, bool) {
    let name = level.name();
    let strict = name == "strict-serializable"
        || (name.starts_with("strong-") && !name.starts_with("strong-session-"));
    (strict || name.starts_with("strong-session-"), strict)
}

/// Checks that the order contains each acknowledged transaction exactly once, and no failed transaction.
pub(super) fn check_complete(
    history: &History,
    happened: &HashMap<u64, u8>,
    each: u8,
) -> Result<(), String> {
    for transaction in &history.transactions {
        let times = happened.get(&transaction.invoked).copied().unwrap_or(0);
        let wanted = if transaction.is_ok() {
            times == each
        } else if transaction.failed {
            times == 0
        } else {
            times == 0 || times == each
        };
        if !wanted {
            return Err(format!(
                "the number of times that transaction {} appears in the order ({times}) does not match its outcome",
                transaction.invoked
            ));
        }
    }
    Ok(())
}

/// Checks that an order respects time: if one transaction completed before another started, it must come first.
#[derive(Default)]
pub(super) struct Clock {
    latest_invoked: u64,
    last_of_process: HashMap<i64, u64>,
}

impl Clock {
    pub fn begins(&mut self, level: Level, transaction: &Transaction) -> Result<(), String> {
        let (processes, _) = required_orders(level);
        let last = self.last_of_process.entry(transaction.process).or_insert(0);
        if processes && *last > transaction.invoked {
            return Err(format!(
                "transaction {} is ordered after a later transaction of the same process",
                transaction.invoked
            ));
        }
        *last = transaction.invoked;
        self.latest_invoked = self.latest_invoked.max(transaction.invoked);
        Ok(())
    }

    pub fn ends(&self, level: Level, transaction: &Transaction) -> Result<(), String> {
        let (_, real_time) = required_orders(level);
        let late = transaction
            .completed
            .is_some_and(|completed| completed < self.latest_invoked);
        if real_time && late {
            return Err(format!(
                "transaction {} is ordered after a transaction that started after it completed",
                transaction.invoked
            ));
        }
        Ok(())
    }
}

/// Replays the transactions serially.
pub(super) fn serial(history: &History, level: Level, order: &[u64]) -> Result<String, String> {
    let mut contents = Contents::new();
    let mut own = HashMap::new();
    let mut happened = HashMap::new();
    let mut clock = Clock::default();
    for &position in order {
        let transaction = history.at(position)?;
        *happened.entry(position).or_insert(0u8) += 1;
        clock.ends(level, transaction)?;
        clock.begins(level, transaction)?;
        run(history, transaction, &contents, &mut own)?;
        apply(history, &mut contents, &own);
    }
    check_complete(history, &happened, 1)?;
    Ok(format!(
        "replayed {} in order",
        counted(order.len(), "transaction")
    ))
}

struct Running {
    own: HashMap<i64, Vec<i64>>,
    /// For each key that the transaction writes, the number of commits to that key when the transaction started.
    commits: Vec<(i64, u64)>,
}

/// Replays starts and commits. A transaction reads the state as of its start, and can commit only if no other
/// transaction has since committed a write to any key that it writes.
pub(super) fn apart(history: &History, level: Level, events: &[i64]) -> Result<String, String> {
    let is_snapshot = level.name().ends_with("snapshot-isolation");
    if !is_snapshot {
        return Err(format!(
            "an order of transaction starts and commits can prove only snapshot isolation, not {level}"
        ));
    }
    let mut contents = Contents::new();
    let mut commits: HashMap<i64, u64> = HashMap::new();
    let mut running: HashMap<u64, Running> = HashMap::new();
    let mut happened: HashMap<u64, u8> = HashMap::new();
    let mut clock = Clock::default();
    let (processes, _) = required_orders(level);
    let mut open_of_process: HashMap<i64, u64> = HashMap::new();
    for &event in events {
        let (position, starts) = match u64::try_from(event) {
            Ok(position) => (position, true),
            Err(_) => ((-1 - event) as u64, false),
        };
        let transaction = history.at(position)?;
        *happened.entry(position).or_insert(0) += 1;
        if starts {
            clock.begins(level, transaction)?;
            let before = open_of_process.insert(transaction.process, position);
            if processes && before.is_some() {
                return Err(format!(
                    "transaction {position} starts before the previous transaction of its process commits"
                ));
            }
            let mut own = HashMap::new();
            run(history, transaction, &contents, &mut own)?;
            let count = |key: &i64| (*key, commits.get(key).copied().unwrap_or(0));
            let seen = own.keys().map(count).collect();
            running.insert(position, Running { own, commits: seen });
            continue;
        }
        clock.ends(level, transaction)?;
        open_of_process.remove(&transaction.process);
        let done = running.remove(&position);
        let done =
            done.ok_or_else(|| format!("transaction {position} commits without having started"))?;
        for (key, seen) in &done.commits {
            let now = commits.entry(*key).or_insert(0);
            if *now != *seen {
                return Err(format!(
                    "transaction {position} commits a write to key {key}, but the key has changed since the \
                     transaction started"
                ));
            }
            *now += 1;
        }
        apply(history, &mut contents, &done.own);
    }
    check_complete(history, &happened, 2)?;
    Ok(format!(
        "replayed {} transaction starts and commits",
        events.len()
    ))
}

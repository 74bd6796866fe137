//! Searches all orders of a small set of transactions. If no order explains what they read from each other, then no
//! order of the entire history can explain it either.

use std::collections::{BTreeMap, HashSet};

use super::history::{Access, History, Step, Transaction};
use super::order::required_orders;
use crate::history::words::counted;
use crate::levels::Level;

/// The maximum numbers of search states and of transactions.
const ORDER_STATES_MAX: usize = 5_000_000;
const TRANSACTIONS_MAX: usize = 32;

/// A search state: the started and committed transactions, and the contents of the keys. A register is a list with
/// one element.
#[derive(Clone, PartialEq, Eq, Hash)]
struct OrderState {
    started: u32,
    committed: u32,
    contents: BTreeMap<i64, Vec<i64>>,
}

struct OrderSearch<'a> {
    history: &'a History,
    all: Vec<&'a Transaction>,
    /// The (key, value) pairs that were also written by transactions that the certificate does not list. A read of such
    /// a value may come from one of those transactions.
    ambiguous_values: HashSet<(i64, i64)>,
    /// Whether starts and commits are separate, as in snapshot isolation.
    apart: bool,
    processes: bool,
    real_time: bool,
    /// Whether a transaction may miss its own writes.
    forgets: bool,
    known: HashSet<OrderState>,
}

/// Checks that the transactions exhibit an anomaly under every version order.
pub(super) fn refute(
    history: &History,
    level: Level,
    anomaly: &str,
    ops: &[u64],
) -> Result<String, String> {
    let (name, order) = ["-process", "-realtime"]
        .into_iter()
        .find_map(|order| Some((anomaly.strip_suffix(order)?, order)))
        .unwrap_or((anomaly, ""));
    let snapshot = level.name().ends_with("snapshot-isolation");
    let serial = level.name().ends_with("serializable") || level == Level::RepeatableRead;
    let (processes, real_time) = required_orders(level);
    let is_forbidden = match name {
        "G-single" | "G-nonadjacent" => snapshot || serial,
        "G2-item" => serial,
        _ => false,
    } && (order != "-process" || processes)
        && (order != "-realtime" || real_time);
    if !is_forbidden {
        return Err(format!("{level} does not forbid {anomaly:?}"));
    }
    if ops.is_empty() || ops.len() > TRANSACTIONS_MAX {
        return Err(format!(
            "the certificate must list 1 to {TRANSACTIONS_MAX} transactions, not {}",
            ops.len()
        ));
    }
    let all: Vec<&Transaction> = ops
        .iter()
        .map(|&position| history.at(position))
        .collect::<Result<_, _>>()?;
    if let Some(failed) = all.iter().find(|transaction| transaction.failed) {
        return Err(format!("transaction {} failed", failed.invoked));
    }
    let others = history
        .transactions
        .iter()
        .filter(|other| !other.failed && !ops.contains(&other.invoked));
    let written = others.flat_map(|other| {
        let writes = other.steps.iter().filter_map(|step| match step.did {
            Access::Write(value) => Some((step.key, value)),
            _ => None,
        });
        writes.collect::<Vec<_>>()
    });
    let mut few = OrderSearch {
        history,
        ambiguous_values: written.collect(),
        all,
        apart: name != "G2-item",
        processes: !order.is_empty(),
        real_time: order == "-realtime",
        forgets: level == Level::RepeatableRead,
        known: HashSet::new(),
    };
    let beginning = OrderState {
        started: 0,
        committed: 0,
        contents: BTreeMap::new(),
    };
    if few.has_order(&beginning)? {
        return Err(
            "the listed transactions have a valid order that explains all their reads".to_owned(),
        );
    }
    Ok(format!(
        "no order of {} explains the reads; searched {}",
        counted(ops.len(), "transaction"),
        counted(few.known.len(), "state")
    ))
}

impl OrderSearch<'_> {
    fn has_order(&mut self, now: &OrderState) -> Result<bool, String> {
        let is_done = |at: usize| now.committed & 1 << at != 0;
        if (0..self.all.len()).all(|at| is_done(at) || !self.all[at].is_ok()) {
            return Ok(true);
        }
        if !self.known.insert(now.clone()) {
            return Ok(false);
        }
        if self.known.len() > ORDER_STATES_MAX {
            return Err(format!(
                "the search exceeded its limit of {ORDER_STATES_MAX} states"
            ));
        }
        for at in 0..self.all.len() {
            let mut next = now.clone();
            if is_done(at) {
                continue;
            }
            if now.started & 1 << at == 0 {
                if !self.may_start(at, now) {
                    continue;
                }
                next.started |= 1 << at;
                if self.apart {
                    if self.has_order(&next)? {
                        return Ok(true);
                    }
                    continue;
                }
            }
            next.committed |= 1 << at;
            if self.commit(at, &mut next.contents) && self.has_order(&next)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn may_start(&self, at: usize, now: &OrderState) -> bool {
        let this = self.all[at];
        let may_follow = |(other, transaction): (usize, &&Transaction)| {
            let (started, committed) = (now.started & 1 << other, now.committed & 1 << other);
            let runs = started != 0 && committed == 0;
            let same_process = self.processes && transaction.process == this.process;
            let is_earlier = transaction.invoked < this.invoked;
            let is_complete = |end: u64| end < this.invoked;
            let must_be_done = (self.real_time && transaction.completed.is_some_and(is_complete))
                || (same_process && is_earlier && (transaction.is_ok() || runs));
            let writes_too = || {
                let mut keys = this.keys().into_iter();
                keys.any(|key| {
                    this.writes(key).next().is_some() && transaction.writes(key).next().is_some()
                })
            };
            let is_missing = must_be_done && committed == 0;
            let is_too_late = same_process && !is_earlier && other != at && started != 0;
            !(is_missing || is_too_late || runs && writes_too())
        };
        self.all.iter().enumerate().all(may_follow) && self.explains(this, &now.contents)
    }

    fn known_part(&self, key: i64, list: &[i64]) -> Vec<i64> {
        let is_unambiguous = |value: &&i64| !self.ambiguous_values.contains(&(key, **value));
        list.iter().filter(is_unambiguous).copied().collect()
    }

    fn explains(&self, this: &Transaction, contents: &BTreeMap<i64, Vec<i64>>) -> bool {
        let explained = |(nth, step): (usize, &Step)| {
            let there = contents.get(&step.key).map_or(&[][..], Vec::as_slice);
            let own: Vec<i64> = this.steps[..nth]
                .iter()
                .filter(|own| own.key == step.key)
                .filter_map(|own| match own.did {
                    Access::Write(value) => Some(value),
                    _ => None,
                })
                .collect();
            match &step.did {
                Access::Write(_) | Access::Unknown => true,
                Access::List(list) => {
                    let (list, own) = (
                        self.known_part(step.key, list),
                        self.known_part(step.key, &own),
                    );
                    let seen = list.strip_prefix(there);
                    seen.is_some_and(|seen| {
                        if self.forgets {
                            own.starts_with(seen)
                        } else {
                            own == seen
                        }
                    })
                }
                Access::Value(Some(value))
                    if self.ambiguous_values.contains(&(step.key, *value)) =>
                {
                    true
                }
                Access::Value(value) => match (own.last(), value) {
                    (Some(_), Some(value)) if self.forgets && own.contains(value) => true,
                    (Some(last), _) if !self.forgets => value.as_ref() == Some(last),
                    _ => value.as_ref() == there.last(),
                },
            }
        };
        this.steps.iter().enumerate().all(explained)
    }

    /// Applies a transaction's writes. Returns `false` if a monotonic value would not increase.
    fn commit(&self, at: usize, contents: &mut BTreeMap<i64, Vec<i64>>) -> bool {
        let this = self.all[at];
        for key in this.keys() {
            let writes: Vec<i64> = this.writes(key).collect();
            let Some(&last) = writes.last() else { continue };
            let there = contents.entry(key).or_default();
            if self.history.lists {
                there.extend(self.known_part(key, &writes));
                continue;
            }
            if self.history.growing && there.last().is_some_and(|&before| before >= last) {
                return false;
            }
            *there = vec![last];
        }
        true
    }
}

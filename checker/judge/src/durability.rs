//! DUR: what was acknowledged is still there when all faults have healed.
//!
//! Only reads of the final phase count. An append is lost if it is in none of the final reads
//! of its key. Of a register only the last values can be seen: a write is lost if each final
//! read saw a value (or nil) that was already history when the write began.

use std::collections::BTreeMap;
use std::fmt;

use elle_rs::Finding;
use elle_rs::history::pairs::{Outcome, Pair};
use elle_rs::history::{Action, Key, Step, Value, words};
use keyquake_invariants::{Anomaly, Invariant};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::judgement::InvariantVerdict;
use crate::run::{
    Judge, Operation, Run, anomalies, count, first_few, inconclusive, valid, violated,
};

const ID: Invariant = Invariant::Dur;

/// What was looked at, and found.
#[derive(Default)]
pub(crate) struct DurabilityCheck {
    findings: Vec<(Object, Finding)>,
    acknowledged: usize,
    keys: usize,
    /// Keys that no final read came back for.
    unread: Vec<Object>,
}

/// A list or a register by its key; told in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Object {
    List(Key),
    Register(Key),
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::List(key) => write!(f, "list {key}"),
            Object::Register(key) => write!(f, "register {key}"),
        }
    }
}

impl Judge for DurabilityCheck {
    fn look(&mut self, run: &Run<'_>) {
        if let Some(since) = run.final_phase {
            lists(run, since, self);
            registers(run, since, self);
        }
    }

    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        _: &Expectations,
        _: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        if run.stats.workloads.is_empty() {
            return None;
        }
        let malformed = run.malformed(ID);
        if malformed.is_some() || run.final_phase.is_some() {
            return malformed.or_else(|| Some(self.conclude()));
        }
        let reason = "the history has no final phase: nothing was read back after the faults";
        Some(inconclusive(ID, reason.to_owned()))
    }
}

impl DurabilityCheck {
    fn conclude(mut self) -> InvariantVerdict {
        self.findings.sort_by_key(|&(object, _)| object);
        self.unread.sort();
        let findings: Vec<Finding> = self.findings.into_iter().map(|(_, found)| found).collect();
        let rests_on = format!(
            "{} acknowledged writes and appends on {} with a final read",
            self.acknowledged,
            count(self.keys, "key")
        );
        if !findings.is_empty() {
            let reason = format!("{}; looked at {rests_on}", anomalies(&findings));
            return violated(ID, reason, findings);
        }
        if !self.unread.is_empty() {
            let reason = format!(
                "no final read came back for {}; elsewhere nothing is lost of {rests_on}",
                first_few(&self.unread)
            );
            return inconclusive(ID, reason);
        }
        if self.keys == 0 {
            return inconclusive(ID, "nothing was acknowledged that could be lost".to_owned());
        }
        valid(ID, format!("nothing is lost of {rests_on}"))
    }
}

#[derive(Default)]
struct List {
    appends: Vec<(Value, Pair)>,
    /// The first final read that came back.
    first_read: Option<Pair>,
    reads: usize,
    seen: FxHashSet<Value>,
}

fn lists(run: &Run<'_>, since: u32, seen: &mut DurabilityCheck) {
    let mut lists: BTreeMap<Key, List> = BTreeMap::new();
    for operation in run.operations() {
        let (Action::Txn { steps }, Some(_)) = (operation.action(), operation.answer) else {
            continue;
        };
        for step in steps {
            match step {
                Step::Append { key, .. } | Step::Read { key, .. } if !run.covers(*key) => {}
                Step::Append { key, value } => {
                    let list = lists.entry(*key).or_default();
                    list.appends.push((*value, operation.pair));
                }
                Step::Read {
                    key,
                    list: Some(read),
                } if operation.pair.invoke > since => {
                    let list = lists.entry(*key).or_default();
                    list.first_read.get_or_insert(operation.pair);
                    list.reads += 1;
                    list.seen.extend(read);
                }
                Step::Read { .. } => {}
            }
        }
    }
    for (key, list) in lists.iter().filter(|(_, list)| !list.appends.is_empty()) {
        let Some(first) = list.first_read else {
            seen.unread.push(Object::List(*key));
            continue;
        };
        seen.keys += 1;
        // One that began after the first final read need not be in it.
        let due = || {
            let before = |pair: &Pair| pair.complete.is_some_and(|at| at < first.invoke);
            list.appends.iter().filter(move |(_, pair)| before(pair))
        };
        seen.acknowledged += due().count();
        let lost: Vec<&(Value, Pair)> = due().filter(|(v, _)| !list.seen.contains(v)).collect();
        if !lost.is_empty() {
            let finding = lost_appends(run, *key, list.reads, &lost);
            seen.findings.push((Object::List(*key), finding));
        }
    }
}

fn lost_appends(run: &Run<'_>, key: Key, reads: usize, lost: &[&(Value, Pair)]) -> Finding {
    const SHOWN: usize = 6;
    let told: Vec<String> = lost
        .iter()
        .take(SHOWN)
        .map(|(value, pair)| {
            let when = pair.complete.map_or(0, |at| run.time_at(at));
            let what = run.describe(pair);
            format!("{value} by {what}, acknowledged at {}", words::time(when))
        })
        .collect();
    let more = lost.len().saturating_sub(SHOWN);
    let more = if more > 0 {
        format!("; and {more} more")
    } else {
        String::new()
    };
    Finding {
        anomaly: Anomaly::LostAppend.into(),
        key: Some(key),
        ops: indices(run, lost.iter().map(|(_, pair)| pair)),
        explanation: format!(
            "{} acknowledged to key {key} {} in none of its {}: {}{more}",
            count(lost.len(), "append"),
            if lost.len() == 1 { "is" } else { "are" },
            count(reads, "final read"),
            told.join("; "),
        ),
    }
}

fn indices<'p>(run: &Run<'_>, pairs: impl Iterator<Item = &'p Pair>) -> Vec<u64> {
    let mut ops: Vec<u64> = pairs
        .filter_map(|pair| run.events.get(pair.invoke as usize))
        .map(elle_rs::history::Event::index)
        .collect();
    ops.sort_unstable();
    ops.dedup();
    ops
}

/// One register: which operation put which value, and what final reads saw.
#[derive(Default)]
struct Register {
    /// `None` for a value that was put twice: its writer is unknown.
    writers: FxHashMap<Value, Option<Pair>>,
    acknowledged: usize,
    /// The acknowledged write that began last, of those before the final phase.
    last: Option<Pair>,
    reads: Vec<(Option<Value>, Pair)>,
}

fn registers(run: &Run<'_>, since: u32, seen: &mut DurabilityCheck) {
    let mut registers: BTreeMap<Key, Register> = BTreeMap::new();
    for operation in run.operations() {
        add(&mut registers, &operation, since);
    }
    for (key, register) in &registers {
        let Some(last) = register.last else { continue };
        if register.reads.is_empty() {
            seen.unread.push(Object::Register(*key));
            continue;
        }
        seen.keys += 1;
        seen.acknowledged += register.acknowledged;
        // Whether a value was history when the last write began.
        let is_old = |value: &Option<Value>| match value {
            None => true,
            Some(value) => {
                let writer = register.writers.get(value).copied().flatten();
                let acknowledged = writer.filter(|writer| writer.outcome == Outcome::Ok);
                let complete = acknowledged.and_then(|writer| writer.complete);
                complete.is_some_and(|complete| complete < last.invoke)
            }
        };
        if register.reads.iter().all(|(value, _)| is_old(value)) {
            let finding = lost_write(run, *key, register, last);
            seen.findings.push((Object::Register(*key), finding));
        }
    }
}

fn add(registers: &mut BTreeMap<Key, Register>, operation: &Operation<'_>, since: u32) {
    let pair = operation.pair;
    let acknowledged = pair.outcome == Outcome::Ok;
    let (key, value) = match *operation.action() {
        Action::Read { key, value } => {
            if acknowledged && pair.invoke > since {
                registers.entry(key).or_default().reads.push((value, pair));
            }
            return;
        }
        Action::Cas { swapped: false, .. } if acknowledged => return,
        Action::Write { key, value }
        | Action::Swap { key, value, .. }
        | Action::Cas { key, value, .. } => (key, value),
        Action::Txn { .. } => return,
    };
    if pair.outcome == Outcome::Fail {
        return;
    }
    let register = registers.entry(key).or_default();
    register
        .writers
        .entry(value)
        .and_modify(|writer| *writer = None)
        .or_insert(Some(pair));
    if acknowledged && pair.complete.is_some_and(|complete| complete < since) {
        register.acknowledged += 1;
        register.last = Some(pair);
    }
}

fn lost_write(run: &Run<'_>, key: Key, register: &Register, last: Pair) -> Finding {
    let mut values: Vec<String> = register
        .reads
        .iter()
        .map(|&(v, _)| words::value(v))
        .collect();
    values.sort_unstable();
    values.dedup();
    let complete = last.complete.map_or(0, |at| run.time_at(at));
    let read = register.reads.first().map(|(_, pair)| pair);
    Finding {
        anomaly: Anomaly::LostWrite.into(),
        key: Some(key),
        ops: indices(run, read.into_iter().chain([&last])),
        explanation: format!(
            "all {} of key {key} saw {}, which was history already when {} began at {}; that was \
             acknowledged at {} and is lost",
            count(register.reads.len(), "final read"),
            values.join(" or "),
            run.describe(&last),
            words::time(run.time_at(last.invoke)),
            words::time(complete),
        ),
    }
}

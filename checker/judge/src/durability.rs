//! DUR: acknowledged writes are still present after all faults have healed.
//!
//! Only the reads of the final phase are considered. An append is lost if no final read of its key contains it. A
//! register only shows its latest value, so a write is lost if every final read returned either nil or an older value.
//! Value A is older than value B if the write of A completed before the write of B started.

use std::collections::BTreeMap;

use elle_rs::Finding;
use elle_rs::history::pairs::{Outcome, Pair};
use elle_rs::history::{Action, Event, Key, Step, Value, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, changes, counted, grouped};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::certified::Certified;
use crate::every_node;
use crate::expectations::Expectations;
use crate::run::{Checker, Operation, Run, anomalies, inconclusive, seconds, valid, violated};
use crate::survey::keys;
use crate::unreadable::{FinalRead, FinalReads, Object};

const ID: Invariant = Invariant::Dur;

/// The violations and counts so far.
#[derive(Default)]
pub(crate) struct DurabilityCheck {
    findings: Vec<(Object, Finding)>,
    acknowledged: usize,
    /// The keys with a successful final read, each with the time of its last acknowledged write.
    read: Vec<(Object, u64)>,
    /// The keys without a successful final read.
    unread: Vec<Object>,
    final_reads: FinalReads,
}

impl Checker for DurabilityCheck {
    fn check_keys(&mut self, run: &Run<'_>) {
        if let Some(since) = run.final_phase {
            lists(run, since, self);
            registers(run, since, self);
            self.add_final_reads(run, since);
        }
    }

    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        expectations: &Expectations,
        _: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        if run.stats.workloads.is_empty() {
            return None;
        }
        let malformed = run.malformed(ID);
        if malformed.is_some() || run.final_phase.is_some() {
            let writes = self.acknowledged as u64;
            return malformed.or_else(|| Some(self.conclude(expectations).exercised_by(writes)));
        }
        let reason = "The history has no final phase, so nothing was read back after the faults";
        Some(inconclusive(ID, reason.to_owned()))
    }
}

impl DurabilityCheck {
    fn add_final_reads(&mut self, run: &Run<'_>, since: u32) {
        for Operation {
            pair,
            invocation,
            response,
        } in run
            .operations()
            .filter(|one| one.pair.invoke > since && !changes(one.action()))
        {
            let completion = pair.complete.and_then(|at| run.events.get(at as usize));
            let (Some(Event::Op(completion)), Some(node)) = (completion, invocation.node) else {
                continue;
            };
            let read = FinalRead {
                index: invocation.index,
                node,
                started_ns: invocation.time_ns,
                completed_ns: completion.time_ns,
                error: response
                    .is_none()
                    .then(|| completion.error.clone().unwrap_or_default()),
            };
            for key in keys(&invocation.action).filter(|key| run.covers(*key)) {
                let object = invocation
                    .action
                    .key()
                    .map_or(Object::List(key), Object::Register);
                self.final_reads.add(object, read.clone());
            }
        }
    }

    fn conclude(mut self, expectations: &Expectations) -> InvariantVerdict {
        self.read.sort();
        let of_nodes = every_node::verdict(&self.final_reads, &self.read, expectations);
        let mut result = self.check_losses(expectations);
        result.unchecked.extend(every_node::unchecked(expectations));
        if let Some(of_nodes) = of_nodes.filter(|one| one.verdict >= result.verdict) {
            result.reason = if of_nodes.verdict == result.verdict {
                format!("{}; {}", result.reason, of_nodes.reason)
            } else {
                of_nodes.reason
            };
            result.verdict = of_nodes.verdict;
            result.findings.extend(of_nodes.findings);
        }
        result
    }

    fn check_losses(mut self, expectations: &Expectations) -> InvariantVerdict {
        self.findings.sort_by_key(|&(object, _)| object);
        self.unread.sort();
        let findings: Vec<Finding> = self.findings.into_iter().map(|(_, found)| found).collect();
        let summary = format!(
            "{} on {}",
            counted(self.acknowledged, "acknowledged write"),
            counted(self.read.len(), "key")
        );
        let unread = self.final_reads.verdict(&self.unread, expectations);
        if !findings.is_empty() {
            let reason = format!("Lost writes ({}); checked {summary}", anomalies(&findings));
            let mut lost = violated(ID, reason, findings);
            if let Some(unread) = unread {
                lost.reason += &format!(". {}", unread.reason);
                lost.findings.extend(unread.findings);
            }
            return lost;
        }
        if let Some(mut unread) = unread {
            unread.reason += &format!("; no writes to the other keys were lost ({summary})");
            return unread;
        }
        if self.read.is_empty() {
            return inconclusive(
                ID,
                "No write was acknowledged, so none could be lost".to_owned(),
            );
        }
        valid(ID, format!("No lost writes: {summary}"))
    }
}

#[derive(Default)]
struct List {
    appends: Vec<(Value, Pair)>,
    /// The first successful final read.
    first_read: Option<Pair>,
    reads: usize,
    seen: FxHashSet<Value>,
}

fn lists(run: &Run<'_>, since: u32, seen: &mut DurabilityCheck) {
    let mut lists: BTreeMap<Key, List> = BTreeMap::new();
    for operation in run.operations() {
        let (Action::Txn { steps }, Some(_)) = (operation.action(), operation.response) else {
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
        let written_ns = list
            .appends
            .last()
            .map_or(0, |(_, pair)| run.time_at(pair.invoke));
        seen.read.push((Object::List(*key), written_ns));
        // An append that was still incomplete when the first final read started may be missing from that read.
        let due = || {
            let before = |pair: &Pair| pair.complete.is_some_and(|at| at < first.invoke);
            list.appends.iter().filter(move |(_, pair)| before(pair))
        };
        seen.acknowledged += due().count();
        let lost: Vec<&(Value, Pair)> = due().filter(|(v, _)| !list.seen.contains(v)).collect();
        if !lost.is_empty() {
            let violation = lost_appends(run, *key, list.reads, &lost);
            seen.findings.push((Object::List(*key), violation));
        }
    }
}

fn lost_appends(run: &Run<'_>, key: Key, reads: usize, lost: &[&(Value, Pair)]) -> Finding {
    const SHOWN: usize = 6;
    let listed: Vec<String> = lost
        .iter()
        .take(SHOWN)
        .map(|(value, pair)| {
            let when = pair.complete.map_or(0, |at| run.time_at(at));
            // The transaction's other steps are irrelevant, and its reads can be long.
            let node = match run.events.get(pair.invoke as usize) {
                Some(Event::Op(op)) => op.node.map(|node| format!(" by {}", words::node(node))),
                _ => None,
            };
            format!(
                "{value} was acknowledged{} at {}",
                node.unwrap_or_default(),
                seconds(when)
            )
        })
        .collect();
    let more = lost.len().saturating_sub(SHOWN);
    let more = if more > 0 {
        format!("; and {} more", grouped(more))
    } else {
        String::new()
    };
    Finding {
        anomaly: Anomaly::LostAppend.into(),
        key: Some(key),
        ops: indices(run, lost.iter().map(|(_, pair)| pair)),
        explanation: format!(
            "key {key} lost {}, {}, according to its {}: {}{more}",
            counted(lost.len(), "acknowledged append"),
            words::list(&Vec::from_iter(lost.iter().map(|(value, _)| *value))),
            counted(reads, "final read"),
            listed.join("; "),
        ),
    }
}

fn indices<'p>(run: &Run<'_>, pairs: impl Iterator<Item = &'p Pair>) -> Vec<u64> {
    let mut ops: Vec<u64> = pairs
        .filter_map(|pair| run.events.get(pair.invoke as usize))
        .map(Event::index)
        .collect();
    ops.sort_unstable();
    ops.dedup();
    ops
}

/// The writes to one register, and the results of its final reads.
#[derive(Default)]
struct Register {
    /// The operation that wrote each value, or `None` if several operations wrote it.
    writers: FxHashMap<Value, Option<Pair>>,
    acknowledged: usize,
    /// The most recently started write that was acknowledged before the final phase.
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
        seen.read
            .push((Object::Register(*key), run.time_at(last.invoke)));
        seen.acknowledged += register.acknowledged;
        // A value is old if its write had completed before the last write started.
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
            let violation = lost_write(run, *key, register, last);
            seen.findings.push((Object::Register(*key), violation));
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
            "key {key} lost the {}: it started at {} and was acknowledged at {}, but the {} returned only older \
             values ({})",
            run.describe(&last),
            seconds(run.time_at(last.invoke)),
            seconds(complete),
            counted(register.reads.len(), "final read"),
            values.join(" or "),
        ),
    }
}

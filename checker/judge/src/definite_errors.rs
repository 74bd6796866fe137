//! ERR: an operation that failed with a definite error has no effect.

use elle_rs::Finding;
use elle_rs::history::pairs::{Outcome, Pair};
use elle_rs::history::{Action, Event, Key, Step, Value};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, counted, grouped};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::run::{Checker, Operation, Run, anomalies, seconds, unexercised, valid, violated};

const ID: Invariant = Invariant::Err;

/// Finds operations that were reported as failed, but took effect.
#[derive(Default)]
pub(crate) struct ErrorCheck {
    /// The number of failed writes.
    failed_writes: usize,
    /// The violations, each with its sort key: the index of the operation that observed the failed write, and the key
    /// that was written.
    findings: Vec<((u64, Key), Finding)>,
    /// The invocation indices of the failed operations that took effect. One operation may cause several violations, if
    /// it wrote several values.
    took_effect: FxHashSet<u64>,
}

impl Checker for ErrorCheck {
    fn check_keys(&mut self, run: &Run<'_>) {
        let writes = Writes::of(run);
        self.failed_writes += run
            .operations()
            .filter(|one| is_failed_write(run, one))
            .count();
        let mut reported: FxHashSet<Put> = FxHashSet::default();
        // The longest list scanned so far for each key. A read that returns a prefix of that list does not need to be
        // scanned.
        let mut scanned: FxHashMap<Key, &[Value]> = FxHashMap::default();
        for operation in run
            .operations()
            .filter(|operation| operation.response.is_some())
        {
            for put in writes.seen_by(&operation, &mut scanned) {
                if reported.insert(put) {
                    let at = (operation.invocation.index, put.1);
                    let failed = writes.failed[&put];
                    let invoked = run.events.get(failed.invoke as usize);
                    self.took_effect.extend(invoked.map(Event::index));
                    let violation = violation(run, put, failed, &operation);
                    self.findings.push((at, violation));
                }
            }
        }
    }

    fn verdict(
        mut self: Box<Self>,
        run: &Run<'_>,
        _: &Expectations,
        _: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict> {
        let workloads = run.stats.workloads.values();
        let failed: u64 = workloads.map(|workload| workload.fail).sum();
        if failed == 0 {
            return None;
        }
        if let Some(verdict) = run.malformed(ID) {
            return Some(verdict);
        }
        let failed_writes = self.failed_writes as u64;
        if failed_writes == 0 {
            return Some(unexercised(ID, "No write failed with a definite error"));
        }
        self.findings.sort_by_key(|&(at, _)| at);
        let findings: Vec<Finding> = self.findings.into_iter().map(|(_, found)| found).collect();
        if findings.is_empty() {
            let reason = format!(
                "No failed operation was seen to take effect: checked {}, including {}",
                counted(failed, "failed operation"),
                counted(self.failed_writes, "write")
            );
            return Some(valid(ID, reason).exercised_by(failed_writes));
        }
        let reason = format!(
            "{} of {} took effect ({})",
            grouped(self.took_effect.len()),
            counted(failed, "failed operation"),
            anomalies(&findings)
        );
        Some(violated(ID, reason, findings).exercised_by(failed_writes))
    }
}

/// Returns whether an operation is a failed write. A large history is checked in batches of keys. To count each
/// transaction once, this returns true only in the batch that contains the first key that the transaction writes.
fn is_failed_write(run: &Run<'_>, operation: &Operation<'_>) -> bool {
    let mut first = None;
    each_put(operation, |put| {
        first.get_or_insert(put.1);
    });
    operation.pair.outcome == Outcome::Fail && first.is_some_and(|key| run.covers(key))
}

/// A written value: whether it was appended to a list, its key, and the value itself.
type Put = (bool, Key, Value);

/// The values that were written only by failed operations.
struct Writes {
    failed: FxHashMap<Put, Pair>,
    lists: FxHashSet<Key>,
}

impl Writes {
    fn of(run: &Run<'_>) -> Self {
        let mut failed: FxHashMap<Put, Pair> = FxHashMap::default();
        for operation in run.operations() {
            if operation.pair.outcome == Outcome::Fail {
                each_put(&operation, |put| {
                    if run.covers(put.1) {
                        failed.entry(put).or_insert(operation.pair);
                    }
                });
            }
        }
        for operation in run.operations() {
            if operation.pair.outcome != Outcome::Fail {
                each_put(&operation, |put| {
                    failed.remove(&put);
                });
            }
        }
        let lists = failed.keys().filter(|put| put.0).map(|put| put.1).collect();
        Writes { failed, lists }
    }

    /// Returns the values that an acknowledged operation observed even though their writes failed.
    fn seen_by<'a>(
        &self,
        operation: &Operation<'a>,
        scanned: &mut FxHashMap<Key, &'a [Value]>,
    ) -> Vec<Put> {
        let mut seen = Vec::new();
        let mut observe = |put: Put| {
            if self.failed.contains_key(&put) {
                seen.push(put);
            }
        };
        match operation.action() {
            Action::Read {
                key,
                value: Some(value),
            }
            | Action::Swap {
                key,
                old: Some(value),
                ..
            }
            | Action::Cas {
                key,
                expected: value,
                swapped: true,
                ..
            } => observe((false, *key, *value)),
            Action::Txn { steps } => {
                for step in steps {
                    let Step::Read {
                        key,
                        list: Some(list),
                    } = step
                    else {
                        continue;
                    };
                    let before = scanned.entry(*key).or_default();
                    if !self.lists.contains(key) || before.starts_with(list) {
                        continue;
                    }
                    let from = if list.starts_with(before) {
                        before.len()
                    } else {
                        0
                    };
                    list[from..]
                        .iter()
                        .for_each(|&value| observe((true, *key, value)));
                    if list.len() > before.len() {
                        *before = list;
                    }
                }
            }
            _ => {}
        }
        seen
    }
}

fn each_put(operation: &Operation<'_>, mut put: impl FnMut(Put)) {
    match operation.action() {
        Action::Write { key, value }
        | Action::Swap { key, value, .. }
        | Action::Cas { key, value, .. } => put((false, *key, *value)),
        Action::Txn { steps } => {
            for step in steps {
                if let Step::Append { key, value } = step {
                    put((true, *key, *value));
                }
            }
        }
        Action::Read { .. } => {}
    }
}

fn violation(run: &Run<'_>, put: Put, failed: Pair, observer: &Operation<'_>) -> Finding {
    let (is_list, key, value) = put;
    let error = failed
        .complete
        .and_then(|at| match run.events.get(at as usize) {
            Some(Event::Op(op)) => op.error.as_deref(),
            _ => None,
        });
    let invoked = |pair: &Pair| run.events.get(pair.invoke as usize).map(Event::index);
    let mut ops: Vec<u64> = [failed, observer.pair].iter().filter_map(invoked).collect();
    ops.sort_unstable();
    Finding {
        // Elle calls this anomaly G1a in lists, and a dirty read in registers.
        anomaly: if is_list {
            Anomaly::G1a
        } else {
            Anomaly::DirtyRead
        }
        .into(),
        key: Some(key),
        ops,
        explanation: format!(
            "key {key} held {value}, although the {} failed at {} ({}). The value was observed by {}, which started at {}",
            run.describe(&failed),
            seconds(failed.complete.map_or(0, |at| run.time_at(at))),
            error.unwrap_or("no error message"),
            run.describe(&observer.pair),
            seconds(run.time_at(observer.pair.invoke)),
        ),
    }
}

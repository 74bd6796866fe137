//! ERR: an operation answered with a definite error took no effect.

use elle_rs::Finding;
use elle_rs::history::pairs::{Outcome, Pair};
use elle_rs::history::{Action, Event, Key, Step, Value, words};
use keyquake_invariants::{Anomaly, Invariant};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::judgement::InvariantVerdict;
use crate::run::{Judge, Operation, Run, anomalies, valid, violated};

const ID: Invariant = Invariant::Err;

/// The operations that were answered as failed, and took effect.
#[derive(Default)]
pub(crate) struct ErrorCheck {
    /// Failed operations that were writes.
    changing: usize,
    /// Each with the place and key it was seen at.
    findings: Vec<((u64, Key), Finding)>,
    /// Those that took effect, by the index of their invocations: one may have put several values.
    took_effect: FxHashSet<u64>,
}

impl Judge for ErrorCheck {
    fn look(&mut self, run: &Run<'_>) {
        let writes = Writes::of(run);
        self.changing += run.operations().filter(|one| is_changing(run, one)).count();
        let mut told: FxHashSet<Put> = FxHashSet::default();
        // What has been looked through of each list; reads that agree with it need no second look.
        let mut looked: FxHashMap<Key, &[Value]> = FxHashMap::default();
        for operation in run
            .operations()
            .filter(|operation| operation.answer.is_some())
        {
            for put in writes.seen_by(&operation, &mut looked) {
                if told.insert(put) {
                    let at = (operation.asked.index, put.1);
                    let failed = writes.failed[&put];
                    let invoked = run.events.get(failed.invoke as usize);
                    self.took_effect.extend(invoked.map(Event::index));
                    let finding = finding(run, put, failed, &operation);
                    self.findings.push((at, finding));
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
        self.findings.sort_by_key(|&(at, _)| at);
        let findings: Vec<Finding> = self.findings.into_iter().map(|(_, found)| found).collect();
        if findings.is_empty() {
            let reason = format!(
                "none of {failed} operations answered as failed was seen to have taken effect \
                 ({} of them would have changed something)",
                self.changing
            );
            return Some(valid(ID, reason));
        }
        let reason = format!(
            "{} of {failed} operations answered as failed took effect ({})",
            self.took_effect.len(),
            anomalies(&findings)
        );
        Some(violated(ID, reason, findings))
    }
}

/// Whether an operation was answered as failed, and would have changed something. Where a run is looked at in parts,
/// a transaction counts in that of the first key it changes.
fn is_changing(run: &Run<'_>, operation: &Operation<'_>) -> bool {
    let mut first = None;
    each_put(operation, |put| {
        first.get_or_insert(put.1);
    });
    operation.pair.outcome == Outcome::Fail && first.is_some_and(|key| run.covers(key))
}

/// A value put under a key: in a register, or in a list.
type Put = (bool, Key, Value);

/// Values that only failed operations would have put.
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

    /// Failed puts that an acknowledged operation saw.
    fn seen_by<'a>(
        &self,
        operation: &Operation<'a>,
        looked: &mut FxHashMap<Key, &'a [Value]>,
    ) -> Vec<Put> {
        let mut seen = Vec::new();
        let mut look = |put: Put| {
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
            } => look((false, *key, *value)),
            Action::Txn { steps } => {
                for step in steps {
                    let Step::Read {
                        key,
                        list: Some(list),
                    } = step
                    else {
                        continue;
                    };
                    let before = looked.entry(*key).or_default();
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
                        .for_each(|&value| look((true, *key, value)));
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

fn finding(run: &Run<'_>, put: Put, failed: Pair, observer: &Operation<'_>) -> Finding {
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
        // Elle's name for it in lists, and the one for registers.
        anomaly: if is_list {
            Anomaly::G1a
        } else {
            Anomaly::DirtyRead
        }
        .into(),
        key: Some(key),
        ops,
        explanation: format!(
            "{} was answered as failed at {} ({}), and yet its {value} was seen by {}, which began at {}",
            run.describe(&failed),
            words::time(failed.complete.map_or(0, |at| run.time_at(at))),
            error.unwrap_or("no reason was given"),
            run.describe(&observer.pair),
            words::time(run.time_at(observer.pair.invoke)),
        ),
    }
}

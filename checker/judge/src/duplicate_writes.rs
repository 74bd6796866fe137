//! LIN: writes that the store applied twice, according to its disks.
//!
//! A store that retries a write internally may apply it a second time, after other writes. Clients then see an
//! overwritten value reappear. That looks like a stale read, but the node that responded had the latest state.

use std::collections::BTreeMap;

use elle_rs::history::{Action, Event, Key, Kind, Value, words};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Violation, WrittenTwice};

use crate::judgement::Judgement;
use crate::run::seconds;

struct KeyOperation<'a> {
    /// The positions of the operation's invocation and completion in the list of events.
    invoked: u32,
    completed: Option<u32>,
    started_ns: u64,
    /// The request, or the response if the operation was acknowledged.
    action: &'a Action,
    acknowledged_ns: Option<u64>,
}

impl KeyOperation<'_> {
    fn saw(&self, seen: Value) -> bool {
        match self.action {
            Action::Read { value, .. } => *value == Some(seen),
            Action::Swap { old, .. } => *old == Some(seen),
            Action::Cas { expected, .. } => *expected == seen,
            Action::Write { .. } | Action::Txn { .. } => false,
        }
    }

    fn wrote(&self, written: Value) -> bool {
        match self.action {
            Action::Write { value, .. } | Action::Swap { value, .. } => *value == written,
            Action::Cas { value, swapped, .. } => *swapped && *value == written,
            Action::Read { .. } | Action::Txn { .. } => false,
        }
    }
}

/// The operations on one key, by invocation index.
type OfKey<'a> = BTreeMap<u64, KeyOperation<'a>>;

/// Adds a violation for each duplicate write that explains a LIN violation. The new violations are listed first.
pub(crate) fn add(result: &mut Judgement, written_twice: &[WrittenTwice], events: &[Event]) {
    let mut invariants = result.invariants.iter_mut();
    let Some(lin) = invariants.find(|one| one.id == Invariant::Lin) else {
        return;
    };
    let keys = lin.findings.iter().filter_map(|violation| violation.key);
    let mut operations: BTreeMap<Key, OfKey<'_>> = keys.map(|key| (key, OfKey::new())).collect();
    collect(events, &mut operations);
    let mut writes = Vec::new();
    for write in written_twice {
        let Some(of_key) = operations.get(&write.key) else {
            continue;
        };
        let mut first: Option<&Violation> = None;
        for violation in &mut lin.findings {
            if violation.key == Some(write.key) && explains(write, violation, of_key) {
                violation.about = Some(Anomaly::DuplicateWrite.into());
                first = first.or(Some(violation));
            }
        }
        writes.extend(first.map(|first| finding_on(write, first, of_key, events)));
    }
    lin.findings.splice(..0, writes);
}

fn collect<'a>(events: &'a [Event], operations: &mut BTreeMap<Key, OfKey<'a>>) {
    let mut open: BTreeMap<u32, (Key, u64)> = BTreeMap::new();
    for (position, event) in (0..).zip(events) {
        let Event::Op(op) = event else { continue };
        if op.kind == Kind::Invoke {
            let Some(key) = op.action.key().filter(|key| operations.contains_key(key)) else {
                continue;
            };
            open.insert(op.process, (key, op.index));
            let operation = KeyOperation {
                invoked: position,
                completed: None,
                started_ns: op.time_ns,
                action: &op.action,
                acknowledged_ns: None,
            };
            operations
                .entry(key)
                .or_default()
                .insert(op.index, operation);
        } else if let Some((key, index)) = open.remove(&op.process)
            && let Some(operation) = operations.get_mut(&key).and_then(|all| all.get_mut(&index))
        {
            operation.completed = Some(position);
            if op.kind == Kind::Ok {
                operation.action = &op.action;
                operation.acknowledged_ns = Some(op.time_ns);
            }
        }
    }
}

/// Returns whether the duplicate write explains a violation. At least one of the violation's operations must have observed
/// the duplicated value. If another write overwrote the last copy of the value, the last of these observations must
/// have started before that write was acknowledged.
fn explains(write: &WrittenTwice, violation: &Violation, of_key: &OfKey<'_>) -> bool {
    let named = violation.ops.iter().filter_map(|op| of_key.get(op));
    let saw = named.filter(|one| one.saw(write.value));
    let Some(last_ns) = saw.map(|one| one.started_ns).max() else {
        return false;
    };
    let replaced_ns = write.replaced_by.and_then(|value| {
        let mut by = of_key.values().filter(|one| one.wrote(value));
        by.find_map(|one| one.acknowledged_ns)
    });
    replaced_ns.is_none_or(|replaced_ns| replaced_ns > last_ns)
}

fn finding_on(
    write: &WrittenTwice,
    shown_by: &Violation,
    of_key: &OfKey<'_>,
    events: &[Event],
) -> Violation {
    let sent = write.op.and_then(|op| of_key.get(&op));
    let what = sent.map_or_else(
        || format!("the write of {}", write.value),
        |sent| words::operation(events, sent.invoked, sent.completed),
    );
    let [first, last] = write.times_ms;
    Violation {
        anomaly: Anomaly::DuplicateWrite.into(),
        key: Some(write.key),
        ops: write.op.iter().chain(&shown_by.ops).copied().collect(),
        explanation: format!(
            "{what} took effect twice, although the client sent it once. On disk, key {} has two versions with \
             this value, {} apart and with other versions in between",
            write.key,
            seconds((last - first) * 1_000_000)
        ),
        about: Some(Anomaly::DuplicateWrite.into()),
        time_ns: shown_by.time_ns,
        ..Violation::default()
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Op;

    use super::*;
    use crate::{InvariantVerdict, Verdict};

    #[test]
    fn duplicate_write_is_reported_before_the_reads_that_saw_it() {
        let mut events = Vec::new();
        let mut run = |process: u32, action: Action| {
            for kind in [Kind::Invoke, Kind::Ok] {
                let index = events.len() as u64;
                events.push(Event::Op(Op {
                    index,
                    time_ns: 1_000 * index,
                    process,
                    kind,
                    action: action.clone(),
                    node: Some(0),
                    error: None,
                }));
            }
        };
        let write = |value| Action::Write { key: 3, value };
        let read = |value| Action::Read {
            key: 3,
            value: Some(value),
        };
        // The value 10 reappears after 11, and is then overwritten by 12. The last read is stale regardless of the
        // duplicate write.
        for (process, action) in [write(10), write(11), read(10), write(12), read(10)]
            .into_iter()
            .enumerate()
        {
            run(process as u32, action);
        }
        let stale = |ops: &[u64]| Violation {
            anomaly: "stale-read".to_owned(),
            key: Some(3),
            ops: ops.to_vec(),
            ..Violation::default()
        };
        let run_check = |ops: &[u64]| {
            let mut result = Judgement {
                verdict: Verdict::Violated,
                invariants: vec![InvariantVerdict {
                    id: Invariant::Lin.into(),
                    verdict: Verdict::Violated,
                    reason: "broken".to_owned(),
                    findings: vec![stale(ops)],
                    exercised: None,
                    unchecked: Vec::new(),
                }],
                causes: Vec::new(),
                stats: Default::default(),
            };
            let twice = WrittenTwice {
                key: 3,
                value: 10,
                op: Some(0),
                times_ms: [70, 90],
                replaced_by: Some(12),
            };
            add(&mut result, &[twice], &events);
            result.invariants.remove(0).findings
        };
        let findings = run_check(&[2, 4]);
        let [write, read] = &findings[..] else {
            panic!("{findings:#?}");
        };
        assert_eq!(write.anomaly, Anomaly::DuplicateWrite);
        assert!(write.explanation.contains("took effect twice"), "{write}");
        assert_eq!((&*read.anomaly, &read.about), ("stale-read", &write.about));
        // A read that is stale for another reason is left unchanged.
        assert_eq!(run_check(&[6, 8]), [stale(&[6, 8])]);
    }
}

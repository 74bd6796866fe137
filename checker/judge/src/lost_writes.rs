//! DUR: acknowledged writes that are missing from every disk.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Action, Event, Key, Kind, Value};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Verdict, Violation, counted, grouped};

use crate::judgement::Judgement;
use crate::run::seconds;

/// An acknowledged write that is missing from every disk.
struct LostWrite {
    index: u64,
    value: Value,
    acknowledged_ns: u64,
}

/// Reports the acknowledged writes that are missing from every disk, but only for keys that are not linearizable. A
/// missing write alone proves nothing, because a store may keep only the last of two concurrent writes.
pub(crate) fn add(result: &mut Judgement, never_stored: &[(Key, Value)], events: &[Event]) {
    let broken = result
        .invariants
        .iter()
        .filter(|one| one.id == Invariant::Lin);
    let findings = broken.flat_map(|one| &one.findings);
    let keys: BTreeSet<Key> = findings.filter_map(|violation| violation.key).collect();
    let never_stored: BTreeSet<_> = never_stored.iter().copied().collect();
    // `invoked` holds the current operation of each process. For each key, `writes` holds the number of acknowledged
    // writes and the writes that were lost.
    let mut invoked = BTreeMap::new();
    let mut writes: BTreeMap<Key, (u64, Vec<LostWrite>)> = BTreeMap::new();
    for event in events {
        let Event::Op(op) = event else { continue };
        if op.kind == Kind::Invoke {
            invoked.insert(op.process, op.index);
        }
        if let Action::Write { key, value } = op.action
            && op.kind == Kind::Ok
            && keys.contains(&key)
        {
            let (all, lost) = writes.entry(key).or_default();
            *all += 1;
            if never_stored.contains(&(key, value)) {
                lost.push(LostWrite {
                    index: invoked.get(&op.process).copied().unwrap_or(op.index),
                    value,
                    acknowledged_ns: op.time_ns,
                });
            }
        }
    }
    writes.retain(|_, (_, lost)| !lost.is_empty());
    if writes.is_empty() {
        return;
    }
    let total: usize = writes.values().map(|(_, lost)| lost.len()).sum();
    let findings = writes
        .iter()
        .map(|(key, (all, lost))| lost_write(*key, *all, lost));
    result.merge(InvariantVerdict {
        id: Invariant::Dur.into(),
        verdict: Verdict::Violated,
        reason: format!(
            "{} never reached any disk",
            counted(total, "acknowledged write")
        ),
        findings: findings.collect(),
        // The check of the final reads has already counted these writes.
        exercised: Some(0),
        unchecked: Vec::new(),
    });
}

fn lost_write(key: Key, all: u64, lost: &[LostWrite]) -> Violation {
    const SHOWN: usize = 5;
    let shown = |one: &LostWrite| format!("{} at {}", one.value, seconds(one.acknowledged_ns));
    let shown: Vec<_> = lost.iter().take(SHOWN).map(shown).collect();
    let more = match lost.len().saturating_sub(SHOWN) {
        0 => String::new(),
        more => format!(" and {} more", grouped(more)),
    };
    Violation {
        anomaly: Anomaly::LostWrite.into(),
        key: Some(key),
        ops: lost.iter().map(|one| one.index).collect(),
        explanation: format!(
            "key {key} lost {} of {}. The store keeps every version of a row, but no disk has the following values, \
             listed with the times at which they were acknowledged: {}{more}",
            grouped(lost.len()),
            counted(all, "acknowledged write"),
            shown.join(", "),
        ),
        ..Violation::default()
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::Op;

    use super::*;

    fn verdict(id: &str, verdict: Verdict, reason: &str) -> InvariantVerdict {
        InvariantVerdict {
            id: id.to_owned(),
            verdict,
            reason: reason.to_owned(),
            findings: Vec::new(),
            exercised: None,
            unchecked: Vec::new(),
        }
    }

    #[test]
    fn reports_unstored_writes_only_for_nonlinearizable_keys() {
        let op = |index, kind, key, value| {
            Event::Op(Op {
                index,
                time_ns: index * 1_000_000,
                process: 0,
                kind,
                action: Action::Write { key, value },
                node: None,
                error: None,
            })
        };
        let events = [
            op(1, Kind::Ok, 4, 30),
            op(2, Kind::Invoke, 4, 31),
            op(3, Kind::Ok, 4, 31),
            op(4, Kind::Info, 4, 32),
            op(5, Kind::Ok, 5, 30),
        ];
        let never_stored = [(4, 31), (4, 32), (5, 30)];
        let run_check = |keys: &[u64]| {
            let mut linear = verdict("LIN", Verdict::Violated, "broken");
            linear.findings.extend(keys.iter().map(|key| Violation {
                anomaly: "stale-read".to_owned(),
                key: Some(*key),
                ..Violation::default()
            }));
            let mut result = Judgement {
                verdict: Verdict::Violated,
                invariants: vec![linear, verdict("DUR", Verdict::Valid, "nothing is lost")],
                causes: Vec::new(),
                stats: Default::default(),
            };
            add(&mut result, &never_stored, &events);
            result.invariants.remove(1)
        };
        assert_eq!(run_check(&[]).verdict, Verdict::Valid);
        let durable = run_check(&[4]);
        assert_eq!(durable.verdict, Verdict::Violated);
        let findings = &durable.findings;
        assert_eq!((findings.len(), &*findings[0].ops), (1, &[2][..]));
        let explanation = &findings[0].explanation;
        let expected = "key 4 lost 1 of 2 acknowledged writes";
        assert!(explanation.starts_with(expected), "{explanation}");
    }

    #[test]
    fn merge_keeps_the_worse_verdict_and_lists_self_checks_last() {
        let mut result = Judgement {
            verdict: Verdict::Valid,
            invariants: vec![
                verdict("LIN", Verdict::Valid, "all"),
                verdict("SELF-NONEMPTY", Verdict::Valid, "many"),
            ],
            causes: Vec::new(),
            stats: Default::default(),
        };
        result.merge(verdict("ENC-OPEN", Verdict::Valid, "9 of 9"));
        result.merge(verdict("SELF-NONEMPTY", Verdict::Valid, "99 seen"));
        let ids: Vec<_> = result.invariants.iter().map(|one| &*one.id).collect();
        assert_eq!(ids, ["LIN", "ENC-OPEN", "SELF-NONEMPTY"]);
        assert_eq!(result.verdict, Verdict::Valid);
        assert_eq!(result.invariants[2].reason, "many; on the disks: 99 seen");
        result.merge(verdict("SELF-NONEMPTY", Verdict::Inconclusive, "void"));
        assert_eq!(result.verdict, Verdict::Inconclusive);
        assert_eq!(result.invariants[2].reason, "void");
        result.merge(verdict("LIN", Verdict::Violated, "broken"));
        result.merge(verdict("LIN", Verdict::Valid, "fine"));
        assert_eq!(result.verdict, Verdict::Violated);
        assert_eq!(result.invariants[0].reason, "broken");
    }
}

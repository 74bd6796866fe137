//! Finds cross-group transactions that remain partially applied. At the end of the run, one Raft group has their
//! appends and another group has none of them.

use elle_rs::history::{Action, Event, Key, Kind, Op, Phase, Step, Value};
use keyquake_invariants::Anomaly;
use keyquake_record::Violation;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::expectations::KeyGroups;
use crate::recorded::Recorded;
use crate::run::seconds;

/// The results of the acknowledged reads in a history.
#[derive(Default)]
struct Reads {
    /// For each element, the completion index of the first read that contained it.
    first_seen: FxHashMap<(Key, Value), u64>,
    /// For each key, the invocation index of its last final read, and the elements that the read returned.
    last: FxHashMap<Key, (u64, FxHashSet<Value>)>,
}

fn transaction(event: &Event) -> Option<(&Op, &[Step])> {
    match event {
        Event::Op(op) => match &op.action {
            Action::Txn { steps } => Some((op, steps)),
            _ => None,
        },
        _ => None,
    }
}

impl Reads {
    fn of<H: Recorded + ?Sized>(history: &H) -> Result<Reads, H::Error> {
        let (mut reads, mut is_final) = (Reads::default(), false);
        let mut final_invocations = FxHashMap::default();
        history.each(|event| {
            is_final |= matches!(event, Event::Phase(phase) if phase.phase == Phase::Final);
            let Some((op, steps)) = transaction(event) else {
                return;
            };
            if op.kind == Kind::Invoke && is_final {
                final_invocations.insert(op.process, op.index);
            }
            for step in steps.iter().filter(|_| op.kind == Kind::Ok) {
                let Step::Read { key, list } = step else {
                    continue;
                };
                let elements = list.iter().flatten().copied();
                for value in elements.clone() {
                    reads.first_seen.entry((*key, value)).or_insert(op.index);
                }
                if let Some(&invoked) = final_invocations.get(&op.process) {
                    reads.last.insert(*key, (invoked, elements.collect()));
                }
            }
        })?;
        Ok(reads)
    }

    /// Returns two of a transaction's appends as evidence that it was partially applied. The first is present in the
    /// final read of its key. The second belongs to a Raft group that is missing all of the transaction's appends. An
    /// append is considered missing if no read returned it, although its key was read after the transaction's other
    /// append had become visible.
    fn halves(&self, appends: &[(Key, Value)], groups: &KeyGroups) -> Option<[(Key, Value); 2]> {
        let has_stayed = |(key, value): &&(Key, Value)| {
            let last = self.last.get(key);
            last.is_some_and(|(_, elements)| elements.contains(value))
        };
        let kept = appends
            .iter()
            .filter(has_stayed)
            .min_by_key(|append| self.first_seen[*append])?;
        let is_missing = |append: &(Key, Value)| {
            let last = self.last.get(&append.0);
            !self.first_seen.contains_key(append)
                && last.is_some_and(|(invoked, _)| *invoked > self.first_seen[kept])
        };
        let is_group_missing = |(key, _): &&(Key, Value)| {
            let in_group = |(other, _): &&(Key, Value)| groups.of(*other) == groups.of(*key);
            appends.iter().filter(in_group).all(is_missing)
        };
        Some([*kept, *appends.iter().find(is_group_missing)?])
    }
}

/// Returns the first partially applied transaction for each key that is missing an append.
pub(crate) fn find<H: Recorded + ?Sized>(
    history: &H,
    groups: &KeyGroups,
) -> Result<Vec<Violation>, H::Error> {
    let reads = Reads::of(history)?;
    let (mut findings, mut reported) = (Vec::new(), FxHashSet::default());
    history.each(|event| {
        let Some((op, steps)) = transaction(event).filter(|(op, _)| op.kind == Kind::Invoke) else {
            return;
        };
        let appends = steps.iter().filter_map(|step| match step {
            Step::Append { key, value } => Some((*key, *value)),
            Step::Read { .. } => None,
        });
        let halves = reads.halves(&Vec::from_iter(appends), groups);
        if let Some([(key, kept), (other, lost)]) = halves
            && reported.insert(other)
        {
            findings.push(Violation {
                anomaly: Anomaly::HalfTransaction.into(),
                ops: vec![op.index],
                explanation: format!(
                    "the transaction that process {} started at {} was partially applied: it appended {kept} to \
                     key {key} in group {}, but nothing in group {}. No read of key {other} contains {lost}, \
                     including the final read",
                    op.process,
                    seconds(op.time_ns),
                    groups.of(key),
                    groups.of(other),
                ),
                time_ns: Some(op.time_ns),
                ..Violation::default()
            });
        }
    })?;
    Ok(findings)
}

//! Detects long forks, in which two readers observe two writes in opposite orders (Cerone et al. 2015).
//!
//! Each key is written once, and some read-only transactions read a group of keys. For any two readers of a group, one
//! of them must observe all writes that the other observed. `rw_register` checks everything else.

use std::collections::BTreeMap;

use crate::Finding;
use crate::levels::{Level, Ruled};
use crate::rw_register;
use crate::txn::numbers::NIL;
use crate::txn::schedule::complete::BUDGET;
use crate::txn::store::{Id, NONE, Step, StepKind};
use crate::txn::{Decision, Outcome, Proof, Store};

/// Checks whether transactions satisfy an isolation level. A history without anomalies is inconclusive if a key is
/// written twice.
pub fn check_store(store: &Store, level: Level) -> Outcome {
    check_within(store, level, BUDGET)
}

pub(crate) fn check_within(store: &Store, level: Level, budget: u64) -> Outcome {
    let mut outcome = rw_register::check_within(store, level, budget, false);
    if let Some(key) = written_twice(store) {
        if outcome.decision == Decision::Valid {
            outcome.proof = Proof::None;
            outcome.decision = Decision::Undecided {
                reason: format!(
                    "key {} is written more than once, which the long-fork model does not allow; use the \
                     rw-register model",
                    store.key_text(key)
                ),
            };
        }
        return outcome;
    }
    if !level.forbids("long-fork") {
        return outcome;
    }
    if let Some(finding) = fork(store) {
        let mut findings = vec![finding];
        if let Decision::Violated { findings: others } = outcome.decision {
            findings.extend(others);
        }
        outcome.ruled = Ruled::by(findings.iter().map(|finding| finding.anomaly.as_str()));
        outcome.decision = Decision::Violated { findings };
    }
    outcome
}

fn written_twice(store: &Store) -> Option<u32> {
    let mut writer: Vec<Id> = vec![NONE; store.keys.len()];
    for id in store.ids() {
        for step in store.steps_of(id) {
            let by = &mut writer[step.key() as usize];
            if step.kind() == StepKind::Write && std::mem::replace(by, id) != NONE {
                return Some(step.key());
            }
        }
    }
    None
}

/// Returns whether any acknowledged read-only transaction read several keys.
pub(crate) fn has_groups(store: &Store) -> bool {
    let mut acknowledged = store.ids().filter(|&id| store.is_ok(id));
    acknowledged.any(|id| is_group(store.steps_of(id)))
}

fn is_group(steps: &[Step]) -> bool {
    steps.len() > 1 && steps.iter().all(|step| step.kind() == StepKind::Read)
}

/// Returns, for each key, whether any transaction wrote it.
fn written(store: &Store) -> Vec<bool> {
    let mut written = vec![false; store.keys.len()];
    for step in store.ids().flat_map(|id| store.steps_of(id)) {
        written[step.key() as usize] |= step.kind() == StepKind::Write;
    }
    written
}

/// Finds two readers of a group such that each observed a write that the other missed.
fn fork(store: &Store) -> Option<Finding> {
    // Reading a value from a key that was never written is a separate anomaly, and reveals no order of writes.
    let written = written(store);
    let is_written = |key: u32| written[key as usize];
    // For each group of keys, its readers and the writes that each observed.
    let mut groups: BTreeMap<Vec<u32>, Vec<(Vec<bool>, Id)>> = BTreeMap::new();
    for id in store.ids().filter(|&id| store.is_ok(id)) {
        let steps = store.steps_of(id);
        if !is_group(steps) {
            continue;
        }
        let mut read: Vec<(u32, bool)> = steps
            .iter()
            .map(|step| (step.key(), step.argument != NIL && is_written(step.key())))
            .collect();
        read.sort_unstable();
        let (keys, seen) = read.into_iter().unzip();
        groups.entry(keys).or_default().push((seen, id));
    }
    groups.into_iter().find_map(|(keys, mut readers)| {
        // The sets of observed writes must form a chain, so after sorting by size, each set must contain the previous
        // one.
        readers.sort_by_cached_key(|(seen, id)| (seen.iter().filter(|&&saw| saw).count(), *id));
        readers.windows(2).find_map(|pair| {
            let [(less, a), (more, b)] = pair else {
                return None;
            };
            let only = |one: &[bool], other: &[bool]| {
                let mut both = one.iter().zip(other);
                both.position(|(&one, &other)| one && !other)
            };
            let (first, second) = (only(less, more)?, only(more, less)?);
            let explanation = format!(
                "{} observed the write to key {} but not to key {}, and {} observed the reverse, so they disagree \
                 about which write came first",
                store.describe(*a),
                store.key_text(keys[first]),
                store.key_text(keys[second]),
                store.describe(*b),
            );
            Some(store.finding("long-fork", None, &[*a, *b], explanation))
        })
    })
}

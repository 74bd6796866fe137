//! Checks the isolation of *mini-transactions*, which read each key before they write it. The version that each write
//! replaced is therefore known ("MTC", arXiv 2504.02344).
//!
//! This determines the entire version order, so the check is complete for serializability and snapshot isolation. The
//! exception is when an indeterminate transaction's write was read, because the version that this write replaced is
//! unknown.

use crate::levels::Level;
use crate::rw_register;
use crate::txn::schedule::complete::BUDGET;
use crate::txn::store::{NONE, Step, StepKind};
use crate::txn::{Decision, Outcome, Proof, Store};

/// Checks whether mini-transactions satisfy an isolation level. A history without anomalies is inconclusive if a
/// transaction writes a key without reading it first.
pub fn check_store(store: &Store, level: Level) -> Outcome {
    check_within(store, level, BUDGET)
}

pub(crate) fn check_within(store: &Store, level: Level, budget: u64) -> Outcome {
    let mut outcome = rw_register::check_within(store, level, budget, false);
    let Some((id, key)) = blind_write(store) else {
        return outcome;
    };
    if !matches!(outcome.decision, Decision::Violated { .. }) {
        outcome.proof = Proof::None;
        outcome.decision = Decision::Undecided {
            reason: format!(
                "{} wrote key {} without reading it first, so this is not a history of read-modify-write \
                 transactions; use the rw-register model",
                store.describe(id),
                store.key_text(key)
            ),
        };
    }
    outcome
}

/// Returns the first write by an acknowledged transaction to a key that it had not read.
fn blind_write(store: &Store) -> Option<(u32, u32)> {
    let mut read: Vec<u32> = vec![NONE; store.keys.len()];
    for id in store.ids().filter(|&id| store.is_ok(id)) {
        for &step in store.steps_of(id) {
            if blind(step, id, &mut read) {
                return Some((id, step.key()));
            }
        }
    }
    None
}

fn blind(step: Step, id: u32, read: &mut [u32]) -> bool {
    let by = &mut read[step.key() as usize];
    match step.kind() {
        StepKind::Write => *by != id,
        StepKind::Read | StepKind::Repeated | StepKind::Special | StepKind::Indeterminate => {
            *by = id;
            false
        }
    }
}

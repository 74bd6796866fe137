//! Checks the linearizability of registers, key by key, using in-memory events. It supports reads, writes, swaps and
//! compare-and-sets. This module wraps [`crate::linear`], whose reports also provide certificates.
//!
//! A pending (indeterminate) operation is one that completed as `info` or not at all. It may have taken effect at any
//! later time, or never. The old value of a pending swap is unknown, so it is treated as a write.

use rustc_hash::FxHashMap;

use crate::Finding;
pub use crate::history::pairs::Malformed;
use crate::history::pairs::{Outcome as Ended, Pair, pair};
use crate::history::{Action, Event, Key, Value};
use crate::linear;

/// The default search budget per key. Exhausting it takes a few seconds and a few hundred megabytes of memory.
pub const SWEEP_BUDGET: u64 = linear::Options::BUDGET;

/// The verdict for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The register is linearizable.
    Valid {
        /// A linearization, as indexes of invocations. It contains every acknowledged operation, and the pending
        /// operations that took effect. [`verify`] replays it.
        witness: Vec<u64>,
    },
    /// The register is not linearizable.
    Violated {
        /// The anomaly.
        finding: Finding,
    },
    /// The check of the register was inconclusive.
    Undecided {
        /// Why no verdict was reached.
        reason: String,
    },
}

/// The verdict and operation counts for one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    /// The key.
    pub key: Key,
    /// The number of operations that took effect or may have.
    pub operations: u64,
    /// The number of indeterminate operations.
    pub pending: u64,
    /// The number of compare-and-sets that found a value other than the expected one.
    pub refused: u64,
    /// The verdict.
    pub outcome: Outcome,
}

/// Checks each register of a history, in key order. Events for other objects are skipped.
pub fn check(events: &[Event]) -> Result<Vec<KeyReport>, Malformed> {
    check_within(events, SWEEP_BUDGET)
}

/// Like [`check`], but with a custom search budget, in steps per key.
pub fn check_within(events: &[Event], budget: u64) -> Result<Vec<KeyReport>, Malformed> {
    let reports = linear::check_run(events, budget)?
        .into_iter()
        .map(|register| KeyReport {
            key: register.key,
            operations: register.part.operations,
            pending: register.part.pending,
            refused: register.refused,
            outcome: match register.part.outcome {
                linear::Outcome::Valid { witness } => Outcome::Valid { witness },
                linear::Outcome::Violated { finding, .. } => Outcome::Violated { finding },
                linear::Outcome::Undecided { reason } => Outcome::Undecided { reason },
            },
        });
    Ok(reports.collect())
}

/// Checks that `witness`, a list of invocation indexes, explains all results on `key`. It must contain each
/// acknowledged operation exactly once, contain no failed operation, and respect real time.
pub fn verify(events: &[Event], key: Key, witness: &[u64]) -> Result<(), String> {
    let action = |position: u32| match &events[position as usize] {
        Event::Op(op) if op.action.key() == Some(key) => Some(&op.action),
        _ => None,
    };
    let pairs = pair(events)
        .map_err(|error| error.to_string())?
        .into_iter()
        .filter(|pair| pair.outcome != Ended::Fail && action(pair.invoke).is_some());
    let mut left: FxHashMap<u64, Pair> = pairs
        .map(|pair| (events[pair.invoke as usize].index(), pair))
        .collect();
    let (mut value, mut latest) = (None, 0);
    for index in witness {
        let pair = left.remove(index).ok_or_else(|| {
            format!(
                "event {index} is not an invocation on key {key}, belongs to a failed operation, or appears twice"
            )
        })?;
        let response = pair.complete.filter(|_| pair.outcome == Ended::Ok);
        if response.is_some_and(|completed| completed < latest) {
            return Err(format!(
                "operation {index} completed before another operation started, but the witness orders them the other \
                 way around"
            ));
        }
        latest = latest.max(pair.invoke);
        let done = action(response.unwrap_or(pair.invoke));
        value = done
            .and_then(|action| replay(action, response.is_some(), value))
            .ok_or_else(|| {
                format!("the result of operation {index} is impossible when the value is {value:?}")
            })?;
    }
    match left.iter().find(|(_, pair)| pair.outcome == Ended::Ok) {
        Some((index, _)) => Err(format!("operation {index} is missing")),
        None => Ok(()),
    }
}

/// Returns the value after an operation, or `None` if the operation is impossible while the register holds `now`.
fn replay(action: &Action, has_response: bool, now: Option<Value>) -> Option<Option<Value>> {
    match *action {
        Action::Read { value, .. } => (has_response && value == now).then_some(now),
        Action::Write { value, .. } => Some(Some(value)),
        Action::Swap { value, old, .. } => (!has_response || old == now).then_some(Some(value)),
        Action::Cas {
            expected,
            value,
            swapped,
            ..
        } => {
            // A pending compare-and-set that appears in a witness is assumed to have succeeded.
            let applied = swapped || !has_response;
            (applied == (now == Some(expected))).then_some(if applied { Some(value) } else { now })
        }
        Action::Txn { .. } => None,
    }
}

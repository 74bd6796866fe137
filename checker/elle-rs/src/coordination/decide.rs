//! Checks a single object by searching for a linearization of its operations.

use rustc_hash::FxHashMap;

use super::read::Object;
use crate::Finding;
use crate::certificate::Proof;
use crate::linear::{
    Found, Method, Model, NEVER, Operation, Outcome, PartReport, Question, search_with_states,
};

/// The maximum number of operations that a finding lists in addition to the one with the impossible result.
const OTHERS_SHOWN: usize = 4;
/// The maximum number of possible states that an explanation lists.
const STATES_SHOWN: usize = 3;

/// Checks whether the operations on an object are linearizable. `describe` formats a state for explanations.
pub fn decide<M: Model>(
    object: &Object<M::Op>,
    model: &M,
    budget: u64,
    describe: impl Fn(&M::State) -> String,
) -> PartReport {
    let question = question(object);
    let position = |id: u32| u64::from(object.operations[id as usize].start) - 1;
    let (found, states) = search_with_states(model, &question, budget);
    let outcome = match found {
        Found::Order(order) => Outcome::Valid {
            witness: order.into_iter().map(position).collect(),
        },
        Found::Impossible { culprit } => {
            let mut states: Vec<String> = states.iter().map(describe).collect();
            states.sort_unstable();
            states.dedup();
            states.truncate(STATES_SHOWN);
            let explanation = format!(
                "{} has an impossible result: however the preceding operations are ordered, {}",
                object.operations[culprit as usize].words,
                states.join(", or "),
            );
            let ops = shown(object, culprit);
            Outcome::Violated {
                proof: Proof {
                    pattern: "search".to_owned(),
                    ops: ops.iter().map(|&id| Some(position(id))).collect(),
                },
                finding: finding(object, ops.into_iter().map(position).collect(), explanation),
            }
        }
        Found::Exhausted { open, .. } => Outcome::Undecided {
            reason: format!(
                "the search for a linearization gave up after {budget} steps, at a point with {open} concurrent \
                 operations"
            ),
        },
    };
    let pending = object.operations.iter().filter(|one| one.finish == NEVER);
    PartReport {
        key: object.key.clone(),
        object: object.key.clone(),
        operations: object.operations.len() as u64,
        pending: pending.count() as u64,
        method: Method::Search,
        note: None,
        outcome,
    }
}

/// Returns the operation with the impossible result, followed by the last few operations that started before it
/// completed.
fn shown<O>(object: &Object<O>, culprit: u32) -> Vec<u32> {
    let end = object.operations[culprit as usize].finish;
    let before = (0..)
        .zip(&object.operations)
        .filter(|(id, one)| *id != culprit && one.start < end);
    let mut shown: Vec<u32> = before.map(|(id, _)| id).collect();
    shown.drain(..shown.len().saturating_sub(OTHERS_SHOWN));
    shown.insert(0, culprit);
    shown
}

fn finding<O>(object: &Object<O>, ops: Vec<u64>, explanation: String) -> Finding {
    let explanation = match &object.key {
        Some(key) => format!("key {key}: {explanation}"),
        None => explanation,
    };
    Finding {
        anomaly: "nonlinearizable".to_owned(),
        key: object.key.as_ref().and_then(|key| key.parse().ok()),
        ops,
        explanation,
    }
}

fn question<O: Clone + Eq + std::hash::Hash>(object: &Object<O>) -> Question<O> {
    let mut classes: Vec<O> = Vec::new();
    let mut numbers: FxHashMap<O, u32> = FxHashMap::default();
    let operations = object.operations.iter().map(|one| Operation {
        start: one.start,
        finish: one.finish,
        class: *numbers.entry(one.op.clone()).or_insert_with(|| {
            classes.push(one.op.clone());
            classes.len() as u32 - 1
        }),
    });
    let operations = operations.collect();
    Question {
        operations,
        classes,
    }
}

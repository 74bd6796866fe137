//! The `unique-ids` workload. No two operations may receive the same ID.

use rustc_hash::FxHashMap;

use super::Options;
use super::error::WorkloadError;
use super::history::{Object, Operation};
use super::object_verdict::{Anomaly, ObjectVerdict};
use crate::history::words::counted;

pub(super) fn check_object(
    object: &Object<'_>,
    _: &Options,
) -> Result<ObjectVerdict, WorkloadError> {
    let mut verdict = ObjectVerdict::default();
    verdict.count("attempts", object.operations.len());
    // For each ID, the first operation that received it, and the number of operations that received it.
    let mut given: FxHashMap<_, (&Operation<'_>, u32)> = FxHashMap::default();
    for operation in &object.operations {
        if operation.function != "generate" {
            return Err(object.refuse(operation, "a :generate that returns the new ID"));
        }
        if !operation.is_ok() {
            continue;
        }
        if operation.output.is_nil() {
            verdict.count("without-id", 1);
            continue;
        }
        verdict.count("acknowledged", 1);
        let (first, times) = given.entry(operation.output).or_insert((operation, 0));
        *times += 1;
        if *times != 2 {
            continue;
        }
        let id = || object.spell(operation.output);
        verdict.tally("duplicated", id);
        if verdict.can_report("duplicated") {
            verdict.anomalies.push(Anomaly {
                name: "duplicated",
                key: None,
                ops: vec![Some(first.invoked), Some(operation.invoked)],
                explanation: format!(
                    "{} and {} both received {}",
                    object.name(first),
                    object.name(operation),
                    id()
                ),
                needs_end: false,
            });
        }
    }
    let without = verdict.has("without-id");
    if without > 0 {
        verdict.undecided = Some(format!(
            "{} returned no ID",
            counted(without, "acknowledged operation")
        ));
    }
    if given.len() < 2 {
        verdict.silent = Some("fewer than two IDs were generated".to_owned());
    }
    Ok(verdict)
}

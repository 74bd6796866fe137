//! `unique-ids`: no two operations get the same id.

use rustc_hash::FxHashMap;

use super::Options;
use super::error::WorkloadError;
use super::history::{Object, Operation};
use super::object_verdict::{Anomaly, ObjectVerdict};

pub(super) fn judge(object: &Object<'_>, _: &Options) -> Result<ObjectVerdict, WorkloadError> {
    let mut verdict = ObjectVerdict::default();
    verdict.count("attempts", object.operations.len());
    // By id: the first operation that got it, and their number.
    let mut given: FxHashMap<_, (&Operation<'_>, u32)> = FxHashMap::default();
    for operation in &object.operations {
        if operation.function != "generate" {
            return Err(object.refuse(operation, ":generate, answered with the new id"));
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
        if verdict.has_room("duplicated") {
            verdict.anomalies.push(Anomaly {
                name: "duplicated",
                key: None,
                ops: vec![Some(first.invoked), Some(operation.invoked)],
                explanation: format!(
                    "{} and {} both got {}",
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
        verdict.undecided = Some(format!("{without} acknowledged operations got no id"));
    }
    if given.len() < 2 {
        verdict.silent = Some("fewer than two ids were given".to_owned());
    }
    Ok(verdict)
}

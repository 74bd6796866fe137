//! The `sequential` workload. Rows that a process inserts in sequence must become visible in that order.
//!
//! A write of `k` inserts several rows, each in a separate transaction. A read of `k` looks them up one by one in
//! reverse insertion order, and returns `[k [row …]]` with `nil` for missing rows. Once it has found a row, it must
//! find all remaining rows, because they were inserted earlier.

use rustc_hash::FxHashMap;

use crate::history::stream::{Shape, Token, Value};

use super::Options;
use super::error::WorkloadError;
use super::history::{Object, Operation};
use super::object_verdict::{Anomaly, ObjectVerdict};

pub(super) fn check_object(
    object: &Object<'_>,
    _: &Options,
) -> Result<ObjectVerdict, WorkloadError> {
    const UNDERSTOOD: &str =
        ":write k, or :read k returning [k [row …]] in reverse insertion order";
    let mut verdict = ObjectVerdict::default();
    // The start of the first write of each key. Even a failed write may have inserted some rows.
    let mut written: FxHashMap<Value<'_>, u64> = FxHashMap::default();
    for operation in &object.operations {
        if operation.function == "write" {
            verdict.count("writes", 1);
            written.entry(operation.input).or_insert(operation.invoked);
        }
    }
    for operation in &object.operations {
        if operation.function == "write" || (operation.function == "read" && !operation.is_ok()) {
            continue;
        }
        let rows = rows(operation).filter(|_| operation.function == "read");
        let (key, rows) = rows.ok_or_else(|| object.refuse(operation, UNDERSTOOD))?;
        let first = rows.iter().position(|row| !row.is_nil());
        let Some(first) = first else {
            verdict.count("none", 1);
            continue;
        };
        verdict.count(
            if rows[first..].len() > 1 {
                "judged"
            } else {
                "oldest-only"
            },
            1,
        );
        let missing = rows[first..].iter().position(|row| row.is_nil());
        let end = operation.completed.unwrap_or(u64::MAX);
        let (name, what) = if let Some(missing) = missing {
            let what = format!(
                "contains {} but is missing row {}, which was inserted earlier",
                object.spell(rows[first]),
                first + missing + 1
            );
            ("out-of-order", what)
        } else if written.get(&key).is_none_or(|&start| start > end) {
            let what = format!(
                "contains {}, although no write of that key had started yet",
                object.spell(rows[first])
            );
            ("unexpected", what)
        } else {
            continue;
        };
        verdict.tally(name, || object.spell(key));
        if verdict.can_report(name) {
            verdict.anomalies.push(Anomaly {
                name,
                key: Some(key.display(object.symbols).to_string()),
                ops: vec![Some(operation.invoked)],
                explanation: format!("{} {what}", object.name(operation)),
                needs_end: false,
            });
        }
    }
    if verdict.has("judged") == 0 {
        verdict.silent = Some(
            "no read returned a row that was inserted after another row, so the insertion order was never tested"
                .to_owned(),
        );
    }
    Ok(verdict)
}

/// Returns the key of a read and the rows in its response.
fn rows<'a>(operation: &Operation<'a>) -> Option<(Value<'a>, Vec<Value<'a>>)> {
    let [key, rows] = operation.output.pair()?;
    let is_list = matches!(rows.token(), Token::Open(Shape::Sequence, _));
    let is_valid_request =
        [key, operation.output].contains(&operation.input) || operation.input.is_nil();
    (is_list && is_valid_request).then(|| (key, rows.parts().into_iter().flatten().collect()))
}

//! The `adya-g2` workload. Two transactions each insert a row unless they find an existing one. At most one of them may
//! succeed.
//!
//! Both transactions use a predicate read, so the later one must observe the other's row. If both inserts were
//! acknowledged, the history has an anti-dependency cycle, which is Adya's G2.

use super::Options;
use super::error::WorkloadError;
use super::history::{Object, Operation};
use super::object_verdict::{Anomaly, ObjectVerdict};

pub(super) fn check_object(
    object: &Object<'_>,
    _: &Options,
) -> Result<ObjectVerdict, WorkloadError> {
    let mut verdict = ObjectVerdict::default();
    verdict.count("keys", 1);
    if let Some(other) = object
        .operations
        .iter()
        .find(|one| one.function != "insert")
    {
        return Err(object.refuse(other, ":insert, with [key [a b]]"));
    }
    let inserts: Vec<&Operation<'_>> = object.operations.iter().filter(|one| one.is_ok()).collect();
    let refused = object
        .operations
        .iter()
        .filter(|one| !one.may_have_happened())
        .count();
    verdict.count("inserted", inserts.len());
    if let [first, second, ..] = inserts[..] {
        verdict.tally("G2", || object.key.clone().unwrap_or_default());
        verdict.anomalies.push(Anomaly {
            name: "G2",
            key: None,
            ops: vec![Some(first.invoked), Some(second.invoked)],
            explanation: format!(
                "{} and {} both inserted a row, and neither observed the other's",
                object.name(first),
                object.name(second)
            ),
            needs_end: false,
        });
    }
    if inserts.is_empty() || refused == 0 {
        verdict.silent = Some("no key has both a successful insert and a rejected one".to_owned());
    }
    Ok(verdict)
}

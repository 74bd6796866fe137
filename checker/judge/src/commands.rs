//! Checks the history of the `commands` workload, whose client compares each response with that of a script.

use std::io;
use std::path::Path;

use elle_rs::history::Kind;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Violation, counted, object_entries};

use crate::run::{inconclusive, valid, violated};

const ID: Invariant = Invariant::Obj;

/// Returns the verdict on the responses, and another one if the scripts did not finish. The second is separate, so that
/// a wrong response cannot hide it.
///
/// `final_ns` is the start of the final phase, in which the second part of each script runs.
pub(crate) fn check(
    path: &Path,
    final_ns: Option<u64>,
) -> io::Result<(InvariantVerdict, Option<InvariantVerdict>)> {
    let mut findings = Vec::new();
    let (mut correct, mut is_final, mut failure, mut pending) = (0_u64, false, None, None);
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind == Kind::Invoke {
            pending = Some(entry);
            continue;
        }
        let Some(invocation) = pending.take() else {
            continue;
        };
        is_final = final_ns.is_some_and(|start| entry.time_ns >= start);
        let Some(error) = entry.error else {
            correct += 1;
            continue;
        };
        let request = invocation.value();
        let request = request.as_str().unwrap_or_default();
        if entry.kind != Kind::Ok {
            failure = Some(format!(
                "The scripts stopped because `{request}` failed ({error})"
            ));
            continue;
        }
        let difference = error
            .split_once(": ")
            .map_or(error.as_str(), |(_, text)| text);
        let when = if is_final { "after" } else { "before" };
        findings.push(Violation {
            anomaly: Anomaly::CorruptValue.into(),
            ops: vec![invocation.index],
            explanation: format!("{when} the faults and steps, `{request}` returned {difference}"),
            mechanism: invocation.command,
            deviation: entry.deviation,
            time_ns: Some(entry.time_ns),
            ..Violation::default()
        });
    }
    if !is_final || pending.is_some() {
        failure.get_or_insert_with(|| "The run ended before the scripts finished".to_owned());
    }
    let unfinished = failure
        .clone()
        .map(|reason| inconclusive(Invariant::SelfNonempty, reason));
    let verdict = if !findings.is_empty() {
        violated(ID, counted(findings.len(), "wrong response"), findings)
    } else if let Some(reason) = failure {
        inconclusive(ID, reason)
    } else {
        valid(ID, counted(correct, "correct response")).exercised_by(correct)
    };
    Ok((verdict, unfinished))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use keyquake_record::Verdict;

    #[test]
    fn only_finished_scripts_with_correct_responses_are_valid() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.jsonl");
        for (kind, error, final_ns, expected) in [
            ("ok", None, 1, Verdict::Valid),
            ("ok", None, 9, Verdict::Inconclusive),
            ("info", Some("timeout: x"), 1, Verdict::Inconclusive),
            (
                "ok",
                Some("corrupt-value: 1 instead of 2"),
                9,
                Verdict::Violated,
            ),
        ] {
            let invocation =
                json!({"process": 0, "type": "invoke", "f": "request", "value": "GET a"});
            let completion =
                json!({"process": 0, "type": kind, "f": "request", "time": 5, "error": error});
            std::fs::write(&path, format!("{invocation}\n{completion}\n")).unwrap();
            let (responses, unfinished) = check(&path, Some(final_ns)).unwrap();
            assert_eq!(responses.verdict, expected);
            assert_eq!(unfinished.is_none(), expected == Verdict::Valid);
        }
    }
}

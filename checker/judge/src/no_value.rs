//! Answers that hold no value of a client. Clients record a number for them that no workload writes, with a
//! note on what came back. A finding quotes that note instead of the number.

use elle_rs::Finding;
use elle_rs::history::Value;

use crate::run::Run;

/// The number that stands for an answer which is no value.
const RECORDED: Value = Value::MAX;

/// Says what came back, by the client's notes on the operations that the finding names.
pub(crate) fn name(run: &Run<'_>, finding: Finding) -> Finding {
    if !finding.explanation.contains(&RECORDED.to_string()) {
        return finding;
    }
    let is_named = |op: u64| finding.ops.contains(&op);
    let mut named = run.operations().filter(|one| is_named(one.asked.index));
    let note = named.find_map(|one| one.answer?.error.as_deref());
    let mut finding = name_as("what is no value", finding.clone());
    if let Some((_, message)) = note.and_then(|note| note.split_once(": ")) {
        finding.explanation += &format!("; the client {message}");
    }
    finding
}

/// Names such a finding where the notes of the clients are not known.
pub(crate) fn name_as(what: &str, finding: Finding) -> Finding {
    let explanation = finding.explanation.replace(&RECORDED.to_string(), what);
    Finding {
        explanation,
        ..finding
    }
}

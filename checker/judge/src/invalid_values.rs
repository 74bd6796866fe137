//! Describes responses with a value that no client wrote.
//!
//! Clients record such a response as a sentinel value that no workload writes, and attach a note that describes the
//! actual bytes. Findings quote the note instead of the sentinel.

use elle_rs::Finding;
use elle_rs::history::Value;

use crate::run::Run;

/// The sentinel that clients record for an invalid value.
const RECORDED: Value = Value::MAX;
/// The text that replaces the sentinel in explanations.
const DESCRIPTION: &str = "an invalid value";

/// Replaces the sentinel in a violation's explanation, and appends the client's note from the violation's operations.
pub(crate) fn name(run: &Run<'_>, violation: Finding) -> Finding {
    if !violation.explanation.contains(&RECORDED.to_string()) {
        return violation;
    }
    let is_named = |op: u64| violation.ops.contains(&op);
    let mut named = run
        .operations()
        .filter(|one| is_named(one.invocation.index));
    let note = named.find_map(|one| one.response?.error.as_deref());
    let mut violation = without_sentinel(violation.clone());
    if let Some((_, message)) = note.and_then(|note| note.split_once(": ")) {
        violation.explanation += &format!("; the client {message}");
    }
    violation
}

/// Replaces the sentinel in a violation's explanation. Use this if the clients' notes are not available.
pub(crate) fn without_sentinel(violation: Finding) -> Finding {
    let explanation = violation
        .explanation
        .replace(&RECORDED.to_string(), DESCRIPTION);
    Finding {
        explanation,
        ..violation
    }
}

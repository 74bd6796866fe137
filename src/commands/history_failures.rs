//! Describes the failed operations of a history, and quotes their errors.

use elle_rs::history::stream::{Completions, FailureLookup};
use keyquake_judge::{InvariantVerdict, Verdict, Violation};
use keyquake_record::{counted, grouped};

/// The anomalies in which a failed operation took effect.
const FAILED_WRITES: [&str; 3] = ["G1a", "dirty-update", "dirty-read"];
/// The maximum number of words to quote from an error, which may contain a stack trace.
const ERROR_WORDS: usize = 30;

/// Adds the error of each failed operation that took effect to its finding. The error shows whether the store is wrong,
/// or the client should have recorded an indeterminate outcome.
pub fn quote_errors(findings: &mut [Violation], failures: &FailureLookup) {
    let has_failed_write =
        |finding: &&mut Violation| FAILED_WRITES.contains(&finding.anomaly.as_str());
    let findings = Vec::from_iter(findings.iter_mut().filter(has_failed_write));
    let positions = Vec::from_iter(
        findings
            .iter()
            .flat_map(|finding| finding.ops.iter().copied()),
    );
    // The verdict does not depend on the quotes, so it is printed even if the history cannot be read again.
    let failed = failures.among(&positions).unwrap_or_default();
    for finding in findings {
        let Some(failed) = failed
            .iter()
            .find(|failed| finding.ops.contains(&failed.invoked))
        else {
            continue;
        };
        let text = &mut finding.explanation;
        *text += "; the failure was recorded";
        text.extend((failed.line > 0).then(|| format!(" on line {}", failed.line)));
        text.extend(failed.time.map(|time| format!(" at time {time}")));
        match &failed.error {
            Some(error) => *text += &format!(" with the error {}", shortened(error)),
            None => *text += " without an error",
        }
    }
}

/// Counts the failed operations, and quotes the most frequent error if it may explain the verdict.
pub fn summary(completions: &Completions, verdict: &InvariantVerdict) -> Option<String> {
    let &Completions { ok, fail, info, .. } = completions;
    let needs_error = ok <= fail + info || !completions.never_ok.is_empty() || verdict.verdict == Verdict::Inconclusive
// The findings of the workload models do not identify the failed write.
|| verdict.findings.iter().any(|finding| finding.anomaly == "unexpected");
    let error = completions.frequent_error.as_ref().filter(|_| needs_error);
    if fail == 0 && error.is_none() {
        return None;
    }
    let mut line = format!(
        "{} of {} failed",
        grouped(fail),
        counted(ok + fail + info, "completed operation")
    );
    if info > 0 {
        line += &format!(", and {} had an unknown outcome", grouped(info));
    }
    if !completions.never_ok.is_empty() {
        line += &format!("; no :{} succeeded", completions.never_ok.join(" or :"));
    }
    if let Some((error, count)) = error {
        line += &format!(
            "; most frequent error: {} ({})",
            shortened(error),
            counted(*count, "time")
        );
    }
    Some(line)
}

fn shortened(error: &str) -> String {
    match error.match_indices(' ').nth(ERROR_WORDS - 1) {
        Some((end, _)) => format!("{} …", &error[..end]),
        None => error.to_owned(),
    }
}

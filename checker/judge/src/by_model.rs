//! Converts the reports of `elle-rs` into invariant verdicts.

use elle_rs::levels::Level;
use elle_rs::linear::{self, Method, Outcome, PartReport};
use elle_rs::transactions;
use elle_rs::txn::Decision;
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Verdict, Violation, counted, grouped};

/// Returns the verdict for a linearizability report. The report splits the history into independent parts, such as one
/// per key. The verdict is violated if any part is not linearizable, and otherwise inconclusive if any part is
/// undecided.
pub fn of_operations(report: &linear::Report) -> InvariantVerdict {
    let mut findings = Vec::new();
    let mut undecided: Vec<(u64, &str)> = Vec::new();
    for part in &report.parts {
        match &part.outcome {
            Outcome::Valid { .. } => {}
            Outcome::Violated {
                finding: violation, ..
            } => findings.push(violation.clone().into()),
            Outcome::Undecided { reason } => undecided.push((part.operations, reason)),
        }
    }
    let sum = |of: fn(&PartReport) -> u64| report.parts.iter().map(of).sum::<u64>();
    let (operations, pending) = (sum(|part| part.operations), sum(|part| part.pending));
    let summary = format!(
        "{} in {}, {} indeterminate{}",
        counted(operations, "operation"),
        counted(report.parts.len(), "part"),
        grouped(pending),
        describe_search(report),
    );
    // Report the smallest undecided part, which is the easiest to inspect.
    undecided.sort_by_key(|&(operations, _)| operations);
    let (verdict, reason) = match (findings.len(), undecided.first(), &report.torn) {
        (1.., ..) => {
            let parts = counted(findings.len(), "part");
            let broken = format!("Not linearizable in {parts} of the history; checked {summary}");
            (Verdict::Violated, broken)
        }
        (0, Some((_, reason)), None) => (
            Verdict::Inconclusive,
            format!("Undecided: {reason}; checked {summary}"),
        ),
        (0, Some((_, reason)), Some(torn)) => (
            Verdict::Inconclusive,
            format!("Undecided: {reason}; {torn}; checked {summary}"),
        ),
        (0, None, Some(torn)) => (
            Verdict::Inconclusive,
            format!(
                "Incomplete history: {torn}; the recorded operations are linearizable: {summary}"
            ),
        ),
        (0, None, None) => (Verdict::Valid, format!("Linearizable: {summary}")),
    };
    InvariantVerdict {
        id: Invariant::Lin.into(),
        verdict,
        reason,
        findings,
        exercised: Some(operations - pending),
        unchecked: Vec::new(),
    }
}

/// Describes how many parts of the history had to be checked by searching for a linearization, and why the first of
/// them did.
fn describe_search(report: &linear::Report) -> String {
    let is_searched = |part: &&PartReport| part.method == Method::Search;
    let searched = || report.parts.iter().filter(is_searched);
    match (
        searched().count(),
        searched().find_map(|part| part.note.as_ref()),
    ) {
        (0, _) => String::new(),
        (parts, Some(note)) => format!(
            ", {} needed a search for a linearization ({note})",
            counted(parts, "part")
        ),
        (parts, None) => format!(
            ", {} needed a search for a linearization",
            counted(parts, "part")
        ),
    }
}

/// Returns the invariant ID that verdicts use for an isolation level.
fn level_id(level: Level) -> &'static str {
    match level {
        Level::StrictSerializable => Invariant::Sser.as_str(),
        Level::StrongSessionSerializable => "session-SER",
        Level::Serializable => "SER",
        Level::StrongSnapshotIsolation => "strong-SI",
        Level::StrongSessionSnapshotIsolation => "session-SI",
        Level::SnapshotIsolation => "SI",
        Level::RepeatableRead => "RR",
        Level::StrongReadCommitted => "strong-RC",
        Level::StrongSessionReadCommitted => "session-RC",
        Level::ReadCommitted => "RC",
        Level::StrongReadUncommitted => "strong-RU",
        Level::StrongSessionReadUncommitted => "session-RU",
        Level::ReadUncommitted => "RU",
    }
}

/// Returns the verdict for a report on transactions. The verdict uses the invariant ID of the isolation level.
pub fn of_transactions(report: &transactions::Report) -> InvariantVerdict {
    let counts = report.outcome.counts;
    let level = report.outcome.level.name();
    let mut summary = format!(
        "{} on {} ({}, {}), {} indeterminate",
        counted(counts.committed, "transaction"),
        counted(counts.keys, "key"),
        counted(counts.reads, "read"),
        counted(counts.appends, "write"),
        grouped(counts.indeterminate)
    );
    for note in &report.notes {
        summary += &format!("; {note}");
    }
    let (verdict, reason, findings) = match (&report.outcome.decision, &report.vacuous) {
        (Decision::Valid, Some(reason)) => (
            Verdict::Inconclusive,
            format!("Too little data to check {level}: {reason}; checked {summary}"),
            Vec::new(),
        ),
        (Decision::Valid, None) => (
            Verdict::Valid,
            format!("Satisfies {level}: {summary}"),
            Vec::new(),
        ),
        (Decision::Undecided { reason }, _) => (
            Verdict::Inconclusive,
            format!("Undecided whether the history satisfies {level}: {reason}; checked {summary}"),
            Vec::new(),
        ),
        (Decision::Violated { findings }, _) => (
            Verdict::Violated,
            format!("Violates {level}; checked {summary}"),
            findings.iter().cloned().map(Violation::from).collect(),
        ),
    };
    InvariantVerdict {
        id: level_id(report.outcome.level).to_owned(),
        verdict,
        reason,
        findings,
        exercised: Some(counts.committed),
        unchecked: Vec::new(),
    }
}

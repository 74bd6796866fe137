//! The report of the checker on a history, as the verdict on an invariant.

use elle_rs::levels::Level;
use elle_rs::linear::{self, Method, Outcome, PartReport};
use elle_rs::transactions;
use elle_rs::txn::Decision;
use keyquake_invariants::Invariant;

use crate::finding::Finding;
use crate::judgement::{InvariantVerdict, Verdict};

/// The verdict on operations: violated if any part is, else inconclusive if any is undecided.
pub fn of_operations(report: &linear::Report) -> InvariantVerdict {
    let mut findings = Vec::new();
    let mut undecided: Vec<(u64, &str)> = Vec::new();
    for part in &report.parts {
        match &part.outcome {
            Outcome::Valid { .. } => {}
            Outcome::Violated { finding, .. } => findings.push(finding.clone().into()),
            Outcome::Undecided { reason } => undecided.push((part.operations, reason)),
        }
    }
    let sum = |of: fn(&PartReport) -> u64| report.parts.iter().map(of).sum::<u64>();
    let (operations, pending) = (sum(|part| part.operations), sum(|part| part.pending));
    let rests_on = format!(
        "{operations} operations in {}, {pending} of them pending{}",
        match report.parts.len() {
            1 => "1 part".to_owned(),
            parts => format!("{parts} parts"),
        },
        describe_search(report),
    );
    // The smallest is the one to look at.
    undecided.sort_by_key(|&(operations, _)| operations);
    let (verdict, reason) = match (findings.len(), undecided.first(), &report.torn) {
        (1.., ..) => {
            let parts = findings.len();
            let broken = format!("not linearizable in {parts} of {rests_on}");
            (Verdict::Violated, broken)
        }
        (0, Some((_, reason)), None) => (
            Verdict::Inconclusive,
            format!("undecided: {reason}; looked at {rests_on}"),
        ),
        (0, Some((_, reason)), Some(torn)) => (
            Verdict::Inconclusive,
            format!("{torn}; what is left is undecided: {reason}; looked at {rests_on}"),
        ),
        (0, None, Some(torn)) => (
            Verdict::Inconclusive,
            format!("{torn}; what is left is linearizable: {rests_on}"),
        ),
        (0, None, None) => (Verdict::Valid, format!("an order explains all: {rests_on}")),
    };
    InvariantVerdict {
        id: Invariant::Lin.into(),
        verdict,
        reason,
        findings,
    }
}

/// The number of parts that had to be searched, and why the first one had to be.
fn describe_search(report: &linear::Report) -> String {
    let is_searched = |part: &&PartReport| part.method == Method::Search;
    let searched = || report.parts.iter().filter(is_searched);
    match (
        searched().count(),
        searched().find_map(|part| part.note.as_ref()),
    ) {
        (0, _) => String::new(),
        (count, Some(note)) => format!(", {count} searched ({note})"),
        (count, None) => format!(", {count} searched"),
    }
}

/// The id of an isolation level in verdicts.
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

pub fn of_transactions(report: &transactions::Report) -> InvariantVerdict {
    let counts = report.outcome.counts;
    let level = report.outcome.level.name();
    let mut rests_on = format!(
        "{} transactions on {} keys, {} reads and {} writes, and {} pending transactions",
        counts.committed, counts.keys, counts.reads, counts.appends, counts.indeterminate
    );
    for note in &report.notes {
        rests_on += &format!("; {note}");
    }
    let (verdict, reason, findings) = match (&report.outcome.decision, &report.vacuous) {
        (Decision::Valid, Some(reason)) => (
            Verdict::Inconclusive,
            format!("nothing to judge {level} by: {reason}; looked at {rests_on}"),
            Vec::new(),
        ),
        (Decision::Valid, None) => (
            Verdict::Valid,
            format!("nothing that {level} forbids; it rests on {rests_on}"),
            Vec::new(),
        ),
        (Decision::Undecided { reason }, _) => (
            Verdict::Inconclusive,
            format!("undecided at {level}: {reason}; looked at {rests_on}"),
            Vec::new(),
        ),
        (Decision::Violated { findings }, _) => (
            Verdict::Violated,
            format!("not {level}; looked at {rests_on}"),
            findings.iter().cloned().map(Finding::from).collect(),
        ),
    };
    InvariantVerdict {
        id: level_id(report.outcome.level).to_owned(),
        verdict,
        reason,
        findings,
    }
}

//! Small register histories with one anomaly each, which must be reported under its name.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options, Report, check_with};
use elle_rs::txn::Decision;

use crate::common::transactions::reader;

pub fn event(process: &str, kind: &str, function: &str, value: &str) -> String {
    format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n")
}

/// Builds a history from lines of `process kind value`.
fn edn_of(events: &str, function: &str) -> String {
    let lines = events
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .map(|line| {
            let mut tokens = line.splitn(3, ' ');
            let [process, kind, value] = [(); 3].map(|()| tokens.next().unwrap());
            event(process, kind, function, value)
        });
    lines.collect()
}

pub fn edn(transactions: &str) -> String {
    edn_of(transactions, "txn")
}

fn check(events: &str, function: &str, model: Model, level: Level) -> Report {
    check_with(
        reader(&edn_of(events, function)),
        &Options::new(model, level),
    )
    .unwrap()
}

pub fn anomalies(report: &Report) -> Vec<&str> {
    match &report.outcome.decision {
        Decision::Valid => vec!["valid"],
        Decision::Violated { findings } => findings.iter().map(|f| f.anomaly.as_str()).collect(),
        Decision::Undecided { .. } => vec!["undecided"],
    }
}

#[test]
fn write_skew_satisfies_snapshot_isolation_but_not_repeatable_read() {
    let events = "0 invoke [[:r 1 nil] [:w 2 1]]\n1 invoke [[:r 2 nil] [:w 1 2]]
        0 ok [[:r 1 nil] [:w 2 1]]\n1 ok [[:r 2 nil] [:w 1 2]]";
    let report = check(
        events,
        "txn",
        Model::RwRegister,
        Level::StrongSnapshotIsolation,
    );
    assert_eq!(anomalies(&report), ["valid"]);
    let report = check(events, "txn", Model::RwRegister, Level::StrictSerializable);
    assert_eq!(report.outcome.ruled.not, ["repeatable-read"]);
}

#[test]
fn blind_write_is_undecided_in_rmw() {
    let events = "0 invoke [[:w 1 1]]\n0 ok [[:w 1 1]]";
    let report = check(events, "txn", Model::Rmw, Level::Serializable);
    assert_eq!(anomalies(&report), ["undecided"]);
}

#[test]
fn second_read_of_failed_write_is_g1a() {
    let failed = "0 invoke [[:w 1 1]]\n0 fail [[:w 1 1]]\n2 invoke [[:w 1 2]]\n2 ok [[:w 1 2]]\n";
    let read = "1 invoke [[:r 1 nil] [:r 1 nil]]\n1 ok [[:r 1 2] [:r 1 1]]";
    let events = format!("{failed}{read}");
    let at = |level| check(&events, "txn", Model::RwRegister, level);
    assert_eq!(anomalies(&at(Level::ReadCommitted)), ["G1a"]);
    assert_eq!(anomalies(&at(Level::ReadUncommitted)), ["valid"]);
    assert!(anomalies(&at(Level::SnapshotIsolation)).contains(&"internal"));
}

#[test]
fn two_readers_that_disagree_are_a_long_fork() {
    let writes = "0 invoke [[:w 1 1]]\n1 invoke [[:w 2 1]]\n0 ok [[:w 1 1]]\n1 ok [[:w 2 1]]\n";
    let reads = "2 invoke [[:r 1 nil] [:r 2 nil]]\n3 invoke [[:r 2 nil] [:r 1 nil]]\n";
    let forked = "2 ok [[:r 1 1] [:r 2 nil]]\n3 ok [[:r 2 1] [:r 1 nil]]";
    let agreed = "2 ok [[:r 1 1] [:r 2 nil]]\n3 ok [[:r 2 1] [:r 1 1]]";
    let level = Level::SnapshotIsolation;
    let report = check(
        &format!("{writes}{reads}{forked}"),
        "txn",
        Model::LongFork,
        level,
    );
    assert_eq!(anomalies(&report)[..2], ["long-fork", "G-nonadjacent"]);
    let report = check(
        &format!("{writes}{reads}{agreed}"),
        "txn",
        Model::LongFork,
        level,
    );
    assert_eq!(anomalies(&report), ["valid"]);
    // A value that was never written can't be part of a long fork.
    let unwritten = "1 invoke [[:w 2 1]]\n1 ok [[:w 2 1]]\n";
    let report = check(
        &format!("{unwritten}{reads}{forked}"),
        "txn",
        Model::LongFork,
        level,
    );
    assert!(!anomalies(&report).contains(&"long-fork"));
    assert_ne!(anomalies(&report), ["valid"]);
}

#[test]
fn detects_decreasing_counter() {
    let writes = "0 invoke [[:w 1 1]]\n0 ok [[:w 1 1]]\n0 invoke [[:w 1 2]]\n0 ok [[:w 1 2]]\n";
    let reads = "1 invoke [[:r 1 nil]]\n1 ok [[:r 1 2]]\n1 invoke [[:r 1 nil]]\n1 ok [[:r 1 1]]";
    let level = Level::StrongSessionSerializable;
    let report = check(&format!("{writes}{reads}"), "txn", Model::Monotonic, level);
    assert_eq!(anomalies(&report), ["G-single-process"]);
    let report = check(
        &format!("{writes}{reads}"),
        "txn",
        Model::Monotonic,
        Level::Serializable,
    );
    assert_eq!(anomalies(&report), ["valid"]);
}

#[test]
fn bank_total_must_stay_constant() {
    let level = Level::SnapshotIsolation;
    let good = "0 invoke nil\n0 ok {0 10, 1 10}\n1 invoke nil\n1 ok {0 5, 1 15}";
    assert_eq!(
        anomalies(&check(good, "read", Model::Bank, level)),
        ["valid"]
    );
    let bad = "0 invoke nil\n0 ok {0 10, 1 10}\n1 invoke nil\n1 ok {0 5, 1 10}";
    assert_eq!(
        anomalies(&check(bad, "read", Model::Bank, level)),
        ["wrong-total"]
    );
    let negative = "0 invoke nil\n0 ok {0 10, 1 10}\n1 invoke nil\n1 ok {0 -5, 1 25}";
    assert_eq!(
        anomalies(&check(negative, "read", Model::Bank, level)),
        ["negative-balance"]
    );
    assert_eq!(
        anomalies(&check("0 invoke nil", "read", Model::Bank, level)),
        ["undecided"]
    );
}

#[test]
fn history_without_acknowledgements_is_undecided() {
    let report = check(
        "0 invoke [[:w 1 1]]",
        "txn",
        Model::RwRegister,
        Level::ReadCommitted,
    );
    assert_eq!(anomalies(&report), ["undecided"]);
}

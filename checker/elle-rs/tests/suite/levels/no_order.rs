//! Histories that have no valid order, even though the known edges contain no cycle.

use elle_rs::levels::Level;

use elle_rs::transactions::{Model, Options, Report, check_with};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;

use super::registers::anomalies;
use crate::common::transactions::reader;

/// Builds a history of fully concurrent transactions from (request, response).
fn together(transactions: &[(&str, &str)]) -> String {
    let lines = |kind: &str, steps: fn(&(&str, &str)) -> String| {
        let all = transactions.iter().enumerate();
        let lines = all.map(|(process, transaction)| {
            let steps = steps(transaction);
            format!("{{:process {process}, :type :{kind}, :f :txn, :value [{steps}]}}\n")
        });
        lines.collect::<String>()
    };
    lines("invoke", |(request, _)| (*request).to_owned())
        + &lines("ok", |(_, response)| (*response).to_owned())
}

/// Checks a history and verifies its certificate.
fn verified(text: &str, model: Model, level: Level) -> Report {
    let report = check_with(reader(text), &Options::new(model, level)).unwrap();
    let certificate = report
        .certificate
        .as_ref()
        .unwrap_or_else(|| panic!("{level}: {:?}", report.outcome));
    verify(certificate, reader(text)).unwrap();
    report
}

/// A history with blind writes and no valid order. The last transaction reads 51 from key 1, so the write of 54 came
/// either before the write of 51 or after that read. Both orders contradict the reads of key 2.
const BLIND: [(&str, &str); 6] = [
    ("[:w 1 51] [:w 2 51]", "[:w 1 51] [:w 2 51]"),
    ("[:r 2 nil] [:w 2 52]", "[:r 2 51] [:w 2 52]"),
    ("[:r 2 nil] [:w 2 53]", "[:r 2 52] [:w 2 53]"),
    ("[:w 1 54] [:r 2 nil]", "[:w 1 54] [:r 2 53]"),
    ("[:w 2 55]", "[:w 2 55]"),
    ("[:r 2 nil] [:r 1 nil]", "[:r 2 55] [:r 1 51]"),
];

#[test]
fn blind_writes_that_no_order_explains() {
    let text = together(&BLIND);
    for level in [
        Level::Serializable,
        Level::StrictSerializable,
        Level::StrongSessionSerializable,
        Level::RepeatableRead,
    ] {
        let report = verified(&text, Model::RwRegister, level);
        let Decision::Violated { findings } = &report.outcome.decision else {
            panic!("{level}: {:?}", report.outcome.decision);
        };
        assert_eq!(findings[0].ops, [0, 1, 2, 3, 4, 5], "{level}");
        assert!(findings[0].explanation.contains("write 54 to 1"));
    }
    let without = together(&BLIND[..5]);
    let report = verified(&without, Model::RwRegister, Level::Serializable);
    assert_eq!(anomalies(&report), ["valid"]);
}

/// A search that exhausts its budget is undecided, and the reason mentions the option that raises the budget.
#[test]
fn exhausted_budget_is_undecided() {
    let decision = |budget| {
        let options = Options {
            budget,
            ..Options::new(Model::RwRegister, Level::Serializable)
        };
        let report = check_with(reader(&together(&BLIND)), &options).unwrap();
        report.outcome.decision
    };
    let Decision::Undecided { reason } = decision(10) else {
        panic!("{:?}", decision(10));
    };
    assert!(reason.contains("6 transactions"), "{reason}");
    assert!(reason.contains("--budget"), "{reason}");
    assert!(matches!(decision(10_000), Decision::Violated { .. }));
}

/// A few conflicting transactions are found among many valid ones, and only they are reported.
#[test]
fn reports_only_the_conflicting_transactions() {
    let mut text = String::new();
    for value in 0..300 {
        let (key, process) = (10 + value % 7, 50 + value % 3);
        for kind in ["invoke", "ok"] {
            text += &format!(
                "{{:process {process}, :type :{kind}, :f :txn, :value [[:w {key} {value}]]}}\n"
            );
        }
    }
    text += &together(&BLIND);
    let report = verified(&text, Model::RwRegister, Level::StrictSerializable);
    let Decision::Violated { findings } = &report.outcome.decision else {
        panic!("{:?}", report.outcome.decision);
    };
    assert_eq!(findings[0].ops, [600, 601, 602, 603, 604, 605]);
}

/// Both transactions append to key 2, so one must commit before the other starts. Each reads a key that the other
/// appends to, so the later transaction must see the earlier one's append.
#[test]
fn conflicting_writers_cannot_miss_each_other() {
    let text = together(&[
        (
            "[:append 1 5] [:append 2 5] [:r 3 nil]",
            "[:append 1 5] [:append 2 5] [:r 3 []]",
        ),
        (
            "[:r 1 nil] [:append 2 6] [:append 3 6]",
            "[:r 1 []] [:append 2 6] [:append 3 6]",
        ),
    ]);
    for level in [Level::SnapshotIsolation, Level::StrongSnapshotIsolation] {
        let report = verified(&text, Model::ListAppend, level);
        assert_eq!(anomalies(&report), ["G-nonadjacent"], "{level}");
    }
    let report = verified(&text, Model::ListAppend, Level::ReadCommitted);
    assert_eq!(anomalies(&report), ["valid"]);
}

/// If a value was written twice, the order determines which of the writes a read observed.
#[test]
fn value_written_twice() {
    let mut all = vec![
        ("[:w 1 7]", "[:w 1 7]"),
        ("[:r 1 nil] [:w 1 8]", "[:r 1 7] [:w 1 8]"),
        ("[:r 1 nil] [:w 1 7]", "[:r 1 8] [:w 1 7]"),
        ("[:r 1 nil]", "[:r 1 7]"),
    ];
    let report = verified(&together(&all), Model::RwRegister, Level::Serializable);
    assert_eq!(anomalies(&report), ["valid"]);
    all.push(("[:r 1 nil] [:w 1 9]", "[:r 1 8] [:w 1 9]"));
    let report = verified(&together(&all), Model::RwRegister, Level::Serializable);
    assert_ne!(anomalies(&report), ["valid"]);
}

/// The second read of a key is checked even at levels that allow it to differ from the first.
#[test]
fn second_reads_count() {
    let write = ("[:w 4 30] [:w 4 31]", "[:w 4 30] [:w 4 31]");
    let at = |second: &str, level| {
        let response = format!("[:r 4 nil] [:r 4 {second}]");
        let text = together(&[("[:r 4 nil] [:r 4 nil]", &response), write]);
        let report = check_with(reader(&text), &Options::new(Model::RwRegister, level)).unwrap();
        if let Some(certificate) = &report.certificate {
            verify(certificate, reader(&text)).unwrap();
        }
        assert!(report.certificate.is_some() || report.outcome.decision == Decision::Valid);
        anomalies(&report)[0].to_owned()
    };
    assert_eq!(at("31", Level::ReadCommitted), "valid");
    assert_eq!(at("31", Level::RepeatableRead), "G-single");
    assert_eq!(at("30", Level::ReadCommitted), "G1b");
    assert_eq!(at("32", Level::ReadCommitted), "thin-air");
    assert_eq!(at("32", Level::ReadUncommitted), "thin-air");
}

/// Second reads of lists are checked too, including against the lists that other transactions read.
#[test]
fn second_reads_of_lists_count() {
    let at = |second: &str, third: &str, level| {
        let response = format!("[:r 4 []] [:r 4 {second}]");
        let read = format!("[:r 4 {third}]");
        let text = together(&[
            ("[:r 4 nil] [:r 4 nil]", &response),
            ("[:append 4 30]", "[:append 4 30]"),
            ("[:append 4 31]", "[:append 4 31]"),
            ("[:r 4 nil]", &read),
        ]);
        let report = check_with(reader(&text), &Options::new(Model::ListAppend, level)).unwrap();
        if let Some(certificate) = &report.certificate {
            verify(certificate, reader(&text)).unwrap();
        }
        assert!(report.certificate.is_some() || report.outcome.decision == Decision::Valid);
        anomalies(&report)[0].to_owned()
    };
    assert_eq!(at("[30]", "[30 31]", Level::ReadCommitted), "valid");
    assert_eq!(at("[30]", "[30 31]", Level::RepeatableRead), "G-single");
    let apart = at("[31]", "[30 31]", Level::ReadCommitted);
    assert_eq!(apart, "incompatible-order");
}

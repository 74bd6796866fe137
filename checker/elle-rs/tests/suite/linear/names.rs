//! Pins the anomaly names in findings on history files, because scripts match on them.

use elle_rs::linear::{ModelName, Outcome};

use super::{checked, verified};

/// Builds a history of sequential operations, each by a different client.
pub fn in_turn(operations: &[(&str, &str, &str)]) -> String {
    let mut edn = String::new();
    for (process, (function, input, output)) in operations.iter().enumerate() {
        for (kind, value) in [("invoke", input), ("ok", output)] {
            edn +=
                &format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n");
        }
    }
    edn
}

/// Covers anomalies revealed by increments, size queries and membership queries.
#[test]
fn counter_and_set_anomaly_names_are_stable() {
    let (counter, set) = (ModelName::Counter, ModelName::Set);
    let (one, add) = (("add-and-get", "nil", "1"), ("add", "7", "7"));
    for (model, anomaly, operations) in [
        (counter, "lost-update", [one, one]),
        (counter, "nonlinearizable", [one, ("read", "nil", "0")]),
        (counter, "nonlinearizable", [one, ("add-and-get", "1", "3")]),
        (set, "stale-read", [add, ("size", "nil", "0")]),
        (set, "nonlinearizable", [add, ("size", "nil", "2")]),
        (set, "stale-read", [add, ("contains", "7", "false")]),
        (set, "thin-air", [add, ("contains", "8", "true")]),
    ] {
        let mut text = in_turn(&operations);
        if anomaly == "lost-update" {
            // Make the operations concurrent. If they were sequential, the second result would be reported as stale
            // rather than as a lost update.
            let lines: Vec<&str> = text.lines().collect();
            text = [0, 2, 1, 3].map(|line| lines[line]).join("\n");
        }
        let report = checked(&text, model);
        let wrong = report.parts.iter().find_map(|part| match &part.outcome {
            Outcome::Violated { finding, .. } => Some(finding),
            _ => None,
        });
        assert_eq!(wrong.unwrap().anomaly, anomaly, "{operations:?}");
        verified(&report.certificate().unwrap(), &text).unwrap();
    }
}

#[test]
fn register_anomaly_names_are_stable() {
    let expected = [
        (
            "future-read",
            vec![("read", "nil", "1"), ("write", "1", "1")],
        ),
        (
            "stale-read",
            vec![
                ("write", "1", "1"),
                ("write", "2", "2"),
                ("read", "nil", "1"),
            ],
        ),
        ("circular-update", vec![("cas", "[1 1]", "[1 1]")]),
        (
            "lost-update",
            vec![
                ("write", "1", "1"),
                ("cas", "[1 2]", "[1 2]"),
                ("cas", "[1 3]", "[1 3]"),
            ],
        ),
        ("thin-air", vec![("read", "nil", "7")]),
        (
            "nonlinearizable",
            vec![
                ("write", "1", "1"),
                ("write", "1", "1"),
                ("write", "2", "2"),
                ("read", "nil", "1"),
            ],
        ),
    ];
    for (anomaly, operations) in expected {
        let report = checked(&in_turn(&operations), ModelName::CasRegister);
        let Outcome::Violated { finding, .. } = &report.parts[0].outcome else {
            panic!("{operations:?}: {:?}", report.parts);
        };
        assert_eq!(finding.anomaly, anomaly, "{operations:?}");
    }
}

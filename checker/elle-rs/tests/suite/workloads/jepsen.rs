//! Kafka, row and register histories in the format of Jepsen's clients.

use elle_rs::history::stream::{Format, Reader};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;
use elle_rs::workloads::{Model, Options, check};

use super::by_hand::{events, expect};
use super::{checked_as, reader, reasons, verdict};

const SENT: &str = "0 invoke send [[:send 0 10] [:send 0 11]]
    0 ok send [[:send 0 [0 10]] [:send 0 [1 11]]]
    0 invoke send [[:send 0 12]]
    0 ok send [[:send 0 [2 12]]]";

/// Checks the verdict for a history that consists of [`SENT`] followed by one consumer's polls.
#[track_caller]
fn polls(polls: &[&str], expected: &str, message: &str) {
    let mut lines = SENT.to_owned();
    for records in polls {
        lines += &format!("\n1 invoke poll [[:poll]]\n1 ok poll [[:poll {{0 [{records}]}}]]");
    }
    let report = expect(Model::Kafka, expected, message, &lines);
    if expected == "violated" {
        assert_eq!(report.keys[0].as_deref(), Some("0"));
    }
}

#[test]
fn detects_consumer_anomalies() {
    polls(&["[0 10] [1 11]", "[2 12]"], "valid", "");
    polls(
        &["[0 10] [1 11]"],
        "undecided",
        "1 acknowledged message that no consumer received",
    );
    polls(&["[0 10]", "[2 12]"], "violated", "lost-write: ");
    polls(&["[1 11] [2 12]"], "violated", "lost-write: ");
    polls(
        &["[0 10] [1 11] [2 12]", "[1 11]"],
        "violated",
        "nonmonotonic-poll: ",
    );
    polls(&["[0 10] [2 12]", "[3 11]"], "violated", "duplicate: ");
    polls(
        &["[0 10] [1 11] [2 13]"],
        "violated",
        "inconsistent-offsets: ",
    );
    polls(&["[0 10] [1 11] [2 12] [3 13]"], "violated", "unexpected: ");
}

#[test]
fn poll_skip_is_an_anomaly_only_with_assigned_logs() {
    let other = "\n2 invoke poll [[:poll]]\n2 ok poll [[:poll {0 [[0 10] [1 11] [2 12]]}]]";
    let polls = "\n1 invoke poll [[:poll]]\n1 ok poll [[:poll {0 [[0 10]]}]]
        1 invoke poll [[:poll]]\n1 ok poll [[:poll {0 [[2 12]]}]]";
    for (before, expected) in [("assign", "violated"), ("subscribe", "valid")] {
        let setup = format!("1 invoke {before} [0]\n1 ok {before} [0]\n");
        let lines = [&*setup, SENT, other, polls].concat();
        expect(
            Model::Kafka,
            expected,
            if expected == "valid" {
                ""
            } else {
                "poll-skip: "
            },
            &lines,
        );
    }
}

#[test]
fn detects_kafka_transaction_anomalies() {
    let aborted = "0 invoke txn [[:send 5 1]]\n0 fail txn [[:send 5 [0 1]]]
        1 invoke txn [[:poll]]\n1 ok txn [[:poll {5 [[0 1]]}]]";
    expect(Model::Kafka, "violated", "G1a: ", aborted);
    let own = "1 invoke txn [[:send 5 1] [:poll]]\n1 ok txn [[:send 5 [0 1]] [:poll {5 [[0 1]]}]]";
    expect(Model::Kafka, "violated", "precommitted-read: ", own);
    let backwards =
        "0 invoke txn [[:send 5 1] [:send 5 2]]\n0 ok txn [[:send 5 [7 1]] [:send 5 [6 2]]]";
    expect(
        Model::Kafka,
        "violated",
        "int-nonmonotonic-send: ",
        backwards,
    );
}

/// In JSON, map keys are strings.
#[test]
fn logs_in_json() {
    let text = r#"
        {"process": 0, "type": "invoke", "f": "send", "value": [["send", 3, 9]]}
        {"process": 0, "type": "ok", "f": "send", "value": [["send", 3, [0, 9]]]}
        {"process": 1, "type": "invoke", "f": "poll", "value": [["poll"]]}
        {"process": 1, "type": "ok", "f": "poll", "value": [["poll", {"3": [[0, 9]]}]]}"#;
    let report = checked_as(text, Model::Kafka);
    assert_eq!(verdict(&report), "valid", "{}", reasons(&report));
}

/// Redis and etcd return numbers as strings. A counter value of `"5"` is treated as 5, but a set or queue element `"5"`
/// may be distinct from 5, so those histories are undecided.
#[test]
fn numbers_read_back_as_strings() {
    let set = "0 invoke add 5\n0 ok add 5\n1 invoke read nil\n1 ok read [\"5\"]";
    expect(Model::SetFull, "undecided", "--compare-as-text", set);
    expect(Model::EventualSet, "undecided", "--compare-as-text", set);
    let queue = "0 invoke enqueue 5\n0 ok enqueue 5\n1 invoke dequeue nil\n1 ok dequeue \"5\"";
    expect(Model::TotalQueue, "undecided", "--compare-as-text", queue);
    let counter = "0 invoke add 5\n0 ok add 5\n1 invoke read nil\n1 ok read \"5\"";
    expect(Model::EventualCounter, "valid", "", counter);
}

#[test]
fn detects_row_ordering_anomalies() {
    let rows =
        "0 invoke write 3\n0 ok write 3\n1 invoke read 3\n1 ok read [3 [nil \"3_1\" \"3_0\"]]";
    expect(Model::Sequential, "valid", "", rows);
    let later = rows.replace("\"3_0\"", "nil");
    expect(
        Model::Sequential,
        "violated",
        "out-of-order: key 3: the read by process 1 (line 3)",
        &later,
    );
    let comments = "0 invoke write [7 1]\n0 ok write [7 1]\n0 invoke write [7 2]\n0 ok write [7 2]
        1 invoke read [7 nil]\n1 ok read [7 #{2}]";
    expect(Model::Comments, "violated", "causal-reverse: ", comments);
    expect(
        Model::Comments,
        "valid",
        "",
        &comments.replace("#{2}", "#{1 2}"),
    );
    let inserts = "0 invoke insert [9 [1 nil]]\n1 invoke insert [9 [nil 2]]
        0 ok insert [9 [1 nil]]\n1 ok insert [9 [nil 2]]";
    expect(Model::AdyaG2, "violated", "G2: ", inserts);
    expect(
        Model::AdyaG2,
        "valid",
        "",
        &inserts.replace("1 ok", "1 fail"),
    );
}

#[test]
fn a_causal_register() {
    let lines = "0 invoke read-init [4 nil]\n0 ok read-init [4 0]
        0 invoke write [4 1]\n0 ok write [4 1]\n0 invoke read [4 nil]\n0 ok read [4 1]
        0 invoke write [4 2]\n0 ok write [4 2]\n0 invoke read [4 nil]\n0 ok read [4 2]";
    expect(Model::Causal, "valid", "", lines);
    let stale = lines.replace("read [4 2]", "read [4 1]");
    expect(Model::Causal, "violated", "WriteCORead: ", &stale);
    let lost = lines.replace("read [4 2]", "read [4 0]");
    expect(Model::Causal, "violated", "WriteCOInitRead: ", &lost);
    let circle = "0 invoke read [1 nil]\n0 ok read [1 5]\n0 invoke write [2 6]\n0 ok write [2 6]
        1 invoke read [2 nil]\n1 ok read [2 6]\n1 invoke write [1 5]\n1 ok write [1 5]";
    expect(Model::Causal, "violated", "CyclicCO: ", circle);
}

/// The truncated tail could have contained a read that returns a missing set element, so that history is undecided. A
/// duplicate ID is a violation no matter what follows.
#[test]
fn torn_history_reports_only_irreparable_anomalies() {
    let check_torn = |model, lines: &str| {
        let text = events(lines) + "{:process 9, :type :inv";
        let report = check(reader(&text), &Options::new(model)).unwrap();
        if let Some(certificate) = &report.certificate {
            verify(certificate, reader(&text)).unwrap();
        }
        report.decision
    };
    let lost = "0 invoke add 5\n0 ok add 5\n1 invoke read nil\n1 ok read []";
    for model in [Model::SetFull, Model::EventualSet] {
        let decision = check_torn(model, lost);
        assert!(
            matches!(&decision, Decision::Undecided { reason } if reason.contains("is truncated"))
        );
    }
    let same = "0 invoke generate nil\n0 ok generate 5\n0 invoke generate nil\n0 ok generate 5";
    assert!(matches!(
        check_torn(Model::UniqueIds, same),
        Decision::Violated { .. }
    ));
}

#[test]
fn rejects_unknown_operations_with_line_number() {
    for (model, lines) in [
        (Model::SetFull, "0 invoke read nil\n0 ok read {:n1 [1]}"),
        (Model::TotalQueue, "0 invoke push 1\n0 ok push 1"),
        (Model::EventualCounter, "0 invoke read nil\n0 ok read :much"),
        (Model::Kafka, "0 invoke add 1\n0 ok add 1"),
        (Model::Sequential, "0 invoke read 1\n0 ok read 1"),
        (Model::AdyaG2, "0 invoke insert 1\n0 ok insert 1"),
        (Model::Causal, "0 invoke cas [1 2]\n0 ok cas [1 2]"),
    ] {
        let bytes = std::io::Cursor::new(events(lines).into_bytes());
        let reader = Reader::from_read(bytes, "h".as_ref(), Some(Format::Edn)).unwrap();
        let error = check(reader, &Options::new(model))
            .expect_err(lines)
            .to_string();
        assert!(error.starts_with("line 1: "), "{model}: {error}");
    }
}

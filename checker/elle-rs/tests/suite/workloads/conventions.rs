//! Tests of the conventions of other tools' clients, which all models interpret in the same way.

use elle_rs::workloads::{Model, Options, check};

use super::by_hand::{events, expect};
use super::{checked_as, reader, reasons, verdict};

const ENQUEUED: &str = "0 invoke enqueue 1\n0 ok enqueue 1\n";
const DRAINED: &str = "2 invoke drain nil\n2 ok drain [1]";

fn error(model: Model, text: &str) -> String {
    check(reader(text), &Options::new(model))
        .unwrap_err()
        .to_string()
}

/// Numbers the entries from 500, as in the middle of a longer history.
fn partial(lines: &str) -> String {
    let text = events(lines);
    let lines = (500..).zip(text.lines());
    lines
        .map(|(index, line)| format!("{{:index {index}, {}\n", &line[1..]))
        .collect()
}

#[test]
fn error_value_of_a_failure_is_not_a_result() {
    for failure in [
        "info dequeue :timeout",
        "info dequeue [:timeout 3]",
        "fail drain \"no leader\"",
    ] {
        let function = failure.split(' ').nth(1).unwrap();
        let lines = format!("{ENQUEUED}1 invoke {function} nil\n1 {failure}\n{DRAINED}");
        expect(Model::TotalQueue, "valid", "", &lines);
    }
    let send = "0 invoke send [[:send 1 7]]\n0 info send :timeout\n1 invoke poll [[:poll]]\n1 ok poll [[:poll {1 [[0 7]]}]]";
    expect(Model::Kafka, "valid", "", send);
    // A keyword that a client enqueued is treated as a message, not as an error.
    let taken = "0 invoke enqueue :a\n0 ok enqueue :a\n1 invoke dequeue nil\n1 info dequeue :a\n2 invoke drain nil\n2 ok drain []";
    expect(Model::TotalQueue, "valid", "", taken);
}

#[test]
fn false_is_a_rejection() {
    let lines = format!("{ENQUEUED}0 invoke enqueue 2\n0 ok enqueue false\n{DRAINED}");
    expect(Model::TotalQueue, "valid", "", &lines);
    let lines = "0 invoke add 2\n0 ok add 2\n0 invoke add 3\n0 ok add false\n1 invoke read nil\n1 ok read 2";
    expect(Model::CounterBounds, "valid", "", lines);
}

#[test]
fn only_an_error_about_the_queue_means_that_it_is_empty() {
    for (error, result) in [
        ("\"Queue is empty\"", "violated"),
        ("\"pool exhausted\"", "undecided"),
        ("[:empty :reply]", "undecided"),
    ] {
        let lines = format!("{ENQUEUED}1 invoke dequeue nil\n1 fail dequeue nil, :error {error}");
        expect(Model::TotalQueue, result, "", &lines);
    }
}

#[test]
fn stringified_element_is_undecided_unless_compared_as_text() {
    for (added, read) in [("7", "\"7\""), ("\"7\"", "7"), (":fig", "\"fig\"")] {
        let lines = format!(
            "0 invoke add {added}\n0 ok add {added}\n1 invoke read nil\n1 ok read [{read}]"
        );
        for model in [Model::SetFull, Model::EventualSet] {
            expect(model, "undecided", "--compare-as-text", &lines);
            let text = events(&lines);
            let report = check(reader(&text).compare_as_text(), &Options::new(model)).unwrap();
            let verified = elle_rs::verify::verify(&report.certificate.unwrap(), reader(&text));
            assert_eq!(verified.unwrap().verdict, "valid");
        }
    }
}

#[test]
fn a_partial_history_keeps_only_the_anomalies_that_it_proves() {
    let earlier = "0 invoke add 2\n0 ok add 2\n1 invoke read nil\n1 ok read [1 2]";
    for (model, lines) in [
        (Model::SetFull, earlier),
        (
            Model::CounterBounds,
            "0 invoke add 2\n0 ok add 2\n1 invoke read nil\n1 ok read 90",
        ),
        (Model::TotalQueue, "0 invoke dequeue nil\n0 ok dequeue 4"),
    ] {
        let report = checked_as(&partial(lines), model);
        assert!(
            reasons(&report).contains("missing its beginning"),
            "{model}"
        );
    }
    let lost = checked_as(
        &partial(&format!("{earlier}\n1 invoke read nil\n1 ok read [1]")),
        Model::SetFull,
    );
    assert_eq!(verdict(&lost), "violated");
    assert!(!reasons(&lost).contains("unexpected"));
}

#[test]
fn an_amount_in_another_field_is_an_error() {
    let text = events(
        "0 invoke add nil, :delta 6\n0 ok add nil, :delta 6\n1 invoke read nil\n1 ok read 1",
    );
    assert!(error(Model::EventualCounter, &text).contains("delta"));
}

#[test]
fn each_final_read_must_be_complete() {
    let read = |value: &str| format!("1 invoke read nil, :final? true\n1 ok read {value}\n");
    for (model, stale, complete) in [
        (Model::SetFull, "[]", "[4]"),
        (Model::EventualSet, "[]", "[4]"),
        (Model::EventualCounter, "0", "4"),
    ] {
        let function = if model == Model::SetFull {
            "broadcast"
        } else {
            "add"
        };
        let added = format!(
            "0 invoke {function} 4\n0 ok {function} 4\n1 invoke read nil\n1 ok read {stale}\n"
        );
        expect(model, "valid", "", &format!("{added}{}", read(complete)));
        expect(
            model,
            "violated",
            "",
            &format!("{added}{}{}", read(stale), read(complete)),
        );
        let timeout = "1 invoke read nil, :final? true\n1 info read nil";
        expect(model, "undecided", ":final?", &format!("{added}{timeout}"));
    }
}

#[test]
fn the_last_read_of_a_counter_is_a_sum_of_additions() {
    for (value, result) in [
        (10, "valid"),
        (12, "violated"),
        (13, "valid"),
        (15, "violated"),
        (17, "valid"),
    ] {
        let lines = format!(
            "0 invoke add 10\n0 ok add 10\n1 invoke add 7\n2 invoke add -4\n0 invoke read nil\n0 ok read {value}"
        );
        expect(Model::EventualCounter, result, "", &lines);
    }
}

#[test]
fn log_accepts_any_function_name_and_quoted_offsets() {
    let sent = "0 invoke put [[:send 1 :a]]\n0 ok put [[:send 1 :a]]\n0 invoke put [[:send 1 :b]]\n0 ok put [[:send 1 :b]]\n";
    let polled =
        |records: &str| format!("{sent}1 invoke get [[:poll]]\n1 ok get [[:poll {{1 {records}}}]]");
    expect(
        Model::Kafka,
        "valid",
        "",
        &polled("[[\"0\" :a] [\"1\" :b]]"),
    );
    expect(
        Model::Kafka,
        "violated",
        "nonmonotonic-send",
        &polled("[[\"0\" :b] [\"1\" :a]]"),
    );
    expect(
        Model::Kafka,
        "undecided",
        "offsets",
        &polled("[[nil :a] [nil :b]]"),
    );
    assert!(error(Model::Kafka, &events(&polled("[[\"17-0\" :a]]"))).contains("integer offsets"));
}

#[test]
fn polled_message_proves_that_its_transaction_committed() {
    let lines =
        "0 invoke txn [[:send 1 5] [:send 2 6]]\n0 info txn [[:send 1 [0 5]] [:send 2 [0 6]]]
        1 invoke send [[:send 2 7]]\n1 ok send [[:send 2 [1 7]]]
        2 invoke poll [[:poll]]\n2 ok poll [[:poll {1 [[0 5]], 2 [[1 7]]}]]";
    expect(Model::Kafka, "violated", "lost-write", lines);
}

#[test]
fn an_ambiguous_causal_history_is_undecided() {
    let initial = "0 invoke read nil\n0 ok read 0\n0 invoke write 0\n0 ok write 0";
    expect(Model::Causal, "undecided", "initial value", initial);
    let pairs = "0 ok write [:x 1]\n0 ok write [:y 2]\n0 ok read [:x 1]";
    expect(Model::Causal, "undecided", ":key", pairs);
}

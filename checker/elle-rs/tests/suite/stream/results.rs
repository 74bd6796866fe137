//! Checks errors that are really results, initial values, and large reads of sets.

use elle_rs::levels::Level;
use elle_rs::transactions::{self, Model, Options};
use elle_rs::verify::verify;

use super::verdicts::{check, history_txt, verdict};
use super::{reader, to_edn, to_json};

fn assert_in_all_formats(model: &str, operations: &[&str], expected: &str) {
    let text = history_txt(operations);
    let read = || reader(&text, None).unwrap();
    for history in [
        text.replace('"', ""),
        to_edn(read()).unwrap().0,
        to_json(read()),
    ] {
        assert_eq!(verdict(model, &history), expected, "{model}\n{history}");
    }
}

#[test]
fn missing_key_is_a_read_of_nothing() {
    for (model, write, read, result) in [
        ("register", "0|write|5|ok|5", "read|nil", "5"),
        (
            "cas-register",
            "0|write|[1 5]|ok|[1 5]",
            "read|[1 nil]",
            "[1 5]",
        ),
        (
            "cas-register",
            "0|write|[1 [nil 5]]|ok|[1 [1 5]]",
            "read|[1 [nil nil]]",
            "[1 [1 5]]",
        ),
        ("kv-map", "0|put|[1 5]|ok|[1 5]", "get|1", "5"),
        (
            "versioned-register",
            "0|write|[nil 5]|ok|[1 5]",
            "read|[nil nil]",
            "[1 5]",
        ),
        ("causal", "0|write|5|ok|5", "read|nil", "5"),
        ("set", "0|add|5|ok|5", "read|nil", "[5]"),
        ("counter", "0|add|5|ok|5", "read|nil", "5"),
        ("counter-bounds", "0|add|5|ok|5", "read|nil", "5"),
        (
            "rw-register",
            "0|txn|[[:w 1 5]]|ok|[[:w 1 5]]",
            "txn|[[:r 1 nil]]",
            "[[:r 1 5]]",
        ),
    ] {
        let request = read.split_once('|').unwrap().1;
        let seen = format!("0|{read}|ok|{result}");
        for (error, expected) in [
            ("[:key-does-not-exist \"gone\"]", "violated"),
            (":not-found", "violated"),
            ("\"NoSuchKey: k\"", "violated"),
            ("[:not-found \"lease\"]", "inconclusive"),
            (":leader-not-found", "valid"),
            ("\"encryption key not found\"", "valid"),
        ] {
            let failed = format!("0|{read}|fail|{request}|{error}");
            assert_in_all_formats(model, &[write, &seen, &failed], expected);
            assert_in_all_formats(model, &[&failed, write, &seen], "valid");
        }
    }
}

#[test]
fn empty_queue_is_a_result() {
    let (enqueue, dequeue) = ("0|enqueue|5|ok|5", "1|dequeue|nil|ok|5");
    for model in [
        "fifo-queue",
        "unordered-queue",
        "priority-queue",
        "total-queue",
    ] {
        for empty in [
            "1|dequeue|nil|fail|nil|:empty",
            "1|dequeue|nil|fail|:exhausted",
            "1|drain|nil|fail|nil|\"queue is empty\"",
        ] {
            assert_in_all_formats(model, &[enqueue, empty], "violated");
            assert_in_all_formats(model, &[enqueue, dequeue, empty], "valid");
        }
        assert_in_all_formats(
            model,
            &[enqueue, "1|dequeue|nil|fail|nil|:pool-exhausted", dequeue],
            "valid",
        );
    }
}

#[test]
fn ambiguous_error_of_a_read_that_may_be_final_is_inconclusive() {
    for (error, expected) in [(":empty", "inconclusive"), (":no-leader", "valid")] {
        let failed = format!("1|read|nil|fail|nil|{error}");
        let text = history_txt(&["0|add|1|ok|1", &failed, "2|read|nil|ok|[1]"]);
        assert_eq!(verdict("set-full", &text), expected, "{text}");
    }
}

#[test]
fn implausible_cas_error_is_inconclusive() {
    for (cas, expected) in [
        (
            "1|cas|[5 6]|fail|[5 6]|:precondition-failed",
            "inconclusive",
        ),
        ("1|cas|[4 6]|fail|[4 6]|:precondition-failed", "valid"),
        ("1|cas|[4 6]|fail|[4 6]|:key-does-not-exist", "inconclusive"),
    ] {
        assert_in_all_formats(
            "cas-register",
            &["0|write|5|ok|5", cas, "0|read|nil|ok|5"],
            expected,
        );
    }
}

#[test]
fn suggests_an_initial_value_only_if_it_helps() {
    for (last, is_suggested) in [("0|read|nil|ok|0", true), ("0|read|nil|ok|5", false)] {
        let text = history_txt(&["0|read|nil|ok|0", "0|write|5|ok|5", "0|write|0|ok|0", last]);
        let (_, report) = check("register", &text).unwrap();
        assert_eq!(report.contains("--initial 0"), is_suggested, "{report}");
    }
}

#[test]
fn transactions_start_from_an_initial_value() {
    let options = Options::new(Model::RwRegister, Level::StrictSerializable);
    for (steps, expected) in [
        ("[[:r :a 0] [:r :b 5]]", Some("valid")),
        ("[[:r :b 0]]", Some("violated")),
        ("[[:r :a nil]]", Some("violated")),
        ("[[:w :b 0]]", None),
    ] {
        let text = history_txt(&[
            "0|txn|[[:w :b 5]]|ok|[[:w :b 5]]",
            &format!("1|txn|{steps}|ok|{steps}"),
        ]);
        let read = || reader(&text, None).unwrap();
        let report = transactions::diagnose(read(), &options, Some("0")).ok();
        let verified = report.map(|report| {
            verify(&report.certificate.unwrap(), read())
                .unwrap()
                .verdict
        });
        assert_eq!(verified.as_deref(), expected, "{steps}");
    }
}

/// Reads are stored as bitmaps, so this changes the elements at the edges of their words.
#[test]
fn large_reads_keep_every_element() {
    let all = Vec::from_iter(0..260);
    let history = |last: &[usize]| {
        let adds = all.iter().map(|n| format!("0|add|[1 {n}]|ok|[1 {n}]"));
        let reads = [&all[..], last].map(|read| format!("0|read|[1 nil]|ok|[1 {read:?}]"));
        String::from_iter(
            adds.chain(reads)
                .map(|operation| history_txt(&[&operation])),
        )
    };
    assert_eq!(verdict("set-full", &history(&all)), "valid");
    for n in [0, 63, 64, 130, 259] {
        for (last, finding) in [
            (
                [&all[n + 1..], &all[..n]].concat(),
                format!(": {n} was added"),
            ),
            (
                [&all[n..], &all[..=n]].concat(),
                format!("contains {n} twice"),
            ),
        ] {
            assert_eq!(verdict("set-full", &history(&last)), "violated");
            assert!(
                check("set-full", &history(&last))
                    .unwrap()
                    .1
                    .contains(&finding),
                "{finding}"
            );
        }
    }
}

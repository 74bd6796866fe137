//! Tests that `keyquake check --model` claims only what a history proves, and reports the history's own errors.

use keyquake_test_support::Scene;

/// Returns an operation of process 0 whose completion repeats the fields of its invocation.
fn operation(outcome: &str, fields: &str) -> String {
    format!("{{:process 0, :type :invoke, {fields}}}\n{{:process 0, :type :{outcome}, {fields}}}\n")
}

fn txn(outcome: &str, steps: &str) -> String {
    operation(outcome, &format!(":f :txn, :value [{steps}]"))
}

fn plain(outcome: &str, function: &str, value: &str) -> String {
    operation(outcome, &format!(":f :{function}, :key :a, :value {value}"))
}

const REJECTED: &str = "fail, :error :read-only";

/// Checks a history, verifies its certificate, and returns the path of the certificate.
#[track_caller]
fn assert_check(
    scene: &Scene,
    model: &str,
    history: &[String],
    code: i32,
    expected: &str,
) -> String {
    let file = scene.file("history.edn", history.concat());
    let certificate = format!("{file}.{code}");
    let output = scene.run(&["check", &file, "-m", model, "--certificate", &certificate]);
    assert_eq!(output.code, code, "{}{}", output.stdout, output.stderr);
    assert!(output.stdout.contains(expected), "{}", output.stdout);
    if code != 3 {
        let output = scene.run(&["verify", &certificate, &file]);
        assert_eq!(output.code, 0, "{}", output.stdout);
    }
    certificate
}

#[test]
fn is_inconclusive_if_every_write_failed() {
    let scene = Scene::new();
    let transfer = |outcome| plain(outcome, "transfer", "{:from 0, :to 1, :amount 1}");
    let balances = |value| plain("ok", "read", value);
    for (model, history) in [
        (
            "list-append",
            [txn(REJECTED, "[:append 1 1]"), txn("ok", "[:r 1 nil]")],
        ),
        (
            "rw-register",
            [txn(REJECTED, "[:w 1 1]"), txn("ok", "[:r 1 nil]")],
        ),
        ("bank", [transfer(REJECTED), balances("{0 5, 1 5}")]),
    ] {
        assert_check(
            &scene,
            model,
            &history,
            3,
            "most frequent error: :read-only",
        );
    }
    let applied = [
        balances("{0 5, 1 5}"),
        transfer("info"),
        balances("{0 4, 1 6}"),
    ];
    assert_check(&scene, "bank", &applied, 0, "valid");
}

#[test]
fn bank_checks_reads_without_accounts() {
    let scene = Scene::new();
    let reads = |values: [&str; 2]| values.map(|value| plain("ok", "read", value));
    assert_check(&scene, "bank", &reads(["{0 5}", "{}"]), 1, "wrong-total");
    assert_check(&scene, "bank", &reads(["{}", "{0 5}"]), 1, "wrong-total");
    assert_check(
        &scene,
        "bank",
        &reads(["{}", "{}"]),
        3,
        "no read returned any accounts",
    );
}

#[test]
fn reports_failures_and_their_errors() {
    let scene = Scene::new();
    let history = [
        plain("ok", "write", "1"),
        plain(REJECTED, "cas", "[1 2]"),
        plain("ok", "read", "1"),
    ];
    assert_check(
        &scene,
        "cas-register",
        &history,
        0,
        "1 of 3 completed operations failed; no :cas succeeded",
    );
    for (model, history) in [
        (
            "list-append",
            [txn(REJECTED, "[:append 1 1]"), txn("ok", "[:r 1 [1]]")],
        ),
        (
            "register",
            [plain(REJECTED, "write", "1"), plain("ok", "read", "1")],
        ),
    ] {
        assert_check(
            &scene,
            model,
            &history,
            1,
            "on line 2 with the error :read-only",
        );
    }
}

#[test]
fn reports_that_no_write_was_read() {
    let scene = Scene::new();
    for (model, write, read) in [
        (
            "list-append",
            txn("ok", "[:append 1 1]"),
            txn("ok", "[:r 1 nil]"),
        ),
        (
            "register",
            plain("ok", "write", "1"),
            plain("ok", "read", "nil"),
        ),
    ] {
        assert_check(
            &scene,
            model,
            &[write, read.repeat(2)],
            1,
            "no read observed any write",
        );
    }
}

#[test]
fn skips_only_operations_that_cannot_change_the_verdict() {
    let scene = Scene::new();
    let access = |in_txn: bool, outcome: &str, function: &str, value: &str| {
        if in_txn {
            txn(outcome, &format!("[:{} :a {value}]", &function[..1]))
        } else {
            plain(outcome, function, value)
        }
    };
    for (model, in_txn) in [("register", false), ("rw-register", true)] {
        // The exit codes apply if the last read returns the checked write, and if it returns the skipped value.
        for (outcome, function, codes) in [
            ("ok", "write", [3, 3]),
            ("info", "write", [0, 3]),
            ("fail", "write", [0, 1]),
            ("ok", "read", [3, 1]),
        ] {
            for (disjoint_code, (read, code)) in (0..).zip(["1", "2"].into_iter().zip(codes)) {
                let history = |key| {
                    [
                        access(in_txn, "ok", "write", "1"),
                        access(!in_txn, outcome, function, "2").replace(":a", key),
                        access(in_txn, "ok", "read", read),
                    ]
                };
                let expected = if code == 3 {
                    "skips the operation on line 3"
                } else {
                    ""
                };
                assert_check(&scene, model, &history(":a"), code, expected);
                let certificate = assert_check(&scene, model, &history(":b"), disjoint_code, "");
                let shared = scene.file("shared.edn", history(":a").concat());
                let output = scene.run(&["verify", &certificate, &shared]);
                assert_eq!(output.code, i32::from(code == 3), "{}", output.stdout);
            }
        }
    }
}

#[test]
fn inferred_version_orders_do_not_rule_out_weaker_levels() {
    let scene = Scene::new();
    let circular = [
        "[:r :a 2] [:w :b 1] [:w :c 1]",
        "[:w :a 2] [:w :b 2] [:r :c 1]",
    ];
    let updates = [
        "[:r :a 2] [:w :a 1] [:w :b 1]",
        "[:r :b 1] [:w :b 2] [:w :a 2]",
    ];
    let fractured = [
        "[:w :a 1] [:w :b 1]",
        "[:w :a 2] [:w :b 2]",
        "[:r :a 1] [:r :b 2]",
    ];
    for (steps, anomaly, holds) in [
        (&circular[..], "G1c", "read-uncommitted"),
        (&updates, "G1c", "read-uncommitted"),
        (&fractured, "G-single", "read-committed"),
    ] {
        let history = Vec::from_iter(steps.iter().map(|steps| txn("ok", steps)));
        assert_check(&scene, "rw-register", &history, 1, anomaly);
        let file = scene.file("history.edn", history.concat());
        let check = |level| {
            scene.run(&[
                "check",
                &file,
                "-m",
                "rw-register",
                "--consistency-models",
                level,
                "--json",
            ])
        };
        assert_eq!(check(holds).code, 0, "{steps:?}");
        let json = check("serializable").json();
        for field in ["not", "also_not"] {
            assert!(
                !json[field]
                    .as_array()
                    .expect("levels")
                    .contains(&holds.into()),
                "{json}"
            );
        }
    }
}

#[test]
fn accepts_functions_in_capitals() {
    let scene = Scene::new();
    let history = [plain("ok", "WRITE", "1"), plain("ok", "Read", "nil")];
    assert_check(&scene, "register", &history, 1, "stale-read");
    let history = [
        txn("ok", "[:APPEND :R 1]"),
        txn("ok", "[:R :R [1]] [:R :r []]"),
    ];
    assert_check(&scene, "list-append", &history, 0, "2 keys");
}

#[test]
fn a_jepsen_directory_needs_a_model() {
    let scene = Scene::new();
    let file = scene.file("history.edn", plain("ok", "write", "1"));
    let output = scene.run(&["check", file.trim_end_matches("history.edn")]);
    assert_eq!(output.code, 2, "{}", output.stdout);
    assert!(output.stderr.contains("--model"), "{}", output.stderr);
}

//! Responses that are not plain values: rejections, versions, values chosen by the store, and batches of messages.

use elle_rs::linear::{CheckError, ModelName, Options, Outcome, Report, check, check_holding};

use super::{checked, reader, verified};

/// Builds a history from `process kind function value` entries separated by `;`.
fn events(lines: &str) -> String {
    let events = lines.split(';').map(|line| {
        let mut tokens = line.trim().splitn(4, ' ');
        let [process, kind, function, value] = [(); 4].map(|()| tokens.next().unwrap());
        format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n")
    });
    events.collect()
}

/// Returns `valid`, the anomaly, or the reason why the history is undecided.
fn verdict_of(report: &Report) -> String {
    let mut all_valid = "valid".to_owned();
    for part in &report.parts {
        match &part.outcome {
            Outcome::Valid { .. } => {}
            Outcome::Violated { finding, .. } => return finding.anomaly.clone(),
            Outcome::Undecided { reason } => all_valid.clone_from(reason),
        }
    }
    all_valid
}

/// Checks that each history gets the expected verdict and, if decided, a certificate that verifies.
fn assert_verdicts(cases: &[(ModelName, &str, &str)]) {
    for &(model, lines, expected) in cases {
        let text = events(lines);
        let report = checked(&text, model);
        assert!(
            verdict_of(&report).contains(expected),
            "{model}: {lines}\n{report:#?}"
        );
        if let Some(certificate) = report.certificate() {
            verified(&certificate, &text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        } else {
            assert!(!["valid", "stale-read"].contains(&expected), "{lines}");
        }
    }
}

use ModelName::{
    CasRegister, Counter, FifoQueue, KvMap, MultiRegister, Mutex, Register, Set, UnorderedQueue,
};

#[test]
fn false_response_is_a_rejection() {
    assert_verdicts(&[
        (
            Mutex,
            "1 invoke acquire nil; 1 ok acquire true; 2 invoke acquire nil; 2 ok acquire false; \
             1 invoke release nil; 1 ok release true",
            "valid",
        ),
        (
            Mutex,
            "1 invoke acquire [:a nil]; 1 ok acquire [:a true]; 2 invoke acquire [:a nil]; 2 ok acquire [:a true]",
            "nonlinearizable",
        ),
        (
            Mutex,
            "1 invoke release nil; 1 ok release false; 1 invoke acquire nil; 1 ok acquire true",
            "valid",
        ),
        (
            CasRegister,
            "1 invoke write 31; 1 ok write 31; 1 invoke cas [32 33]; 1 ok cas false; 2 invoke read nil; 2 ok read 31",
            "valid",
        ),
        // The expected value was present, so the rejection is wrong.
        (
            CasRegister,
            "1 invoke write 31; 1 ok write 31; 1 invoke cas [31 33]; 1 ok cas false; 2 invoke read nil; 2 ok read 31",
            "nonlinearizable",
        ),
        // `false` means that the enqueue was rejected, as by a full queue.
        (
            FifoQueue,
            "1 invoke enqueue 5; 1 ok enqueue false; 1 invoke enqueue 6; 1 ok enqueue true; \
             2 invoke dequeue nil; 2 ok dequeue 6",
            "valid",
        ),
        // In a boolean register, `false` is the echoed value rather than a rejection.
        (
            Register,
            "1 invoke write false; 1 ok write false; 2 invoke read nil; 2 ok read nil",
            "stale-read",
        ),
    ]);
}

#[test]
fn values_may_have_versions() {
    let write = "1 invoke write [6 [nil 41]]; 1 ok write [6 [1 41]]";
    let read = |response: &str| format!("2 invoke read [6 [nil nil]]; 2 ok read [6 {response}]");
    let again = "1 invoke write [6 [nil 42]]; 1 ok write [6 [2 42]]";
    let swapped = "1 invoke cas [6 [nil [41 43]]]; 1 ok cas [6 [2 [41 43]]]";
    for (lines, expected) in [
        (
            format!("{}; {write}; {}", read("[nil nil]"), read("[1 41]")),
            "valid",
        ),
        (
            format!("{write}; {again}; {}", read("[1 41]")),
            "stale-read",
        ),
        (format!("{write}; {swapped}; {}", read("[2 43]")), "valid"),
        // The value is correct, but the version that was read is not.
        (
            format!("{write}; {again}; {}", read("[1 42]")),
            "but their versions are not",
        ),
    ] {
        assert_verdicts(&[(CasRegister, &lines, expected)]);
    }
    assert_verdicts(&[
        (
            Register,
            "1 invoke write [nil 41]; 1 ok write [1 41]; 2 invoke read [nil nil]; 2 ok read [1 41]",
            "valid",
        ),
        (
            Register,
            "1 invoke write 41; 1 ok write 41; 1 invoke write 42; 1 ok write 42; 2 invoke read nil; 2 ok read 41",
            "stale-read",
        ),
    ]);
}

#[test]
fn cas_may_list_its_key_first() {
    let lines = |read: &str| {
        format!(
            "1 invoke write [:gate :open]; 1 ok write [:gate :open]; \
             2 invoke cas [:gate :open :shut]; 2 ok cas [:gate :open :shut]; \
             1 invoke read [:gate nil]; 1 ok read [:gate {read}]"
        )
    };
    assert_verdicts(&[
        (CasRegister, &lines(":shut"), "valid"),
        (CasRegister, &lines(":open"), "stale-read"),
        (KvMap, &lines(":shut"), "valid"),
    ]);
}

#[test]
fn store_may_choose_the_written_value() {
    assert_verdicts(&[
        (
            Register,
            "1 invoke write nil; 1 ok write 801; 2 invoke read nil; 2 ok read 801",
            "valid",
        ),
        (
            Set,
            "1 invoke add nil; 1 ok add 801; 2 invoke read nil; 2 ok read [801]",
            "valid",
        ),
        (
            Set,
            "1 invoke add nil; 1 ok add 801; 2 invoke read nil; 2 ok read []",
            "stale-read",
        ),
        // A write without a response may have written any value.
        (
            Register,
            "1 invoke write nil; 3 invoke write nil; 1 ok write 801; 2 invoke read nil; 2 ok read 802",
            "the written values appear only in responses",
        ),
    ]);
}

#[test]
fn dequeue_may_return_a_batch() {
    let puts = "1 invoke enqueue 71; 1 ok enqueue 71; 1 invoke enqueue 72; 1 ok enqueue 72";
    for model in [FifoQueue, UnorderedQueue] {
        for (takes, expected) in [
            ("2 invoke dequeue nil; 2 ok dequeue [71 72]", "valid"),
            (
                "2 invoke dequeue nil; 2 ok dequeue [71 72]; 2 invoke dequeue nil; 2 ok dequeue [72]",
                "duplicate",
            ),
            ("2 invoke dequeue nil; 2 ok dequeue [73]", "thin-air"),
        ] {
            assert_verdicts(&[(model, &format!("{puts}; {takes}"), expected)]);
        }
    }
    let turned = format!("{puts}; 2 invoke dequeue nil; 2 ok dequeue [72 71]");
    assert_ne!(verdict_of(&checked(&events(&turned), FifoQueue)), "valid");
    assert_verdicts(&[(UnorderedQueue, &turned, "valid")]);
    // If lists are enqueued, a list is a single message.
    let lists = "1 invoke enqueue [71 72]; 1 ok enqueue [71 72]; 2 invoke dequeue nil; 2 ok dequeue [71 72]";
    assert_verdicts(&[(FifoQueue, lists, "valid")]);
}

#[test]
fn counters_and_sets_may_start_as_nil() {
    let add = "1 invoke add 6; 1 ok add 6";
    let read = "2 invoke read nil; 2 ok read";
    assert_verdicts(&[
        (Counter, &format!("{read} nil; {add}; {read} 6"), "valid"),
        (Counter, &format!("{add}; {read} nil"), "nonlinearizable"),
        (Set, &format!("{read} nil; {add}; {read} #{{6}}"), "valid"),
    ]);
}

/// Each object has its own registers, just as each row of a table has its own columns.
#[test]
fn transactions_may_be_on_one_of_several_objects() {
    let wrapped = |read: &str| {
        format!(
            "1 invoke put [5 [[:w :x 1] [:w :y 2]]]; 1 ok put [5 [[:w :x 1] [:w :y 2]]]; \
             2 invoke look [6 [[:r :x nil]]]; 2 ok look [6 [[:r :x nil]]]; \
             2 invoke look [5 nil]; 2 ok look [5 {read}]"
        )
    };
    assert_verdicts(&[
        (MultiRegister, &wrapped("[[:r :x 1] [:r :y 2]]"), "valid"),
        (
            MultiRegister,
            &wrapped("[[:r :x 1] [:r :y nil]]"),
            "nonlinearizable",
        ),
    ]);
    let fields = |row: u32| {
        format!(
            "{{:process 1, :type :invoke, :f :txn, :key 5, :value [[:w :x 1]]}}
             {{:process 1, :type :ok, :f :txn, :key 5, :value [[:w :x 1]]}}
             {{:process 2, :type :invoke, :f :txn, :key {row}, :value [[:r :x nil]]}}
             {{:process 2, :type :ok, :f :txn, :key {row}, :value [[:r :x 1]]}}"
        )
    };
    assert_eq!(verdict_of(&checked(&fields(5), MultiRegister)), "valid");
    assert_eq!(
        verdict_of(&checked(&fields(6), MultiRegister)),
        "nonlinearizable"
    );
}

/// Maps and sets are compared by content, both as values and as keys.
#[test]
fn maps_and_sets_have_no_order() {
    let lines = |written: &str, read: &str| {
        format!(
            "1 invoke write {written}; 1 ok write {written}; 2 invoke read nil; 2 ok read {read}"
        )
    };
    assert_verdicts(&[
        (
            Register,
            &lines("{:a 1, :b {:c 2, :d 3}}", "{:b {:d 3, :c 2}, :a 1}"),
            "valid",
        ),
        (Register, &lines("{:a 1, :b 2}", "{:b 1, :a 2}"), "thin-air"),
        (Register, &lines("#{[2 1] 7}", "#{7 [2 1]}"), "valid"),
        (Register, &lines("[1 2]", "[2 1]"), "thin-air"),
    ]);
    let text = "{:process 1, :type :invoke, :f :write, :key {:t 1, :r 2}, :value 4}
        {:process 1, :type :ok, :f :write, :key {:t 1, :r 2}, :value 4}
        {:process 2, :type :invoke, :f :read, :key {:r 2, :t 1}, :value nil}
        {:process 2, :type :ok, :f :read, :key {:r 2, :t 1}, :value nil}";
    assert_eq!(verdict_of(&checked(text, Register)), "stale-read");
}

#[test]
fn registers_accept_any_initial_value() {
    for (initial, held) in [
        ("green", "\"green\""),
        (":none", ":none"),
        ("none", ":none"),
        ("7", "7"),
        ("{:a 1, :b 2}", "{:b 2, :a 1}"),
        ("two words", "\"two words\""),
        ("nil", "nil"),
    ] {
        for model in [Register, KvMap] {
            let text = events(&format!(
                "1 invoke read nil; 1 ok read {held}; 1 invoke write 5; 1 ok write 5; 1 invoke read nil; 1 ok read 5"
            ));
            let options = Options::new(model);
            let report = check_holding(reader(&text), &options, initial).unwrap();
            assert_eq!(
                verdict_of(&report),
                "valid",
                "{model} {initial}: {report:#?}"
            );
            verified(&report.certificate().unwrap(), &text).unwrap();
            let other = check_holding(reader(&text), &options, "blue").unwrap();
            assert_ne!(verdict_of(&other), "valid", "{initial}");
            verified(&other.certificate().unwrap(), &text).unwrap();
        }
    }
    let text = events("1 invoke read nil; 1 ok read :unset; 1 invoke write 5; 1 ok write 5");
    let report = checked(&text, Register);
    let Outcome::Violated { finding, .. } = &report.parts[0].outcome else {
        panic!("{report:#?}")
    };
    assert!(
        finding.explanation.ends_with("pass --initial :unset"),
        "{finding:?}"
    );
}

/// Numbers and keywords may be read back as strings.
#[test]
fn values_read_back_as_strings_are_undecided() {
    for (model, lines) in [
        (
            Register,
            "1 invoke write 19; 1 ok write 19; 2 invoke read nil; 2 ok read \"19\"",
        ),
        (
            Register,
            "1 invoke write :red; 1 ok write :red; 2 invoke read nil; 2 ok read \"red\"",
        ),
        (
            KvMap,
            "1 invoke put [:k 19]; 1 ok put [:k 19]; 2 invoke get [:k nil]; 2 ok get [:k \"19\"]",
        ),
        (
            Set,
            "1 invoke add 19; 1 ok add 19; 2 invoke read nil; 2 ok read [\"19\"]",
        ),
        (
            FifoQueue,
            "1 invoke enqueue 19; 1 ok enqueue 19; 2 invoke dequeue nil; 2 ok dequeue \"19\"",
        ),
    ] {
        let text = events(lines);
        assert_verdicts(&[(model, lines, "--compare-as-text")]);
        let alike = || reader(&text).compare_as_text();
        let report = check(alike(), &Options::new(model)).unwrap();
        assert_eq!(verdict_of(&report), "valid", "{lines}");
        verified(&report.certificate().unwrap(), &text).unwrap();
        // Reads of values that were never written, either as strings or otherwise, are still violations.
        let other = text
            .replace("\"19\"", "\"18\"")
            .replace("\"red\"", "\"blue\"");
        assert!(
            ["thin-air", "nonlinearizable"].contains(&&verdict_of(&checked(&other, model))[..]),
            "{other}"
        );
    }
}

#[test]
fn rejects_values_in_unknown_fields() {
    let text = "{:process 1, :type :invoke, :f :write, :painted 1}
        {:process 1, :type :ok, :f :write, :painted 1}
        {:process 2, :type :invoke, :f :read}
        {:process 2, :type :ok, :f :read, :painted 7}";
    let error = check(reader(text), &Options::new(Register)).unwrap_err();
    let CheckError::NotOfModel {
        line: 1, reason, ..
    } = &error
    else {
        panic!("{error}")
    };
    assert!(reason.contains("\"painted\""), "{reason}");
    // A set read that returns a map from node names to elements is rejected.
    let nodes = events("1 invoke add 1; 1 ok add 1; 2 invoke read nil; 2 ok read {\"n1\" [1]}");
    check(reader(&nodes), &Options::new(Set)).unwrap_err();
}

//! Tests of which events are recognized as transactions, and of the isolation levels that a report lists.

use elle_rs::levels::Level;
use elle_rs::picture;
use elle_rs::transactions::{Model, Options};

use super::{check, events, reader, reasons, verdict};

/// A read that misses an earlier append is a violation, regardless of the function names.
#[test]
fn transactions_may_have_any_function_name() {
    let options = Options::new(Model::ListAppend, Level::StrictSerializable);
    for (put, get) in [("txn", "txn"), ("put-all", "group"), ("write", "read")] {
        let text = events(&format!(
            "4 invoke {put} [[:append 70 8]]
             4 ok {put} [[:append 70 8]]
             5 invoke {get} [[:r 70 nil]]
             5 ok {get} [[:r 70 []]]"
        ));
        let report = check(&text, &options).unwrap();
        assert_eq!(verdict(&report), "violated", "{put}, {get}");
        assert_eq!(report.outcome.counts.committed, 2);
    }
}

#[test]
fn rejects_non_transactions_with_line_number() {
    let options = Options::new(Model::RwRegister, Level::Serializable);
    for value in ["nil", "\"w 6 1\"", "9", "[6 1]", "{6 1}"] {
        let text = events(&format!("3 invoke put nil\n3 ok put {value}"));
        let error = check(&text, &options).expect_err(value).to_string();
        assert!(error.starts_with("line 2: "), "{value}: {error}");
        assert!(error.contains("[:w key value]"), "{value}: {error}");
    }
}

/// keyquake's own histories mix single-key operations with transactions.
#[test]
fn single_key_operations_are_skipped_and_counted() {
    let text = "{:process 1, :type :invoke, :f :write, :key 6, :value 2}
        {:process 2, :type :invoke, :f :txn, :value [[:r 5 nil]]}
        {:process 1, :type :ok, :f :write, :key 6, :value 2}
        {:process 2, :type :ok, :f :txn, :value [[:r 5 nil]]}";
    let options = Options::new(Model::RwRegister, Level::StrictSerializable);
    let report = check(text, &options).unwrap();
    assert_eq!(verdict(&report), "valid");
    assert!(
        report.notes[0].starts_with("skipped 1 single-key operation outside"),
        "{:?}",
        report.notes
    );
}

#[test]
fn invocation_may_omit_its_steps() {
    let options = Options::new(Model::RwRegister, Level::StrictSerializable);
    let read = "2 invoke read nil\n2 ok read [[:r 44 6]]";
    let written = events(&format!("1 invoke put nil\n1 ok put [[:w 44 6]]\n{read}"));
    assert_eq!(verdict(&check(&written, &options).unwrap()), "valid");
    // A transaction without a response may have written the value.
    for end in ["", "\n1 info put nil"] {
        let unknown = events(&format!("1 invoke put nil\n{read}{end}"));
        let report = check(&unknown, &options).unwrap();
        assert_eq!(verdict(&report), "undecided");
        assert!(reasons(&report).contains("no known transaction wrote"));
    }
    let late_steps = events(&format!("1 invoke put nil\n1 info put [[:w 44 6]]\n{read}"));
    assert_eq!(verdict(&check(&late_steps, &options).unwrap()), "valid");
    // Neither a read nor a failed transaction can have written the value.
    for other in ["1 invoke read nil", "1 invoke put nil\n1 fail put nil"] {
        let text = events(&format!("{other}\n{read}"));
        assert_eq!(verdict(&check(&text, &options).unwrap()), "violated");
    }
}

/// The second transaction saw only one of the first transaction's two writes.
const TORN_READ: &str = "1 ok txn [[:w 81 3] [:w 82 4]]\n2 ok txn [[:r 82 4] [:r 81 nil]]";

#[test]
fn checks_completions_without_invocations() {
    let at = |level| Options::new(Model::RwRegister, level);
    let report = check(&events(TORN_READ), &at(Level::Serializable)).unwrap();
    assert_eq!(verdict(&report), "violated");
    assert!(
        reasons(&report).contains("completed at line 2"),
        "{}",
        reasons(&report)
    );
    let certificate = report.certificate.unwrap();
    let diagram = picture::draw(&certificate, reader(&events(TORN_READ))).unwrap();
    assert!(diagram.contains("[:r 81 nil]"), "{diagram}");

    // Only real-time order could forbid this stale read, and the start times are unknown.
    let late = events("1 ok txn [[:w 81 3]]\n2 ok txn [[:r 81 nil]]");
    assert_eq!(
        verdict(&check(&late, &at(Level::Serializable)).unwrap()),
        "valid"
    );
    let report = check(&late, &at(Level::StrictSerializable)).unwrap();
    assert_eq!(verdict(&report), "undecided");
    assert!(reasons(&report).contains("check serializable"));

    // Process order is trusted only if the history has more than one process.
    let own = "1 ok txn [[:w 81 3]]\n1 ok txn [[:r 81 nil]]";
    let session = at(Level::StrongSessionSerializable);
    let several = events(&format!("{own}\n2 ok txn [[:r 81 3]]"));
    assert_eq!(verdict(&check(&several, &session).unwrap()), "violated");
    assert_eq!(
        verdict(&check(&events(own), &session).unwrap()),
        "undecided"
    );
}

/// A process's first completion may belong to an invocation from before the start of the history. Any later completion
/// without an invocation is an error.
#[test]
fn one_completion_without_its_invocation_is_an_error() {
    let options = Options::new(Model::RwRegister, Level::Serializable);
    let paired = "3 invoke txn [[:w 9 9]]\n3 ok txn [[:w 9 9]]";
    for text in [
        format!("{TORN_READ}\n{TORN_READ}\n{paired}"),
        format!("{paired}\n3 ok txn [[:r 9 9]]"),
    ] {
        let error = check(&events(&text), &options).unwrap_err();
        assert!(error.to_string().contains("never invoked"), "{error}");
    }
    let named =
        "teller invoke txn [[:r 9 nil]]\nteller ok txn [[:r 9 nil]]\nteller ok txn [[:r 9 nil]]";
    let error = check(&events(named), &options).unwrap_err().to_string();
    assert!(
        error.starts_with("line 3: process teller completes"),
        "{error}"
    );
}

#[test]
fn vacuous_histories_have_a_reason() {
    let vacuous = |model, lines: &str| {
        let options = Options::new(model, Level::SnapshotIsolation);
        let report = check(&events(lines), &options).unwrap();
        (verdict(&report), report.vacuous.unwrap_or_default())
    };
    let (_, reason) = vacuous(
        Model::ListAppend,
        "1 invoke txn [[:append 2 5]]\n1 ok txn [[:append 2 5]]",
    );
    assert!(reason.contains("no transaction read"), "{reason}");
    let one_by_one = "1 invoke txn [[:w 2 5]]\n1 ok txn [[:w 2 5]]\n1 invoke txn [[:r 2 nil]]\n1 ok txn [[:r 2 5]]";
    assert_eq!(
        vacuous(Model::RwRegister, one_by_one),
        ("valid", String::new())
    );
    let (_, reason) = vacuous(Model::LongFork, one_by_one);
    assert!(reason.contains("group"), "{reason}");
    let group = format!(
        "{one_by_one}\n1 invoke txn [[:r 2 nil] [:r 3 nil]]\n1 ok txn [[:r 2 5] [:r 3 nil]]"
    );
    assert_eq!(vacuous(Model::LongFork, &group), ("valid", String::new()));
    assert_eq!(
        vacuous(Model::RwRegister, "1 invoke txn []\n1 ok txn []").0,
        "undecided"
    );
}

/// `may_hold` lists only levels that were checked and that no anomaly rules out.
#[test]
fn may_hold_excludes_unchecked_levels() {
    let may_hold = |lines: &str, level| {
        let report = check(&events(lines), &Options::new(Model::RwRegister, level)).unwrap();
        report.outcome.ruled.may_hold
    };
    let skew = "1 invoke txn [[:r 5 nil] [:w 6 1]]\n2 invoke txn [[:r 6 nil] [:w 5 2]]
        1 ok txn [[:r 5 nil] [:w 6 1]]\n2 ok txn [[:r 6 nil] [:w 5 2]]";
    assert_eq!(may_hold(skew, Level::Serializable), ["snapshot-isolation"]);
    let thin_air = "1 invoke txn [[:r 5 nil]]\n1 ok txn [[:r 5 17]]";
    assert!(may_hold(thin_air, Level::StrictSerializable).is_empty());
    assert_eq!(may_hold(TORN_READ, Level::Serializable), ["read-committed"]);
    let undecided = "1 invoke txn [[:r 5 nil]]";
    assert!(may_hold(undecided, Level::StrictSerializable).is_empty());
}

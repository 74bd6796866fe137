//! Tests of OBJ, which checks objects other than registers and lists.

use std::fs;
use std::path::Path;

use elle_rs::history::{Event, Phase, PhaseEvent};
use keyquake_invariants::ObjectModel;
use keyquake_judge::{
    Expectations, InvariantVerdict, ObjectHistory, Verdict, Violation, check_objects,
};
use keyquake_record::{Observations, RecordedRun, StarvedTime};

pub fn history(model: &str, path: &Path, workload: &'static str) -> ObjectHistory {
    ObjectHistory {
        workload,
        path: path.to_owned(),
        name: "histories/2.jsonl".to_owned(),
        model: ObjectModel::parse(model).unwrap(),
        total: (model == "bank").then_some(200),
    }
}

pub fn check_model(model: &str, path: &Path) -> Vec<InvariantVerdict> {
    check_objects(
        &[history(model, path, "numbers")],
        &[START],
        &expectations(),
    )
    .invariants
}

fn check_with_starvation(
    model: &str,
    path: &Path,
    starved: Vec<StarvedTime>,
) -> Vec<InvariantVerdict> {
    let run = RecordedRun {
        events: vec![START],
        is_whole: true,
        observations: Observations {
            starved,
            ..Observations::default()
        },
        ..RecordedRun::default()
    };
    let histories = [history(model, path, "numbers")];
    let checked = keyquake_judge::check(&run, &histories, Default::default, &expectations());
    checked.unwrap().judgement.invariants
}

const START: Event = Event::Phase(PhaseEvent {
    index: 0,
    time_ns: 0,
    phase: Phase::Main,
});

fn expectations() -> Expectations {
    Expectations {
        min_ok_per_workload: 2,
        min_contended_per_workload: 0,
        members: Some(3),
        has_objects: true,
        ..Expectations::new(Default::default())
    }
}

fn check_availability(path: &Path) -> Option<InvariantVerdict> {
    let invariants = check_with_starvation("set", path, Vec::new());
    invariants.into_iter().find(|one| one.id == "AVAIL")
}

/// Formats sequential operations as a history. Each has a function, an argument, an outcome, and the remaining fields
/// of its completion.
pub fn lines(operations: &[(&str, &str, &str, &str)]) -> String {
    let mut lines = String::new();
    for (index, (f, argument, kind, more)) in operations.iter().enumerate() {
        let head = format!(r#""process":{index},"node":"n1","f":"{f}""#);
        let (first, second) = (2 * index, 2 * index + 1);
        lines +=
            &format!("{{\"index\":{first},{head},\"type\":\"invoke\",\"value\":{argument}}}\n");
        lines += &format!("{{\"index\":{second},{head},\"type\":\"{kind}\",{more}}}\n");
    }
    lines
}

#[test]
fn adds_up_the_statistics_of_workloads_with_the_same_name() {
    let directory = tempfile::tempdir().unwrap();
    let add = ("add", "1", "ok", r#""value":true"#);
    let read = ("read", "null", "ok", r#""value":[1]"#);
    let histories = [("2", &[add, read][..]), ("3", &[add, read, read])].map(|(name, all)| {
        let path = directory.path().join(name).with_extension("jsonl");
        fs::write(&path, lines(all)).unwrap();
        history("set", &path, "numbers")
    });
    let stats = &check_objects(&histories, &[START], &expectations()).stats["numbers"];
    assert_eq!((stats.ok, stats.ok_reads, stats.ok_writes), (5, 3, 2));
}

#[test]
fn each_model_detects_violations_and_names_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    let empty_read = ("read", "null", "ok", r#""value":[]"#);
    let there = ("read", "null", "ok", r#""value":[1]"#);
    let add = ("add", "1", "ok", r#""value":true"#);
    let total = |sum| {
        let value = format!(r#""value":{{"1":100,"2":{sum}}}"#);
        lines(&[
            (
                "transfer",
                r#"{"from":1,"to":2,"amount":5}"#,
                "ok",
                r#""value":null"#,
            ),
            ("read", "null", "ok", &value),
            ("read", "null", "ok", &value),
        ])
    };
    let corrupt = (
        "read",
        "null",
        "ok",
        r#""value":[1],"error":"corrupt-value: x""#,
    );
    for (model, text, expected) in [
        ("set", lines(&[add, there, there]), Verdict::Valid),
        ("set", lines(&[add, there, empty_read]), Verdict::Violated),
        ("set", lines(&[add, there, corrupt]), Verdict::Violated),
        ("set", lines(&[add]), Verdict::Inconclusive),
        ("bank", total(100), Verdict::Valid),
        ("bank", total(99), Verdict::Violated),
        ("counter", lines(&[add, corrupt]), Verdict::Violated),
        ("counter", lines(&[add, there]), Verdict::Inconclusive),
    ] {
        fs::write(&path, &text).unwrap();
        let invariants = check_model(model, &path);
        let worst = invariants.iter().max_by_key(|one| one.verdict).unwrap();
        assert_eq!(worst.verdict, expected, "{model}: {text}{invariants:#?}");
        for violation in &worst.findings {
            assert!(violation.explanation.starts_with("numbers: "));
            assert_eq!(
                violation.location.file.as_deref(),
                Some("histories/2.jsonl")
            );
            assert_eq!(violation.history.as_deref(), Some("histories/2.jsonl"));
            // A violation identifies each operation by the index of its invocation. Invocations have even indices here.
            assert!(violation.ops.iter().all(|op| op % 2 == 0), "{violation:?}");
            assert!(violation.explanation.ends_with("; see histories/2.jsonl"));
        }
    }
    let missing = &check_model("set", &directory.path().join("3.jsonl"))[0];
    assert_eq!(missing.verdict, Verdict::Inconclusive);
}

#[test]
fn a_duplicate_element_explains_only_the_wrong_sizes() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    let add = |element| ("add", element, "ok", r#""value":null"#);
    // `twice` reports the duplicate in the format that older versions of keyquake wrote.
    let twice = r#""value":[1,2],"error":"duplicate-elements: element 2 is there 2 times""#;
    let more = r#""value":[1,2],"error":"duplicate-elements 2: any message""#;
    let length = ("size", "null", "ok", r#""value":3"#);
    let known = [
        add("1"),
        add("2"),
        ("read", "null", "ok", twice),
        length,
        ("read", "null", "ok", more),
    ];
    let findings = |operations: &[(&str, &str, &str, &str)]| {
        fs::write(&path, lines(operations)).unwrap();
        let invariants = check_model("set", &path);
        let objects = invariants.into_iter().find(|one| one.id == "OBJ").unwrap();
        assert_eq!(objects.verdict, Verdict::Violated);
        let named = objects
            .findings
            .into_iter()
            .map(|one| (one.anomaly, one.ops));
        named.collect::<Vec<_>>()
    };
    let duplicate = ("duplicate-elements".to_owned(), vec![4]);
    assert_eq!(findings(&known), std::slice::from_ref(&duplicate));
    // A missing element is a separate violation.
    let incomplete_read = ("read", "null", "ok", r#""value":[2]"#);
    let found = findings(&[&known[..], &[incomplete_read]].concat());
    assert_eq!(found.len(), 2, "{found:?}");
    assert_eq!(found[0], duplicate);
}

#[test]
fn names_the_node_that_lost_an_element() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    let entry = |process, node, f, value: &str, response: &str| {
        let head = format!(r#""key":5,"process":{process},"node":"{node}","f":"{f}""#);
        format!(
            "{{{head},\"type\":\"invoke\",\"value\":{value}}}\n{{{head},\"type\":\"ok\",\"value\":{response}}}\n"
        )
    };
    let all = [
        entry(1, "n1", "add", "1", "1"),
        entry(2, "n2", "add", "2", "2"),
        entry(3, "n3", "read", "null", "[1]"),
        entry(4, "n1", "read", "null", "[1,2]"),
        // A node that lagged and then caught up has lost nothing.
        entry(5, "n2", "read", "null", "[]"),
        entry(6, "n2", "read", "null", "[2,1]"),
    ];
    let lost = |text: String| {
        fs::write(&path, text).unwrap();
        let objects = check_model("set", &path)
            .into_iter()
            .find(|one| one.id == "OBJ")
            .unwrap();
        assert_eq!(objects.verdict, Verdict::Violated);
        let findings = objects.findings.into_iter();
        let lost = findings.filter(|one| one.anomaly == "lost-element");
        lost.map(|one| (one.ops, one.explanation))
            .collect::<Vec<_>>()
    };
    let found = lost(all.concat());
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(found[0].0, [2, 4]);
    let expected =
        "numbers: n3 lost 1 element, starting with element 2 of set 5. It was added before";
    assert!(found[0].1.starts_with(expected), "{found:?}");
    // If the history contains other operations, the elements may have been removed legitimately.
    let removes = entry(7, "n1", "contains", "9", "false");
    assert_eq!(lost(all.concat() + &removes), []);
}

#[test]
fn names_a_single_unserved_command() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    let mut text = String::new();
    for number in 0..40_u64 {
        let (ns, command, kind) = match number % 2 {
            0 => (number * 400_000_000, "GET", "ok"),
            _ => (number * 400_000_000, "TYPE", "fail"),
        };
        for (kind, ns) in [("invoke", ns), (kind, ns + 1)] {
            text += &format!(
                "{{\"time\":{ns},\"process\":{number},\"node\":\"n2\",\"type\":\"{kind}\",\
                 \"f\":\"contains\",\"value\":1,\"command\":\"{command}\"}}\n"
            );
        }
    }
    fs::write(&path, &text).unwrap();
    let unavailable = check_availability(&path);
    let findings = unavailable.expect("TYPE never succeeds").findings;
    let explanations: Vec<_> = findings.iter().map(|one| &one.explanation).collect();
    assert_eq!(explanations.len(), 1, "{explanations:#?}");
    assert_eq!(findings[0].history.as_deref(), Some("histories/2.jsonl"));
    let stored = Violation {
        history: None,
        explanation: "no TYPE (read of the numbers workload) succeeded".to_owned(),
        ..findings[0].clone()
    };
    for (workload, expected) in [("numbers", Some(0)), ("names", None)] {
        let history = history("set", &path, workload);
        assert_eq!(ObjectHistory::position(&[history], &stored), expected);
    }
    let expected = "the cluster served no TYPE requests";
    assert!(explanations[0].starts_with(expected), "{explanations:#?}");
}

#[test]
fn an_eventually_consistent_read_may_lag_by_the_recovery_bound() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    // Each entry is the time in seconds, the function, the value and the outcome.
    let written = [
        (1, "write", 1, "ok"),
        (2, "write", 2, "ok"),
        (2, "write", 3, "fail"),
    ];
    for (at, value, expected) in [
        (2, "1", None),
        (3, "1", None),
        (3, "null", None),
        (20, "2", None),
        (20, "1", Some("stale-read")),
        (20, "null", Some("stale-read")),
        (20, "3", Some("dirty-read")),
        (20, "4", Some("thin-air")),
    ] {
        let mut text = String::new();
        let read = (at, "read", 0, "ok");
        for (number, (second, f, value_written, kind)) in
            written.into_iter().chain([read]).enumerate()
        {
            for (step, kind) in ["invoke", kind].into_iter().enumerate() {
                let ns = second * 1_000_000_000 + step;
                let value = match f {
                    "write" => value_written.to_string(),
                    _ => value.to_owned(),
                };
                text += &format!(
                    "{{\"time\":{ns},\"process\":{number},\"node\":\"n2\",\"type\":\"{kind}\",\
                     \"f\":\"{f}\",\"key\":1,\"value\":{value}}}\n"
                );
            }
        }
        fs::write(&path, &text).unwrap();
        let invariants = check_model("late-reads", &path);
        let object = invariants.iter().find(|one| one.id == "OBJ").unwrap();
        let anomaly = object
            .findings
            .first()
            .map(|violation| violation.anomaly.as_str());
        assert_eq!(anomaly, expected, "{value} at {at} s: {}", object.reason);

        // CPU starvation can explain a stale value, but not one that was never written.
        let starved = StarvedTime {
            from_ns: 0,
            until_ns: 30_000_000_000,
        };
        let invariants = check_with_starvation("late-reads", &path, vec![starved]);
        let discounted = invariants.iter().find(|one| one.id == "OBJ").unwrap();
        let verdict = match expected {
            Some("stale-read") => Verdict::Inconclusive,
            _ => object.verdict,
        };
        assert_eq!(discounted.verdict, verdict, "{value} at {at} s");
    }
}

#[test]
fn a_kind_of_operation_that_is_no_longer_served_is_unavailable() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    let served = |until_s: u64| {
        let mut text = String::new();
        for second in 0..15 {
            let ns = second * 1_000_000_000;
            let kind = if second < until_s { "ok" } else { "info" };
            for (kind, ns) in [("invoke", ns), (kind, ns + 1)] {
                text += &format!(
                    "{{\"time\":{ns},\"process\":{second},\"node\":\"n2\",\"type\":\"{kind}\",\
                     \"f\":\"add\",\"value\":{second}}}\n"
                );
            }
        }
        fs::write(&path, &text).unwrap();
        check_availability(&path)
    };
    assert_eq!(served(15).unwrap().verdict, Verdict::Valid);
    let unavailable = served(2).expect("nothing succeeds for 13 s");
    let explanation = &unavailable.findings[0].explanation;
    let expected = "the cluster served no writes for 12 s between 2 s and 14 s";
    assert!(explanation.starts_with(expected), "{explanation}");
}

fn set_findings(operations: &[(&str, &str, &str, &str)]) -> Vec<Violation> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines(operations)).unwrap();
    check_model("set", file.path())
        .into_iter()
        .flat_map(|one| one.findings)
        .collect()
}

#[test]
fn phantoms_and_stale_reads_of_one_set_are_all_reported() {
    let mut operations = vec![
        ("add", "1", "ok", r#""value":true"#),
        ("read", "null", "ok", r#""value":[]"#),
        ("add", "2", "ok", r#""value":false"#),
        ("read", "null", "ok", r#""value":[1,2,9]"#),
    ];
    let anomalies =
        |findings: Vec<Violation>| Vec::from_iter(findings.into_iter().map(|one| one.anomaly));
    assert_eq!(
        anomalies(set_findings(&operations)),
        ["duplicate-write", "thin-air", "stale-read"]
    );
    // A removal requires a search, which stops at the stale read.
    operations.push(("remove", "1", "ok", r#""value":true"#));
    assert_eq!(
        anomalies(set_findings(&operations)),
        ["nonlinearizable", "duplicate-write", "thin-air"]
    );
}

#[test]
fn an_add_that_was_applied_twice_is_described_as_an_add() {
    let findings = set_findings(&[
        ("add", "2", "ok", r#""value":false"#),
        ("read", "null", "ok", r#""value":[2]"#),
    ]);
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert_eq!(findings[0].anomaly, "duplicate-write");
    let text = &findings[0].explanation;
    assert!(
        text.contains("add of 2 (reported as already present)"),
        "{text}"
    );
}

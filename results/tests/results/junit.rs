//! Tests of the JUnit XML and the terminal summary.

use super::support;
use std::path::Path;

use keyquake_judge::{Judgement, Verdict};
use keyquake_results::Report;
use quick_xml::Reader;
use quick_xml::events::Event as Xml;

fn report(judgement: &Judgement) -> Report {
    Report::build(
        &support::run_info(42),
        "",
        support::history(450).into_iter(),
        judgement,
    )
}

/// Returns every element of the document with its attributes, in order. Panics if an end tag does not match.
fn elements(xml: &str) -> Vec<(String, String)> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().check_end_names = true;
    let mut found = Vec::new();
    loop {
        match reader.read_event().expect("well-formed XML") {
            Xml::Start(tag) | Xml::Empty(tag) => {
                let attributes: Vec<String> = tag
                    .attributes()
                    .map(|attribute| attribute.expect("a well-formed attribute"))
                    .map(|one| format!("{}={}", one.key.as_ref(), one.value))
                    .collect();
                found.push((tag.name().as_ref().to_owned(), attributes.join(" ")));
            }
            Xml::Eof => return found,
            _ => {}
        }
    }
}

fn count(elements: &[(String, String)], name: &str) -> usize {
    elements
        .iter()
        .filter(|(element, _)| element == name)
        .count()
}

#[test]
fn each_invariant_is_a_test_case() {
    let valid = elements(&report(&support::valid()).junit);
    assert_eq!(
        (
            count(&valid, "testcase"),
            count(&valid, "failure"),
            count(&valid, "error")
        ),
        (7, 0, 0)
    );

    let finding = support::finding("stale-read", vec![3, 9], "read after overwrite");
    let violated = report(&support::violated(vec![finding])).junit;
    let found = elements(&violated);
    assert_eq!(
        (
            count(&found, "testcase"),
            count(&found, "failure"),
            count(&found, "error")
        ),
        (7, 1, 0)
    );
    assert!(violated.contains("read after overwrite") && violated.contains("[3, 9]"));

    let inconclusive = elements(&report(&support::inconclusive()).junit);
    assert_eq!(
        (
            count(&inconclusive, "failure"),
            count(&inconclusive, "error")
        ),
        (0, 1)
    );
}

#[test]
fn unexercised_invariant_is_skipped() {
    let mut judgement = support::valid();
    judgement.invariants[4].exercised = Some(0);
    let found = elements(&report(&judgement).junit);
    assert_eq!(count(&found, "skipped"), 1);
    let (root, suite) = (&found[0].1, &found[1].1);
    assert!(!root.contains("skipped"), "{root}");
    assert!(suite.contains("skipped=1"), "{suite}");
}

/// The attributes that Jenkins' xUnit schema (junit-10) allows. Any other attribute makes it reject the whole file.
const KNOWN: [(&str, &[&str]); 7] = [
    (
        "testsuites",
        &["name", "time", "tests", "failures", "errors"],
    ),
    (
        "testsuite",
        &[
            "name",
            "tests",
            "failures",
            "errors",
            "time",
            "skipped",
            "timestamp",
            "id",
        ],
    ),
    ("properties", &[]),
    ("property", &["name", "value"]),
    ("testcase", &["name", "time", "classname"]),
    ("failure", &["type", "message"]),
    ("error", &["type", "message"]),
];

#[test]
fn conforms_to_jenkins_schema() {
    let finding = support::finding("stale-read", vec![3], "read after overwrite");
    for judgement in [support::violated(vec![finding]), support::inconclusive()] {
        let junit = report(&judgement).junit;
        let mut reader = Reader::from_str(&junit);
        let mut seen = 0;
        loop {
            match reader.read_event().unwrap() {
                Xml::Start(tag) | Xml::Empty(tag) => {
                    let name = tag.name().as_ref().to_owned();
                    let known = KNOWN.iter().find(|(element, _)| *element == name);
                    let (_, attributes) = known.unwrap_or_else(|| panic!("<{name}>"));
                    for attribute in tag.attributes() {
                        let key = attribute.unwrap().key;
                        let key = key.as_ref();
                        assert!(attributes.contains(&key), "<{name} {key}>");
                    }
                    seen += 1;
                }
                Xml::Eof => break,
                _ => {}
            }
        }
        assert!(seen > 10);
    }
}

#[test]
fn case_names_differ_between_runs() {
    let names = |seed| {
        let run = support::run_info(seed);
        let report = Report::build(
            &run,
            "",
            support::history(450).into_iter(),
            &support::valid(),
        );
        let cases = elements(&report.junit).into_iter();
        cases
            .filter(|(element, _)| element == "testcase")
            .collect::<Vec<_>>()
    };
    let (one, other) = (names(42), names(43));
    assert_eq!(one.len(), 7);
    assert!(one.iter().all(|case| !other.contains(case)));
    assert!(
        one.iter()
            .enumerate()
            .all(|(at, case)| !one[..at].contains(case))
    );
}

#[test]
fn non_valid_run_fails_without_invariants() {
    for (verdict, name) in [
        (Verdict::Inconclusive, "error"),
        (Verdict::Violated, "failure"),
    ] {
        let found = elements(&report(&support::judgement(verdict, vec![])).junit);
        assert_eq!(count(&found, name), 1);
    }
}

#[test]
fn seed_and_command_are_properties() {
    let found = elements(&report(&support::valid()).junit);
    let has = |text: &str| {
        found
            .iter()
            .any(|(name, attributes)| name == "property" && attributes.contains(text))
    };
    assert!(has("name=seed value=42"));
    assert!(has("keyquake run --seed 42"));
}

#[test]
fn the_terminal_shows_verdict_findings_report_and_command() {
    let findings =
        (0..5).map(|n| support::finding("stale-read", vec![n], "line one\nline two\u{1b}[2J"));
    let summary = report(&support::violated(findings.collect()))
        .summary
        .with_report(Path::new("runs/x/report.html"));
    let text = summary.to_string();
    assert!(text.starts_with("VIOLATED"), "{text}");
    assert!(text.contains("stale-read: line one line two"), "{text}");
    assert!(
        text.contains("and 2 more violations in the report"),
        "{text}"
    );
    assert!(text.contains("6 of 6 faults proven"), "{text}");
    assert!(text.ends_with("repeat  keyquake run --seed 42 --time 30s --nodes 3 --workload register,append --faults kill,pause,partition\n"));
    assert!(text.contains("report  runs/x/report.html"));
    assert!(
        !text.contains('\u{1b}'),
        "control characters from the store reached the terminal"
    );
    assert_eq!(
        text.lines().filter(|line| line.contains(" valid ")).count(),
        6
    );
}

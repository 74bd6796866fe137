//! Tests that the report page is well-formed, complete and small, and that it escapes all text from a store.

use super::support;
use std::fs;
use std::path::Path;

use elle_rs::history::{Action, Event, FaultEvent, FaultStep, Kind};
use html5gum::{Token, Tokenizer};
use keyquake_invariants::ObjectModel;
use keyquake_judge::{
    Consequence, FindingName, Judgement, ObjectHistory, RootCause, Severity, Verdict, Violation,
};
use keyquake_results::{Report, ReportSources};

const VOID: [&str; 4] = ["meta", "br", "hr", "img"];

fn page(events: Vec<Event>, judgement: &Judgement) -> String {
    Report::build(
        &support::run_info(42),
        &support::plan(),
        events.into_iter(),
        judgement,
    )
    .html
}

/// Tokenizes a page like a browser, and asserts that elements are closed in order and IDs are unique. Returns the
/// text outside `style` elements.
pub fn checked(html: &str) -> String {
    let (mut open, mut ids, mut text) = (Vec::new(), Vec::new(), String::new());
    for token in Tokenizer::new(html) {
        let Ok(token) = token;
        match token {
            Token::StartTag(tag) => {
                let name = String::from_utf8_lossy(&tag.name).into_owned();
                for (attribute, value) in &tag.attributes {
                    let attribute = String::from_utf8_lossy(attribute).into_owned();
                    let value = String::from_utf8_lossy(value).into_owned();
                    assert!(
                        !attribute.starts_with("on") && attribute != "src",
                        "{name} has {attribute}"
                    );
                    if attribute == "href" {
                        assert!(value.starts_with('#'), "{name} links to {value}");
                    }
                    if attribute == "id" {
                        assert!(!ids.contains(&value), "id {value} twice");
                        ids.push(value);
                    }
                }
                assert!(
                    !["script", "link", "iframe", "object", "base"].contains(&name.as_str()),
                    "{name}"
                );
                if !VOID.contains(&name.as_str()) && !tag.self_closing {
                    open.push(name);
                }
            }
            Token::EndTag(tag) => {
                let name = String::from_utf8_lossy(&tag.name).into_owned();
                assert_eq!(
                    open.pop().as_ref(),
                    Some(&name),
                    "closed in the wrong order"
                );
            }
            Token::String(string) if open.last().is_none_or(|name| name != "style") => {
                text.push_str(&String::from_utf8_lossy(&string));
                text.push(' ');
            }
            Token::Error(error) => panic!("not HTML: {error:?}"),
            _ => {}
        }
    }
    assert!(open.is_empty(), "left open: {open:?}");
    text
}

#[test]
fn a_page_shows_the_verdicts_and_their_reasons() {
    let events = support::history(450);
    let html = page(events.clone(), &support::valid());
    let text = checked(&html);
    for expected in [
        "Valid",
        "Invariants: 7 passed.",
        "LIN",
        "SELF-NONEMPTY",
        "5412 operations on 8 keys linearize",
    ] {
        assert!(text.contains(expected), "{expected} is missing");
    }
    for expected in [
        "signal 9, by us",
        "partition-majority-ring n1 n2 n3",
        "effective, healed",
        "6 of 6",
    ] {
        assert!(text.contains(expected), "{expected} is missing");
    }
    for expected in [
        "timeout: no answer within 3s",
        "6.1.0-40-amd64",
        "--seed 42",
        "target = \"leader\"",
    ] {
        assert!(text.contains(expected), "{expected} is missing");
    }
    // The counts in the table must match the history.
    let reads = events.iter().filter(|event| {
        matches!(event, Event::Op(op) if op.kind == Kind::Invoke && matches!(op.action, Action::Read { .. }))
    });
    assert!(
        text.contains(&format!(
            "read {}",
            keyquake_record::grouped(reads.count() as u64)
        )),
        "the table of kinds is wrong"
    );
}

#[test]
fn a_finding_is_shown_with_its_operations() {
    let explanation = "read of 7 by process 0 began after the write of 8 had completed";
    let judgement = support::violated(vec![support::finding(
        "stale-read",
        vec![0, 999_999],
        explanation,
    )]);
    let html = page(support::one_operation(), &judgement);
    let text = checked(&html);
    for expected in [
        "Violated",
        "LIN (Linearizability) is violated: 1 violation.",
        "stale-read",
        explanation,
        "read key 1 → 7",
    ] {
        assert!(text.contains(expected), "{expected} is missing");
    }
    assert!(text.contains("1 operation of this violation is missing from the history"));
    assert!(html.contains("Timeline of 1 operation by process"));
    assert!(text.contains("0.005000 s") && text.contains("0.007000 s"));
}

/// Writes a counter history with a successful read, a failed read, and an increment that never completes.
fn counters(dir: &Path) -> ObjectHistory {
    let lines = [
        r#"{"f":"read","key":9,"node":"n2","process":4,"time":5000000,"type":"invoke","value":null}"#,
        r#"{"f":"add-and-get","key":9,"node":"n1","process":5,"time":6000000,"type":"invoke","value":1}"#,
        r#"{"f":"read","key":9,"node":"n2","process":4,"time":8000000,"type":"ok","value":77}"#,
        r#"{"f":"read","key":9,"node":"n3","process":6,"time":9000000,"type":"invoke","value":null}"#,
        r#"{"error":"no leader","f":"read","key":9,"node":"n3","process":6,"time":9500000,"type":"fail","value":null}"#,
    ];
    let path = dir.join("1.jsonl");
    fs::write(&path, lines.join("\n")).expect("a history");
    ObjectHistory {
        workload: "counter",
        path,
        name: "histories/1.jsonl".to_owned(),
        model: ObjectModel::Counter,
        total: None,
    }
}

#[test]
fn finding_shows_operations_of_its_own_workload() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let sources = ReportSources {
        objects: vec![counters(dir.path())],
        ..ReportSources::default()
    };
    let of_register = support::finding("stale-read", vec![0], "a register");
    let of_counter = Violation {
        history: Some("histories/1.jsonl".to_owned()),
        ..support::finding("nonlinearizable", vec![0], "a counter (line 1)")
    };
    // Older verdicts have no `history` field.
    let mut stored = support::finding("nonlinearizable", vec![0], "a counter (line 1)");
    stored.location.file = Some("histories/1.jsonl".to_owned());
    let about = "no read of the counter workload succeeded";
    let unavailable = support::finding("unavailable", vec![0], about);
    for finding in [of_counter, stored, unavailable] {
        let judgement = support::violated(vec![of_register.clone(), finding]);
        let report = Report::build_with(
            &support::run_info(1),
            &support::plan(),
            support::one_operation().into_iter(),
            &judgement,
            &sources,
        );
        let text = checked(&report.html);
        let (register, counter) = text
            .split_once("Operations involved, in histories/1.jsonl")
            .expect("a caption with the file");
        assert!(register.contains("read key 1 → 7"), "{register}");
        let row = "Line Process Node Operation Outcome Started Completed 1 4 n2 read key 9 → 77 ok 0.005000 s 0.008000 s";
        assert!(counter.trim_start().starts_with(row), "{counter:.300}");
        // The totals include all workloads: one register operation and three counter operations.
        for expected in [
            "Operations 4 50.0 % ok",
            "Failed 1",
            "Indeterminate 1",
            "counter add and get 1 0 0 0",
            "1 fail counter no leader",
        ] {
            assert!(text.contains(expected), "{expected} is missing in {text}");
        }
        assert!(report.html.contains("counter: throughput and latency over"));
    }
}

#[test]
fn charts_are_readable_without_style_sheet() {
    let html = page(support::history(450), &support::valid());
    let stale = support::violated(vec![support::finding("stale-read", vec![0], "a read")]);
    let html = html + &page(support::one_operation(), &stale);
    let shapes = ["<rect ", "<path ", "<text "];
    let mut seen = 0;
    for shape in shapes.iter().flat_map(|shape| html.split(shape).skip(1)) {
        let (attributes, _) = shape.split_once('>').expect("a complete tag");
        let has = |name: &str| attributes.contains(&format!(" {name}=\""));
        assert!(
            has("fill") || has("stroke"),
            "the shape has no color: {attributes}"
        );
        assert!(!attributes.contains("var("), "{attributes}");
        seen += 1;
    }
    assert!(seen > 100, "{seen}");
}

#[test]
fn header_names_build_and_seeded_bug() {
    let mut run = support::run_info(1);
    run.bugs = vec!["lost-increments".to_owned()];
    let events = support::one_operation().into_iter();
    let report = Report::build(&run, &support::plan(), events, &support::valid());
    let text = checked(&report.html);
    let (head, _) = text.split_once("Valid").expect("the verdict");
    assert!(head.contains("seeded bug lost-increments"), "{head}");
    assert!(head.contains("sha256:9f86d081884c "), "{head}");
    let summary = report.summary.to_string();
    let first = summary.lines().next().expect("a headline");
    assert!(first.ends_with("seeded bug lost-increments"), "{first}");
}

#[test]
fn an_inconclusive_run_never_reads_as_a_pass() {
    let mut events = support::history(450);
    for event in &mut events {
        if let Event::Fault(fault) = event
            && fault.step == FaultStep::Effective
        {
            fault.step = FaultStep::Ineffective;
        }
    }
    let text = checked(&page(events, &support::inconclusive()));
    for expected in [
        "Inconclusive",
        "This is not a pass",
        "is inconclusive: fault 2",
        "no effect",
        "0 of 6",
    ] {
        assert!(text.contains(expected), "{expected} is missing");
    }
}

#[test]
fn escapes_text_from_store() {
    let hostile =
        "</style></svg><script>alert('\"&')</script><img src=x onerror=alert(1)>\u{0}\u{202e}";
    let read = Action::Read {
        key: 1,
        value: None,
    };
    let mut events = vec![
        support::op(0, 1, 0, Kind::Invoke, read.clone(), None),
        support::op(1, 2, 0, Kind::Fail, read, Some(hostile)),
    ];
    let fault = support::history(450)
        .into_iter()
        .find(|event| matches!(event, Event::Fault(_)));
    if let Some(Event::Fault(mut fault)) = fault {
        fault.name = hostile.to_owned();
        fault.evidence = hostile.to_owned();
        events.push(Event::Fault(fault));
    }
    let judgement = support::judgement(
        Verdict::Violated,
        vec![support::invariant(
            hostile,
            Verdict::Violated,
            hostile,
            vec![support::finding(hostile, vec![0], hostile)],
        )],
    );
    let mut run = support::run_info(1);
    run.command = hostile.to_owned();
    run.id = hostile.to_owned();
    run.ended_early = Some(hostile.to_owned());
    run.nodes[0].id = hostile.to_owned();
    let report = Report::build(&run, hostile, events.into_iter(), &judgement);
    let html = report.html;
    let text = checked(&html);
    assert!(
        text.contains("<script>alert('\"&')</script>"),
        "it is shown as text"
    );
    assert!(!html.contains("<script") && !html.contains("<img"));
    assert!(!report.summary.to_string().contains('\u{0}'));
}

#[test]
fn renders_empty_and_single_operation_histories() {
    let text = checked(&page(
        vec![],
        &support::judgement(Verdict::Inconclusive, vec![]),
    ));
    assert!(text.contains("No operation was recorded") && text.contains("No fault was injected"));
    assert!(text.contains("truncated"));
    let html = page(support::one_operation(), &support::inconclusive());
    let text = checked(&html);
    assert!(
        text.contains("2.00 ms"),
        "the latency of the only operation"
    );
    assert!(
        !html.contains("NaN") && !html.replace("info", "").contains("inf"),
        "a coordinate is NaN or infinite"
    );
}

#[test]
fn large_run_yields_small_page() {
    // About 100,000 operations and a thousand findings, with a unique message for each error.
    let mut events = support::history(4800);
    for event in &mut events {
        if let Event::Op(op) = event {
            op.error = op.error.take().map(|text| format!("{text} {}", op.index));
        }
    }
    let invocations = events
        .iter()
        .filter(|event| matches!(event, Event::Op(op) if op.kind == Kind::Invoke))
        .count();
    assert!(invocations >= 100_000, "only {invocations} operations");
    let findings = (0..1000)
        .map(|n| support::finding("lost-update", (n..n + 40).collect(), &"why ".repeat(400)));
    let html = page(events, &support::violated(findings.collect()));
    checked(&html);
    assert!(html.len() < 1_500_000, "{} bytes", html.len());
}

/// Returns the events of a kill that took effect and was healed at these times, in milliseconds.
fn fault(fault: u32, effective: u64, healed: u64) -> impl Iterator<Item = Event> {
    let steps = [
        (FaultStep::Armed, effective),
        (FaultStep::Effective, effective),
        (FaultStep::Healed, healed),
    ];
    steps.into_iter().map(move |(step, ms)| {
        Event::Fault(FaultEvent {
            index: 0,
            time_ns: ms * 1_000_000,
            fault,
            name: "kill".to_owned(),
            nodes: vec![0],
            step,
            evidence: "exit status: signal 9".to_owned(),
        })
    })
}

#[test]
fn every_fault_is_shaded() {
    // One fault occurs near the end of the run. It is either the only fault, or is preceded by more faults than the
    // chart can label.
    let page_after = |others: u32| {
        let mut events = support::history(45);
        events.retain(|event| !matches!(event, Event::Fault(_)));
        let last = events.pop().unwrap();
        let faults = (0..others).map(|fault| (fault, 1_000 + u64::from(fault) * 20));
        for (fault, ms) in faults.chain([(others, 29_000)]) {
            events.extend(self::fault(fault, ms, ms + 700));
        }
        events.push(last);
        events.sort_by_key(Event::time_ns);
        page(events, &support::valid())
    };
    // Compare only the horizontal extent, because fault labels above the chart shift it down.
    let shades = |page: &str| -> Vec<(String, String)> {
        let bands = page.split("class=\"band\"").skip(1);
        let attribute = |band: &str, name: &str| {
            let (_, value) = band.split_once(name)?;
            Some(value.split_once('"')?.0.to_owned())
        };
        let bounds = |band| Some((attribute(band, " x=\"")?, attribute(band, " width=\"")?));
        bands.filter_map(bounds).collect()
    };
    let alone = shades(&page_after(0));
    assert!(!alone.is_empty());
    let among_others = shades(&page_after(400));
    assert!(
        among_others.contains(&alone[0]),
        "{alone:?} {among_others:?}"
    );
}

#[test]
fn the_worst_cause_comes_first() {
    let mut judgement = support::violated(vec![support::finding("exit", vec![], "n1 exited")]);
    let cause = |(id, severity): (&str, _)| RootCause {
        name: Some(FindingName {
            id: id.to_owned(),
            title: "A bug".to_owned(),
            severity,
        }),
        ..RootCause::default()
    };
    let causes = [
        ("F-mild", Severity::Availability),
        ("F-lost", Severity::DataLoss),
    ];
    judgement.causes = causes.map(cause).into();
    let events = support::one_operation().into_iter();
    let report = Report::build(&support::run_info(1), &support::plan(), events, &judgement);
    for text in [report.summary.to_string(), report.html] {
        assert!(text.find("F-lost").unwrap() < text.find("F-mild").unwrap());
    }
}

#[test]
fn causes_precede_findings_and_quote_log() {
    let finding = support::finding("key-missing-here", vec![], "n4 has no sidecar");
    let mut judgement = support::violated(vec![finding]);
    judgement.causes = vec![RootCause {
        name: Some(FindingName {
            id: "F-3k9q".to_owned(),
            title: "A key is <missing>".to_owned(),
            severity: Severity::DataLoss,
        }),
        invariant: "ENC-OPEN".to_owned(),
        anomaly: "key-missing-here".to_owned(),
        explanation: "n4 has no sidecar".to_owned(),
        count: 2976,
        nodes: vec!["n4".to_owned()],
        time_ns: Some(33_740_000_000),
        said: Some("open <n4.keys>: no such file".to_owned()),
        about: None,
        consequences: vec![Consequence {
            name: None,
            invariant: "ROL-RESTART".to_owned(),
            anomaly: "exit".to_owned(),
            count: 1,
        }],
    }];
    let events = support::one_operation().into_iter();
    let report = Report::build(&support::run_info(1), &support::plan(), events, &judgement);
    let page = &report.html;
    let at = |text: &str| {
        page.find(text)
            .unwrap_or_else(|| panic!("no {text:?} in {page}"))
    };
    let cause = at("ENC-OPEN (Envelope decryption) key-missing-here on n4, 2,976 times");
    assert!(at(": A key is &lt;missing&gt;</strong>") < cause);
    assert!(cause < at("open &lt;n4.keys&gt;: no such file"));
    assert!(cause < at("Consequences: ROL-RESTART (Node restarts) exit."));
    assert!(at("Consequences") < at("<article"));
    let text = report.summary.to_string();
    for line in [
        "  1. F-3k9q: A key is <missing> (data loss)\n",
        "     ENC-OPEN (Envelope decryption) key-missing-here on n4, 2,976 times: n4 has no sidecar\n",
        "     node log: open <n4.keys>: no such file\n",
        "     consequences: ROL-RESTART (Node restarts) exit\n",
    ] {
        assert!(text.contains(line), "{text}");
    }
}

#[test]
fn page_is_deterministic() {
    let make = || page(support::history(450), &support::valid());
    assert_eq!(make(), make());
}

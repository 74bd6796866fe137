//! Tests of excerpts from longer histories. The earlier events are unknown, so their absence is not a violation.

use elle_rs::levels::Level;
use elle_rs::linear::{self, ModelName, Options, Outcome};
use elle_rs::transactions::{self, Model};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;

use super::reader;

fn events(lines: &[(u32, &str, &str, &str)]) -> String {
    let events = lines.iter().map(|(process, kind, function, value)| {
        format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n")
    });
    events.collect()
}

/// Returns `valid`, `violated`, or the reason why the history is undecided.
fn check_text(text: &str, model: ModelName) -> String {
    let report = linear::check(reader(text, None).unwrap(), &Options::new(model)).unwrap();
    if let Some(certificate) = report.certificate() {
        verify(&certificate, reader(text, None).unwrap()).unwrap();
    }
    let mut outcomes = report.parts.iter().map(|part| match &part.outcome {
        Outcome::Valid { .. } => "valid".to_owned(),
        Outcome::Violated { .. } => "violated".to_owned(),
        Outcome::Undecided { reason } => reason.clone(),
    });
    let first = outcomes.next().unwrap();
    outcomes.fold(
        first,
        |worst, next| if next == "valid" { worst } else { next },
    )
}

const CUT: &str = "the history is missing its beginning: line 1";

#[test]
fn operations_may_start_before_the_first_line() {
    use ModelName::{Counter, FifoQueue, Mutex, Register};
    let write = (3, "ok", "write", "90");
    let later = [
        (1, "invoke", "write", "91"),
        (1, "ok", "write", "91"),
        (1, "invoke", "write", "92"),
        (1, "ok", "write", "92"),
        (2, "invoke", "read", "nil"),
    ];
    for (model, lines, expected) in [
        (
            Register,
            vec![write, (1, "invoke", "read", "nil"), (1, "ok", "read", "90")],
            "valid",
        ),
        (
            Register,
            vec![write, (1, "invoke", "read", "nil"), (1, "ok", "read", "88")],
            CUT,
        ),
        // The read is stale, and both the write that it returned and the later write are within the excerpt.
        (
            Register,
            [&[write], &later[..], &[(2, "ok", "read", "91")]].concat(),
            "violated",
        ),
        (
            Mutex,
            vec![(3, "ok", "release", "nil"), (1, "invoke", "acquire", "nil")],
            CUT,
        ),
        (
            FifoQueue,
            vec![(3, "ok", "dequeue", "7"), (1, "invoke", "enqueue", "8")],
            CUT,
        ),
        (
            Counter,
            vec![(3, "ok", "read", "7"), (1, "invoke", "add", "1")],
            CUT,
        ),
    ] {
        let output = check_text(&events(&lines), model);
        assert!(output.contains(expected), "{lines:?}: {output}");
    }
}

#[test]
fn lists_may_have_been_appended_to_before() {
    let excerpt = |seen: &str| {
        events(&[
            (3, "ok", "txn", "[[:append :k 3]]"),
            (1, "invoke", "txn", "[[:append :k 4]]"),
            (1, "ok", "txn", "[[:append :k 4]]"),
            (2, "invoke", "txn", "[[:r :k nil]]"),
            (2, "ok", "txn", &format!("[[:r :k {seen}]]")),
        ])
    };
    let check_text = |text: &str| {
        let open = || reader(text, None).unwrap();
        let level = Level::StrictSerializable;
        let report = transactions::check_with(
            open(),
            &transactions::Options::new(Model::ListAppend, level),
        )
        .unwrap();
        if let Some(certificate) = &report.certificate {
            verify(certificate, open()).unwrap();
        }
        match report.outcome.decision {
            Decision::Valid => "valid".to_owned(),
            Decision::Violated { .. } => "violated".to_owned(),
            Decision::Undecided { reason } => reason,
        }
    };
    assert_eq!(check_text(&excerpt("[3 4]")), "valid");
    assert!(check_text(&excerpt("[1 2 3 4]")).contains(CUT));
    // The append of 4 completed within the excerpt, so no earlier event can explain a read that misses it.
    assert_eq!(check_text(&excerpt("[3]")), "violated");
}

/// If all clients were idle at the start of the excerpt, only the index reveals that entries are missing.
#[test]
fn index_reveals_missing_entries() {
    let text = |first: u32| {
        format!(
            "{{:index {first}, :process 1, :type :invoke, :f :read, :value nil}}
             {{:index {}, :process 1, :type :ok, :f :read, :value 7}}",
            first + 1
        )
    };
    assert_eq!(check_text(&text(0), ModelName::Register), "violated");
    let output = check_text(&text(640), ModelName::Register);
    assert!(
        output.contains("missing its beginning: it starts at index 640"),
        "{output}"
    );
}

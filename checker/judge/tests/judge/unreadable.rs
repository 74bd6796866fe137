//! DUR: acknowledged data that a serving cluster can no longer read is lost.

use elle_rs::history::Phase;
use keyquake_judge::{Expectations, KeyGroups, Verdict, check_objects};
use keyquake_record::{NodeStart, Observations};
use serde_json::json;

use crate::build::{
    History, MILLISECOND, append, assert_inconclusive, assert_valid, assert_violated, list, on,
    read, small_expectations, write,
};
use crate::objects;

const NO_KEY: Option<&str> = Some("unknown: ERR key 7 not found");
const TIMEOUT: Option<&str> = Some("timeout: no response");
const REFUSED: Option<&str> = Some("connect: refused");

/// Returns a history with ten seconds of final reads. For each second and node, `errors` returns the error for keys 1
/// and 3, and the error for key 2.
fn read_back(errors: impl Fn(u32, u32) -> [Option<&'static str>; 2]) -> History {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(append(3, 30)).ok(write(4, 40));
    history.phase(Phase::Final).ok(read(4, Some(40)));
    for second in 0..10 {
        for node in 0..3 {
            let [error, control] = errors(second, node);
            history
                .on_node(node, read(1, Some(10)), error)
                .on_node(node, list(3, &[30]), error)
                .on_node(node, read(2, None), control);
        }
        history.wait(1_000);
    }
    history
}

#[test]
fn persistent_errors_from_serving_nodes_are_a_violation() {
    let result = read_back(|_, node| {
        if node == 2 {
            [REFUSED; 2]
        } else {
            [NO_KEY, None]
        }
    })
    .check();
    assert_violated(&result, "DUR", &["unreadable"; 2]);
    let violation = &on(&result, "DUR").findings[1];
    let start = "register 1 has acknowledged writes, but can no longer be read: n1, n2 returned `ERR key 7 not found`";
    assert!(violation.explanation.starts_with(start), "{violation}");
}

#[test]
fn a_lost_write_does_not_hide_unreadable_keys() {
    let mut history = read_back(|_, _| [NO_KEY, None]);
    let result = history.ok(append(5, 50)).ok(list(5, &[])).check();
    assert_violated(&result, "DUR", &["lost-append", "unreadable", "unreadable"]);
}

#[test]
fn outages_timeouts_and_overload_are_no_data_loss() {
    for (mut history, quoted) in [
        (read_back(|_, _| [TIMEOUT, None]), "no response"),
        (read_back(|_, _| [Some("overloaded: busy"), None]), "busy"),
        (read_back(|_, _| [NO_KEY; 2]), "key 7"),
        (
            read_back(|second, _| [NO_KEY, NO_KEY.filter(|_| second > 0)]),
            "key 7",
        ),
        (
            read_back(|second, _| [if second < 2 { NO_KEY } else { TIMEOUT }, None]),
            "key 7",
        ),
        (
            read_back(|_, node| [if node < 2 { NO_KEY } else { TIMEOUT }, None]),
            "key 7",
        ),
    ] {
        assert_inconclusive(&history.check(), "DUR", quoted);
    }
    let two_groups = Expectations {
        key_groups: KeyGroups(vec![1, 2]),
        ..small_expectations()
    };
    assert_inconclusive(
        &read_back(|_, _| [NO_KEY, None]).check_with(&two_groups),
        "DUR",
        "key 7",
    );
    assert_valid(
        &read_back(|second, _| [NO_KEY.filter(|_| second < 9), None]).check(),
        "DUR",
    );
}

#[test]
fn unreadable_objects_are_a_violation() {
    check_unreadable("set", "add", Some(1), &json!([]));
}

#[test]
fn unreadable_accounts_are_a_violation() {
    check_unreadable("bank", "transfer", None, &json!({"2": 100, "3": 100}));
}

/// Checks a history in which `key` is written and then unreadable. Successful reads of key 2 return `unused`.
fn check_unreadable(
    model: &'static str,
    write: &str,
    key: Option<u64>,
    unused: &serde_json::Value,
) {
    for (control, expected) in [(None, Verdict::Violated), (NO_KEY, Verdict::Inconclusive)] {
        let mut operations = vec![(write, key, json!(5), None)];
        for _ in 0..5 {
            operations.extend([
                ("read", key, json!(null), NO_KEY),
                ("read", Some(2), unused.clone(), control),
            ]);
        }
        let mut text = String::new();
        for (second, (f, key, value, error)) in (0..).zip(operations) {
            let time = second * 1_000 * MILLISECOND;
            let mut line = json!({"time": time, "process": 0, "node": "n1", "f": f, "key": key, "value": value});
            line["type"] = json!("invoke");
            text += &format!("{line}\n");
            line["type"] = json!(error.map_or("ok", |_| "fail"));
            line["error"] = json!(error);
            text += &format!("{line}\n");
        }
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let histories = [objects::history(model, file.path(), model)];
        let verdicts = check_objects(
            &histories,
            &History::new().phase(Phase::Final).events,
            &small_expectations(),
        );
        let durability = verdicts
            .invariants
            .iter()
            .find(|one| one.id == "DUR")
            .unwrap();
        assert_eq!(durability.verdict, expected);
        assert!(durability.reason.contains("ERR key 7"), "{durability}");
    }
}

#[test]
fn an_encrypted_store_must_return_its_data_through_every_serving_node() {
    let check = |on_n2: fn(u32) -> [Option<&'static str>; 2]| {
        let expectations = Expectations {
            key_rotations_ns: Some(Vec::new()),
            ..small_expectations()
        };
        read_back(|second, node| if node == 1 { on_n2(second) } else { [None; 2] })
            .check_with(&expectations)
    };
    assert_violated(&check(|_| [NO_KEY, None]), "DUR", &["unreadable"; 2]);
    assert_eq!(
        on(&check(|_| [TIMEOUT, None]), "DUR").verdict,
        Verdict::Inconclusive
    );
    assert!(on(&check(|_| [None; 2]), "DUR").unchecked[0].contains("forward reads"));
    // The node is down, recovers too late for its errors to persist, or finally returns the data.
    for result in [
        check(|_| [NO_KEY; 2]),
        check(|second| [NO_KEY, NO_KEY.filter(|_| second < 7)]),
        check(|second| [NO_KEY.filter(|_| second < 9), None]),
    ] {
        assert_eq!(on(&result, "DUR").verdict, Verdict::Valid);
    }
}

#[test]
fn data_is_unreadable_if_the_last_start_of_every_node_fails() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .exit(0, "exited with code 1: no keyring")
        .phase(Phase::Final);
    history.on_node(0, read(1, None), REFUSED).phase(Phase::End);
    let check = |ready: [bool; 2]| {
        let starts = (0..).zip(ready).map(|(node, was_ready)| NodeStart {
            node,
            was_ready,
            has_failed: true,
            ..NodeStart::default()
        });
        let observed = Observations {
            starts: starts.collect(),
            ..Observations::default()
        };
        history.check_observed(&small_expectations(), &observed)
    };
    assert_violated(&check([false, false]), "DUR", &["unreadable"]);
    assert_inconclusive(&check([false, true]), "DUR", "refused");
}

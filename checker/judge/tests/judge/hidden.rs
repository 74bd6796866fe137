//! One violation does not hide another of a different kind, node or workload.

use elle_rs::history::{Action, Event, Kind, Phase};
use keyquake_record::KEYS_PER_WORKLOAD;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::build::{History, append, assert_violated, list, on, read, write};

fn swap(old: Option<u64>, value: u64) -> Action {
    Action::Swap { key: 1, value, old }
}

#[test]
fn a_register_reports_each_anomaly_and_node() {
    let mut history = History::new();
    history.run(write(1, 9), Kind::Fail).ok(read(1, Some(9)));
    history.ok(write(1, 10)).ok(write(1, 11));
    for node in [0, 0, 1] {
        history.on_node(node, read(1, Some(10)), None);
    }
    history.on_node(2, read(1, Some(77)), None);
    let result = history
        .ok(swap(Some(11), 12))
        .ok(swap(Some(11), 13))
        .check();
    assert_violated(
        &result,
        "LIN",
        &[
            "dirty-read",
            "stale-read",
            "stale-read",
            "thin-air",
            "lost-update",
        ],
    );
    for violation in &on(&result, "LIN").findings {
        assert!(violation.explanation.starts_with("key 1: "), "{violation}");
    }
}

#[test]
fn correct_operations_beside_a_violation_are_not_reported() {
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..50 {
        let (mut history, mut current) = (History::new(), 1);
        history.ok(write(1, 1)).ok(read(1, Some(999)));
        for value in 2..30 {
            let expected = random.random_range(current..=current + 1).min(value - 1);
            let swapped = expected == current;
            let (action, writes) = match random.random_range(0..4) {
                0 => (write(1, value), true),
                1 => (swap(Some(current), value), true),
                2 => (
                    Action::Cas {
                        key: 1,
                        expected,
                        value,
                        swapped,
                    },
                    swapped,
                ),
                _ => (read(1, Some(current)), false),
            };
            let kind = [Kind::Ok, Kind::Ok, Kind::Fail, Kind::Info][random.random_range(0..4)];
            history.run(action, kind);
            if writes && (kind == Kind::Ok || kind == Kind::Info && random.random_bool(0.5)) {
                current = value;
            }
        }
        assert_violated(&history.check(), "LIN", &["thin-air"]);
    }
}

#[test]
fn a_cycle_is_reported_for_each_node_and_workload() {
    let mut history = History::new();
    for (key, node) in [(1, 0), (2, 0), (3, 1), (KEYS_PER_WORKLOAD, 0)] {
        history
            .ok(append(key, 1))
            .on_node(node, list(key, &[]), None)
            .ok(list(key, &[1]));
    }
    assert_violated(&history.check(), "SSER", &["G-single-realtime"; 3]);
}

#[test]
fn a_malformed_response_is_reported_for_each_node_and_workload() {
    let mut history = History::new();
    for (key, node) in [(1, 0), (2, 0), (1, 1), (KEYS_PER_WORKLOAD, 0)] {
        history.on_node(node, read(key, None), Some("malformed: a list"));
    }
    assert_violated(&history.check(), "ERR", &["malformed-response"; 3]);
}

#[test]
fn a_frequent_recording_error_does_not_hide_another() {
    let mut history = History::new();
    for _ in 0..20 {
        history.phase(Phase::Main);
    }
    if let Some(Event::Phase(last)) = history.events.last_mut() {
        last.time_ns = 0;
    }
    let result = history.check();
    assert!(
        on(&result, "SELF-HISTORY")
            .findings
            .iter()
            .any(|one| one.anomaly == "time-order")
    );
}

//! Tests for stores in which a former leader may serve stale reads until it learns of the new leader.

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use keyquake_judge::{Expectations, Judgement, Promises};

use crate::build::{
    History, append, assert_valid, assert_violated, list, on, read, small_expectations,
    small_promises, write,
};

/// Returns two verdicts: one for a store that forbids stale reads, and one for a store that allows them on a former
/// leader.
fn check_both_modes(history: &History) -> [Judgement; 2] {
    [false, true].map(|former_leaders_answer| {
        history.check_with(&Expectations {
            promises: Promises {
                former_leaders_answer,
                ..small_promises()
            },
            ..small_expectations()
        })
    })
}

/// Returns a history with stale reads during a fault. After the fault is healed and `wait_ms` has passed, further reads
/// return `register` and `elements`.
fn read_late(wait_ms: u64, register: u64, elements: &[u64]) -> History {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(append(2, 1)).fault(0, Armed);
    history
        .fault(0, Effective)
        .ok(write(1, 11))
        .ok(append(2, 2));
    history.ok(read(1, Some(10))).ok(list(2, &[1]));
    history.fault(0, Healed).wait(wait_ms);
    history.ok(read(1, Some(register))).ok(list(2, elements));
    history
}

#[test]
fn an_older_value_is_allowed_during_a_fault() {
    let [strict, promised] = check_both_modes(&read_late(1_500, 11, &[1, 2]));
    assert_violated(&strict, "LIN", &["stale-read"]);
    assert_violated(&strict, "SSER", &["G-single-realtime"]);
    for id in ["LIN", "SSER"] {
        assert_valid(&promised, id);
        let reason = &on(&promised, id).reason;
        assert!(
            reason.contains("reads during faults were not checked"),
            "{reason}"
        );
    }
}

#[test]
fn a_lost_write_is_still_a_finding() {
    let [_, promised] = check_both_modes(&read_late(1_500, 10, &[1]));
    assert_violated(&promised, "LIN", &["stale-read"]);
    assert_violated(&promised, "SSER", &["G-single-realtime"]);
}

#[test]
fn a_value_that_was_never_written_is_still_a_finding() {
    let mut history = read_late(1_500, 11, &[1, 2]);
    history.fault(1, Armed).ok(read(3, Some(77)));
    let [_, promised] = check_both_modes(&history);
    assert_violated(&promised, "LIN", &["thin-air"]);
}

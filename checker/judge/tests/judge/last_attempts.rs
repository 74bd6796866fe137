//! Histories from older versions of keyquake, which recorded a definite failure even if the error only described the
//! store's last attempt at a request.

use elle_rs::history::{Event, Kind};
use keyquake_judge::Judgement;

use crate::build::{History, append, assert_valid, assert_violated, list, on, read, write};

/// Checks a history in which a write and an append fail with this error, but their values are read anyway.
fn read_though_failed(error: &str) -> Judgement {
    let mut history = History::new();
    history.ok(write(1, 40)).ok(append(2, 50));
    for action in [write(1, 41), append(2, 51)] {
        let pending = history.start_operation(action);
        history.end(&pending, Kind::Fail);
        let Some(Event::Op(op)) = history.events.last_mut() else {
            panic!("the last event should be the failure");
        };
        op.error = Some(error.to_owned());
    }
    history.ok(read(1, Some(41))).ok(list(2, &[50, 51]));
    history.check()
}

#[test]
fn a_failed_last_attempt_is_indeterminate() {
    for error in [
        "write-conflict: grpc Unknown: write conflict",
        "cutover-barrier: ERR raft engine: envelope cutover in progress",
        "txn-locked: ERR txn locked",
    ] {
        let result = read_though_failed(error);
        for id in ["LIN", "SSER", "SELF-HISTORY"] {
            assert_valid(&result, id);
        }
        assert!(result.invariant("ERR").is_none(), "{result}");
        assert_eq!(result.stats.workloads["register"].info, 1);
    }
}

#[test]
fn an_invalid_request_must_not_take_effect() {
    let result = read_though_failed("invalid-request: grpc Unknown: invalid request");
    assert_violated(&result, "ERR", &["dirty-read", "G1a"]);
    assert!(
        on(&result, "ERR").findings[0]
            .explanation
            .contains("invalid request")
    );
}

#[test]
fn a_process_may_continue_after_a_failed_last_attempt() {
    let mut history = History::new();
    let pending = history.start_operation(write(1, 60));
    history.end(&pending, Kind::Fail);
    let Some(Event::Op(op)) = history.events.last_mut() else {
        panic!("the last event should be the failure");
    };
    op.error = Some("write-conflict: ERR write conflict".to_owned());
    let process = op.process;
    history.ok(write(1, 61)).ok(read(1, Some(61)));
    for event in &mut history.events[3..5] {
        if let Event::Op(op) = event {
            op.process = process;
        }
    }
    assert_valid(&history.check(), "SELF-HISTORY");
}

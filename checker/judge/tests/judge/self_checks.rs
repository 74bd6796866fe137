//! Tests of SELF-HISTORY (the history is well-formed) and SELF-NONEMPTY (the run exercised the store enough).

use elle_rs::history::FaultStep::{Armed, Effective, Healed, Ineffective};
use elle_rs::history::file::TornTail;
use elle_rs::history::{Event, Kind, Phase};
use keyquake_judge::{Expectations, Verdict, check_events};
use keyquake_record::{Observations, StarvedTime};

use crate::build::{
    History, append, assert_inconclusive, assert_valid, assert_violated, list, on, read,
    small_expectations, write,
};

#[test]
fn history_holds() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .run(write(1, 11), Kind::Info)
        .phase(Phase::Final)
        .ok(read(1, Some(10)));
    assert_valid(&history.check(), "SELF-HISTORY");
}

fn change(history: &mut History, at: usize, change: impl Fn(&mut elle_rs::history::Op)) {
    match &mut history.events[at] {
        Event::Op(op) => change(op),
        other => panic!("{other:?} is not an operation"),
    }
}

#[test]
fn detects_each_kind_of_malformed_history() {
    let build = || {
        let mut history = History::new();
        history
            .ok(write(1, 10))
            .run(write(1, 11), Kind::Info)
            .ok(read(1, Some(10)));
        history
    };
    let broken = |anomaly: &str, breaks: &dyn Fn(&mut History)| {
        let mut history = build();
        breaks(&mut history);
        let result = history.check();
        assert_violated(&result, "SELF-HISTORY", &[anomaly]);
    };
    broken("index-order", &|h| change(h, 2, |op| op.index = 1));
    broken("time-order", &|h| change(h, 2, |op| op.time_ns = 5));
    broken("process-after-info", &|h| {
        change(h, 5, |op| op.process = 2);
        change(h, 6, |op| op.process = 2);
    });
    broken("unmatched-completion", &|h| drop(h.events.remove(1)));
    broken("two-open", &|h| {
        h.events.remove(2);
        change(h, 2, |op| op.process = 1);
        change(h, 3, |op| op.process = 1);
    });
    broken("malformed", &|h| {
        change(h, 2, |op| op.action = write(1, 99))
    });
    broken("phase-order", &|h| {
        h.phase(Phase::Main);
    });
}

#[test]
fn an_unpaired_event_makes_all_consistency_checks_inconclusive() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(append(1, 10))
        .run(append(1, 11), Kind::Fail)
        .phase(Phase::Final);
    history.events.remove(1);
    let result = history.check();
    for id in ["LIN", "SSER", "DUR", "ERR"] {
        assert_inconclusive(&result, id, "malformed (see SELF-HISTORY)");
    }
}

#[test]
fn an_incomplete_history_can_be_violated_but_not_valid() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(write(1, 11));
    assert_inconclusive(&history.check_as_is(), "SELF-HISTORY", "was interrupted");
    let torn = TornTail {
        offset: 4_000,
        bytes: 17,
    };
    let result = check_events(&history.events, Some(&torn), &small_expectations()).judgement;
    assert_inconclusive(&result, "SELF-HISTORY", "discarded 17 bytes at offset 4000");
    assert_eq!(result.stats.torn, Some(torn));
    history.ok(read(1, Some(10)));
    assert_violated(&history.check_as_is(), "LIN", &["stale-read"]);
    let empty = check_events(&[], None, &small_expectations()).judgement;
    assert_eq!(empty.verdict, Verdict::Inconclusive);
    assert_inconclusive(&empty, "SELF-NONEMPTY", "no operation");
}

#[test]
fn nonempty_holds() {
    let mut history = History::new();
    let write = history.start_operation(write(1, 10));
    history.ok(read(1, Some(10))).end(&write, Kind::Ok);
    history.fault(0, Armed).fault(0, Effective).fault(0, Healed);
    history.phase(Phase::End);
    let expectations = Expectations {
        min_contended_per_workload: 1,
        planned_faults: Some(1),
        ..small_expectations()
    };
    let result = check_events(&history.events, None, &expectations).judgement;
    assert_valid(&result, "SELF-NONEMPTY");
    assert!(
        on(&result, "SELF-NONEMPTY")
            .reason
            .contains("1 fault took effect")
    );
}

#[test]
fn reports_requested_faults_that_were_not_injected() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(read(1, Some(10)));
    history.phase(Phase::End);
    let mut expectations = Expectations {
        planned_faults: Some(0),
        ..small_expectations()
    };
    let result = check_events(&history.events, None, &expectations).judgement;
    assert_valid(&result, "SELF-NONEMPTY");
    let reason = &on(&result, "SELF-NONEMPTY").reason;
    assert!(reason.ends_with("; no fault was injected"), "{reason}");
    expectations.untried = Some("not tried: `pause`".to_owned());
    let result = check_events(&history.events, None, &expectations).judgement;
    assert_inconclusive(&result, "SELF-NONEMPTY", "not tried: `pause`");
}

#[test]
fn a_reduced_load_must_leave_enough_writes() {
    let check = |writes, skipped_operations, starved: &[StarvedTime]| {
        let mut history = History::new();
        for value in 1..=writes {
            history.ok(write(1, value));
        }
        history.phase(Phase::Final).ok(read(1, Some(writes)));
        history.phase(Phase::End);
        let expectations = Expectations {
            skipped_operations,
            ..small_expectations()
        };
        let observed = Observations {
            starved: starved.to_vec(),
            ..Observations::default()
        };
        history.check_observed(&expectations, &observed)
    };
    const ID: &str = "SELF-NONEMPTY";
    assert_valid(&check(20, 0, &[]), ID);
    assert_valid(&check(20, 200, &[]), ID);
    let advice = "20 successful writes (minimum 30); increase `--time`";
    assert_inconclusive(&check(20, 300, &[]), ID, advice);
    assert_inconclusive(&check(399, 15_000, &[]), ID, "(minimum 400)");
    assert_valid(&check(400, 15_000, &[]), ID);
    let starved = StarvedTime {
        from_ns: 0,
        until_ns: 1,
    };
    assert_inconclusive(&check(20, 300, &[starved]), ID, "overloaded");
}

#[test]
fn only_a_sequential_workload_needs_no_contention() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(read(1, Some(10)));
    history.phase(Phase::End);
    let check = |sequential| {
        let expectations = Expectations {
            min_contended_per_workload: 1,
            sequential_workloads: vec![sequential],
            ..small_expectations()
        };
        check_events(&history.events, None, &expectations).judgement
    };
    assert_valid(&check("register"), "SELF-NONEMPTY");
    assert_inconclusive(&check("append"), "SELF-NONEMPTY", "0 contended operations");
}

#[test]
fn nonempty_lists_what_is_missing() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(append(1, 10))
        .ok(list(1, &[10]));
    history
        .fault(0, Armed)
        .fault(0, Ineffective)
        .fault(0, Healed)
        .fault(1, Armed)
        .fault(1, Effective)
        .fault(2, Armed)
        .fault(2, Effective)
        .fault(2, Ineffective)
        .fault(2, Healed);
    history.phase(Phase::End);
    let expectations = Expectations {
        min_contended_per_workload: 1,
        planned_faults: Some(4),
        ..small_expectations()
    };
    let result = check_events(&history.events, None, &expectations).judgement;
    for expected_text in [
        "register: 1 successful operation (minimum 2)",
        "register: 0 successful reads (minimum 1)",
        "append: 0 contended operations (minimum 1)",
        "fault 1 (kill) had no observable effect",
        "fault 2 (kill) did not heal",
        "fault 3 (kill) did not stay in effect",
        "the run ended before planned fault 4",
    ] {
        assert_inconclusive(&result, "SELF-NONEMPTY", expected_text);
    }
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert_eq!(result.stats.faults.effective, 1);
}

#[test]
fn a_malformed_response_is_a_violation() {
    let check = |error: &str| {
        let mut history = History::new();
        history.ok(write(1, 1)).run(write(1, 2), Kind::Info);
        if let Some(Event::Op(op)) = history.events.last_mut() {
            op.error = Some(error.to_owned());
        }
        history.check()
    };
    let result = check("malformed: the reply was Array([])");
    assert_violated(&result, "ERR", &["malformed-response"]);
    assert_eq!(on(&result, "ERR").findings[0].ops, [3]);
    assert!(
        check("unexpected: the listing has several pages")
            .invariant("ERR")
            .is_none()
    );
}

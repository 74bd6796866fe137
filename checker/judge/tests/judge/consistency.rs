//! Tests of LIN (linearizability), SSER (strict serializability) and ERR (failed operations have no effect).

use elle_rs::history::FaultStep::{Armed, Healed};
use elle_rs::history::{Action, Event, Kind, Step};
use keyquake_record::{Leadership, Observations};

use crate::build::{
    History, MILLISECOND, append, assert_inconclusive, assert_valid, assert_violated, list, on,
    read, small_expectations, write,
};

#[test]
fn lin_holds() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(read(1, Some(10)))
        .ok(read(2, None));
    let result = history.check();
    assert_valid(&result, "LIN");
    assert!(
        on(&result, "LIN")
            .reason
            .contains("Linearizable: 3 operations on 2 keys, 0 indeterminate")
    );
    assert!(
        result.invariant("SSER").is_none(),
        "SSER should be omitted without transactions"
    );
}

#[test]
fn lin_is_violated_by_a_stale_read() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(write(1, 11))
        .ok(read(1, Some(10)));
    let result = history.check();
    assert_violated(&result, "LIN", &["stale-read"]);
    let violation = &on(&result, "LIN").findings[0];
    assert_eq!(
        (violation.key, &violation.ops[..]),
        (Some(1), &[1, 3, 5][..])
    );
    assert_eq!(
        violation.explanation,
        "key 1: read of 10 by process 3 on n1 started at 0.006000 s, after write of 11 by process 2 on n3 had \
         completed at 0.005000 s; but the latter started at 0.004000 s, after write of 10 by process \
         1 on n2 had completed at 0.003000 s, so 10 had already been replaced"
    );
}

#[test]
fn lin_without_an_acknowledged_operation() {
    let mut history = History::new();
    history.run(write(1, 10), Kind::Info);
    assert_inconclusive(
        &history.check(),
        "LIN",
        "No register operation was acknowledged",
    );
}

#[test]
fn sser_holds() {
    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(1, 11))
        .ok(list(1, &[10, 11]));
    let result = history.check();
    assert_valid(&result, "SSER");
    assert!(
        result.invariant("LIN").is_none(),
        "LIN should be omitted without registers"
    );
}

#[test]
fn sser_is_violated_by_an_append_applied_twice() {
    let mut history = History::new();
    history.ok(append(1, 10)).ok(list(1, &[10, 10]));
    assert_violated(&history.check(), "SSER", &["duplicate-elements"]);
}

#[test]
fn sser_is_violated_by_a_stale_list() {
    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(1, 11))
        .ok(list(1, &[10, 11]))
        .ok(list(1, &[10]));
    assert_violated(&history.check(), "SSER", &["G-single-realtime"]);
}

#[test]
fn sser_without_an_acknowledged_transaction() {
    let mut history = History::new();
    history.run(append(1, 10), Kind::Info);
    assert_inconclusive(&history.check(), "SSER", "No transaction was acknowledged");
}

#[test]
fn err_holds() {
    let mut history = History::new();
    history
        .run(write(1, 10), Kind::Fail)
        .run(append(1, 10), Kind::Fail);
    history.ok(read(1, None)).ok(list(1, &[]));
    let result = history.check();
    assert_valid(&result, "ERR");
    assert!(
        on(&result, "ERR").reason.starts_with(
            "No failed operation was seen to take effect: checked 2 failed operations"
        )
    );
}

#[test]
fn err_is_violated_by_visible_failed_writes() {
    let mut history = History::new();
    history.run(write(1, 10), Kind::Fail).ok(read(1, Some(10)));
    history
        .run(append(1, 10), Kind::Fail)
        .ok(list(1, &[10]))
        .ok(list(1, &[10]));
    let result = history.check();
    assert_violated(&result, "ERR", &["dirty-read", "G1a"]);
    assert_violated(&result, "LIN", &["dirty-read"]);
    assert_violated(&result, "SSER", &["G1a"]);
    assert!(
        on(&result, "ERR").findings[0]
            .explanation
            .contains("(unavailable: no leader)")
    );
}

#[test]
fn err_counts_operations_instead_of_values() {
    let appends = |keys: &[u64]| Action::Txn {
        steps: Vec::from_iter(keys.iter().map(|&key| Step::Append { key, value: 10 })),
    };
    let mut history = History::new();
    history
        .run(appends(&[1, 2, 3]), Kind::Fail)
        .run(append(1, 11), Kind::Fail)
        .run(list(1, &[]), Kind::Fail);
    let holds = history.events.clone();
    let reason = |history: &mut History| on(&history.check(), "ERR").reason.clone();
    assert_eq!(
        reason(&mut history),
        "No failed operation was seen to take effect: checked 3 failed operations, including 2 writes"
    );
    history.events = holds;
    history.ok(list(1, &[10])).ok(list(2, &[10]));
    let reason = reason(&mut history);
    assert!(reason.starts_with("1 of 3 failed operations"), "{reason}");
}

#[test]
fn err_is_omitted_without_a_failed_operation() {
    let mut history = History::new();
    history.ok(write(1, 10));
    assert!(history.check().invariant("ERR").is_none());
}

#[test]
fn a_stale_read_reports_the_node_and_its_lag() {
    let mut history = History::new();
    for value in 10..14 {
        history.ok(write(1, value));
    }
    history.wait(500).ok(read(1, Some(11)));
    let explain = |leaders: &[(u64, u16)]| {
        let leaders = leaders.iter().map(|&(ms, node)| Leadership {
            since_ns: ms * MILLISECOND,
            node,
        });
        let observed = Observations {
            leaders: leaders.collect(),
            ..Observations::default()
        };
        let result = history.check_observed(&small_expectations(), &observed);
        on(&result, "LIN").findings[0].clone()
    };
    // If the run recorded no leaders, the violation does not describe the node that served the stale read.
    let before = explain(&[]);
    assert_eq!(before.location.node, None);
    for (leaders, role) in [
        (&[(0, 2), (400, 0)][..], "a follower of n1 (elected 0.1"),
        (&[(0, 2)], "the leader (elected 0.5"),
    ] {
        let stale = explain(leaders);
        assert_eq!(stale.location.node.as_deref(), Some("n3"));
        let added = stale.explanation.strip_prefix(&before.explanation).unwrap();
        assert!(
            added.starts_with(&format!(". The read was served by n3, {role}")),
            "{added}"
        );
        let lag = "at least 0.503000 s and 2 writes behind";
        assert!(added.ends_with(lag), "{added}");
        let role = role.split(" of ").next().unwrap();
        let role = role.split(" (").next().unwrap();
        let expected = format!("{role}, while nothing was broken");
        assert_eq!(stale.about, Some(expected));
    }
}

#[test]
fn a_stale_read_omits_a_lag_below_one_microsecond() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(write(1, 11))
        .ok(read(1, Some(10)));
    let [.., replaced, invocation, _] = &mut history.events[..] else {
        panic!("the history should have three operations");
    };
    let Event::Op(invocation) = invocation else {
        panic!("the read should be invoked last");
    };
    invocation.time_ns = replaced.time_ns() + 400;
    let leader = Leadership {
        since_ns: 0,
        node: 0,
    };
    let observed = Observations {
        leaders: vec![leader],
        ..Observations::default()
    };
    let result = history.check_observed(&small_expectations(), &observed);
    let explanation = &on(&result, "LIN").findings[0].explanation;
    assert!(
        explanation.ends_with("at least 1 write behind"),
        "{explanation}"
    );
}

#[test]
fn a_stale_read_reports_the_active_faults() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(write(1, 11));
    history
        .fault_of("pause", 7, Armed)
        .fault_of("pause", 7, Healed)
        .wait(2_500);
    history.fault_of("partition-one", 8, Armed);
    history.fault_of("admin", 9, Armed);
    // This read goes to n1, the former leader.
    history
        .ok(read(1, Some(10)))
        .fault_of("partition-one", 8, Healed);
    let leaders = [(0, 0), (3, 1)].map(|(ms, node)| Leadership {
        since_ns: ms * MILLISECOND,
        node,
    });
    let observed = Observations {
        leaders: leaders.to_vec(),
        ..Observations::default()
    };
    let result = history.check_observed(&small_expectations(), &observed);
    let stale = &on(&result, "LIN").findings[0];
    assert_eq!(
        stale.about.as_deref(),
        Some("the leader before, at a fault")
    );
    let explanation = &stale.explanation;
    assert!(
        explanation.ends_with(" shortly before: partition-one"),
        "{explanation}"
    );
}

#[test]
fn an_invalid_value_is_described_by_its_bytes() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(read(1, Some(u64::MAX)));
    let explain = |history: &History| {
        let result = history.check_as_is();
        on(&result, "LIN").findings[0].explanation.clone()
    };
    let without_note = explain(&history);
    assert!(
        without_note.contains("an invalid value, which no operation"),
        "{without_note}"
    );
    let Some(Event::Op(response)) = history.events.last_mut() else {
        panic!("the last event should be the response");
    };
    let note = "corrupt-value: read back \"QUEUED\" (6 bytes), which was never written";
    response.error = Some(note.to_owned());
    let explain = explain(&history);
    assert!(
        explain.ends_with("the client read back \"QUEUED\" (6 bytes), which was never written"),
        "{explain}"
    );
}

//! Tests of ROL-RESTART: nodes do not exit unexpectedly, and they recover after a restart.

use elle_rs::history::Event;
use elle_rs::history::FaultStep::{Armed, Effective, HealFailed, Healed};
use keyquake_judge::{MemberChange, Verdict, check_events};
use keyquake_record::{
    EventFacts, FailedProcess, Observations, StarvedTime, StepSubject, UnrecoveredNode,
};

use crate::build::{
    History, LOST_STATUS, assert_inconclusive, assert_valid, assert_violated, on,
    small_expectations, write,
};

#[test]
fn holds_when_killed_nodes_recover() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault(0, Armed)
        .fault(0, Effective)
        .fault(0, Healed);
    let result = history.check();
    assert_valid(&result, "ROL-RESTART");
    let reason = &on(&result, "ROL-RESTART").reason;
    assert!(reason.contains("1 successful restart"), "{reason}");
}

#[test]
fn violated_when_a_killed_node_does_not_recover() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault(0, Armed)
        .fault(0, Effective)
        .fault(0, HealFailed);
    assert_violated(&history.check(), "ROL-RESTART", &["failed-restart"]);
}

#[test]
fn violated_when_a_node_does_not_serve_after_a_terminating_fault() {
    for name in ["restart", "full-disk"] {
        let mut history = History::new();
        history.ok(write(1, 10));
        for step in [Armed, Effective, HealFailed] {
            history.fault_of(name, 0, step);
        }
        let result = history.check();
        assert_violated(&result, "ROL-RESTART", &["failed-restart"]);
        let explanation = &on(&result, "ROL-RESTART").findings[0].explanation;
        assert!(
            explanation.starts_with(&format!("after {name} (fault 1)")),
            "{explanation}"
        );
    }
}

#[test]
fn a_fault_that_keyquake_failed_to_undo_is_not_a_failed_restart() {
    let mut history = History::new();
    history.ok(write(1, 10));
    for step in [Armed, Effective, HealFailed] {
        history.fault_of("full-disk", 0, step);
    }
    let Some(EventFacts::Fault(facts)) = history.facts.values_mut().last() else {
        panic!("the last event is not a fault");
    };
    facts.undo_failed = true;
    let result = history.check();
    assert!(on(&result, "ROL-RESTART").findings.is_empty());
    assert_inconclusive(&result, "SELF-NONEMPTY", "did not heal");
}

#[test]
fn cpu_starvation_explains_a_slow_restart_but_not_an_exit() {
    const MINUTE_NS: u64 = 60_000_000_000;
    let check = |from_ns: u64, failed_processes: Vec<FailedProcess>| {
        let mut history = History::new();
        history.ok(write(1, 10));
        for step in [Armed, Effective, HealFailed] {
            history.fault_of("kill", 0, step);
        }
        let until_ns = from_ns + MINUTE_NS;
        history.check_observed(
            &small_expectations(),
            &Observations {
                starved: vec![StarvedTime { from_ns, until_ns }],
                failed_processes,
                ..Observations::default()
            },
        )
    };
    assert_inconclusive(&check(0, Vec::new()), "ROL-RESTART", "overloaded");
    let exit = FailedProcess {
        node: 0,
        started_ns: 0,
        exited_ns: MINUTE_NS,
        code: 1,
        log_line: None,
    };
    for result in [check(MINUTE_NS, Vec::new()), check(0, vec![exit])] {
        assert_violated(&result, "ROL-RESTART", &["failed-restart"]);
    }
}

#[test]
fn only_faults_that_always_terminate_nodes_count_as_restarts() {
    let mut history = History::new();
    history.ok(write(1, 10));
    // The title of a fault event may have details after the fault's name.
    let titles = ["kill", "restart like ext4, draw 8", "full-disk", "pause"];
    for (fault, name) in titles.into_iter().enumerate() {
        for step in [Armed, Effective, Healed] {
            history.fault_of(name, fault as u32, step);
        }
    }
    let result = history.check();
    assert_valid(&result, "ROL-RESTART");
    let reason = &on(&result, "ROL-RESTART").reason;
    assert!(reason.ends_with("2 successful restarts"), "{reason}");
}

/// For a store that a store file defines, only the facts of the failed heal show the exit.
#[test]
fn cpu_starvation_does_not_explain_an_exit_during_a_restart() {
    let exited = UnrecoveredNode::Exited {
        node: 0,
        log_line: None,
    };
    let running = UnrecoveredNode::Running {
        node: 0,
        error: "timeout".to_owned(),
    };
    for (node, expected) in [
        (exited, Verdict::Violated),
        (running, Verdict::Inconclusive),
    ] {
        let mut history = History::new();
        history
            .ok(write(1, 10))
            .fault(0, Armed)
            .fault(0, Effective)
            .fault(0, HealFailed);
        let Some(EventFacts::Fault(facts)) = history.facts.values_mut().next_back() else {
            panic!("the failed heal has no facts");
        };
        facts.unrecovered = vec![node];
        let observed = Observations {
            starved: vec![StarvedTime {
                from_ns: 0,
                until_ns: 60_000_000_000,
            }],
            ..Observations::default()
        };
        let result = history.check_observed(&small_expectations(), &observed);
        assert_eq!(on(&result, "ROL-RESTART").verdict, expected);
    }
}

#[test]
fn violated_when_a_node_exits_unexpectedly() {
    let mut history = History::new();
    history.ok(write(1, 10)).exit(1, "exited with code 1");
    let result = history.check();
    assert_violated(&result, "ROL-RESTART", &["exit"]);
    let explanation = &on(&result, "ROL-RESTART").findings[0].explanation;
    assert!(
        explanation.starts_with("n2 exited with code 1 at"),
        "{explanation}"
    );
    // The violation quotes the node's log.
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .exit(1, "exited with code 2: panic: tocommit(9) is out of range");
    let result = history.check();
    let explanation = &on(&result, "ROL-RESTART").findings[0].explanation;
    assert!(
        explanation.starts_with("n2 exited with code 2 at")
            && explanation.ends_with("Log: panic: tocommit(9) is out of range"),
        "{explanation}"
    );
}

#[test]
fn a_lost_exit_status_is_inconclusive() {
    let mut history = History::new();
    history.ok(write(1, 10)).exit(2, LOST_STATUS);
    let result = history.check();
    let restart = on(&result, "ROL-RESTART");
    assert_eq!(restart.verdict, Verdict::Inconclusive);
    assert!(
        restart
            .reason
            .contains("The exit status of 1 node was lost"),
        "{}",
        restart.reason
    );
    // A crash in the same run is still a violation.
    history.exit(0, "exited with code 2");
    assert_violated(&history.check(), "ROL-RESTART", &["exit"]);
}

#[test]
fn an_expected_halt_is_not_a_successful_restart() {
    let mut history = History::new();
    history.ok(write(1, 10)).fault(3, Armed).fault(3, Effective);
    history.outcome("ROL-HALT", &["halts"], "halts");
    if let Some(Event::Outcome(outcome)) = history.events.last_mut() {
        outcome.node = Some(0);
    }
    history.fault(3, Healed);
    let result = history.check();
    assert_valid(&result, "ROL-RESTART");
    assert!(on(&result, "ROL-RESTART").is_unexercised());
}

#[test]
fn a_halt_that_the_model_could_not_check_is_inconclusive() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .outcome("ROL-RESTART", &["any"], "halts");
    assert_valid(&history.check_as_is(), "ROL-RESTART");
    history
        .outcome("ROL-GATE", &["accepted"], "failed")
        .outcome("ROL-RESTART", &["any"], "halts");
    assert_inconclusive(&history.check(), "ROL-RESTART", "1 node start failed");
}

#[test]
fn an_exit_with_an_error_is_not_hidden_by_a_membership_step() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .outcome("ROL-REFUSE", &["refused"], "refused")
        .about(StepSubject::start("n1"), Some(0));
    let refused_ns = history.events.last().unwrap().time_ns();
    history
        .fault_of("member", 0, Armed)
        .fault_of("member", 0, Effective);
    let during_ns = history.events.last().unwrap().time_ns();
    history.fault_of("member", 0, Healed);
    let mut on_wrong_data = History::new();
    on_wrong_data
        .ok(write(1, 10))
        .outcome("ROL-REFUSE", &["any"], "serves")
        .about(StepSubject::start("n1"), Some(0))
        .fault_of("member", 0, Armed)
        .fault_of("member", 0, Effective)
        .fault_of("member", 0, Healed);
    let check = |history: &History, started_ns| {
        let mut expectations = small_expectations();
        expectations.member_changes.insert(
            0,
            MemberChange {
                node: 0,
                votes: true,
            },
        );
        let mut observed = Observations::default();
        observed.failed_processes.push(FailedProcess {
            node: 0,
            started_ns,
            exited_ns: during_ns,
            code: 1,
            log_line: None,
        });
        history.check_observed(&expectations, &observed)
    };
    assert_violated(&check(&on_wrong_data, 0), "ROL-RESTART", &["exit"]);
    for facts in on_wrong_data.facts.values_mut() {
        if let EventFacts::Outcome(start) = facts {
            start.may_exit = true;
        }
    }
    assert_valid(&check(&on_wrong_data, 0), "ROL-RESTART");
    let run_check = |started_ns| check(&history, started_ns);
    assert_violated(&run_check(refused_ns + 1), "ROL-RESTART", &["exit"]);
    // This is the process that refused to start. Its exit was recorded late.
    assert_valid(&run_check(0), "ROL-RESTART");
    // This process was started by the step, so its exit is reported as the step's outcome rather than here.
    assert_valid(&run_check(during_ns - 1), "ROL-RESTART");
}

#[test]
fn omitted_for_an_empty_history() {
    let result = check_events(&[], None, &small_expectations()).judgement;
    assert!(result.invariant("ROL-RESTART").is_none());
}

#[test]
fn an_earlier_violation_does_not_hide_a_call_that_halts() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .outcome("ROL-REFUSE", &["refused"], "accepted")
        .outcome("ROL-IDEMPOTENT", &["accepted", "any"], "halts");
    assert_violated(&history.check(), "ROL-RESTART", &["exit"]);
}

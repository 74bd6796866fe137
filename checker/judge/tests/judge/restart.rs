//! ROL-RESTART.

use elle_rs::history::Event;
use elle_rs::history::FaultStep::{Armed, Effective, HealFailed, Healed};
use keyquake_judge::{MemberChange, Verdict, judge};
use keyquake_record::FailedProcess;

use crate::build::{
    History, assert_inconclusive, assert_valid, assert_violated, modest, on, write,
};

/// How released versions recorded an exit without a status.
const LOST_STATUS: &str = "ended, and its exit status was lost";

#[test]
fn holds_when_killed_nodes_come_back() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault(0, Armed)
        .fault(0, Effective)
        .fault(0, Healed);
    let judgement = history.judged();
    assert_valid(&judgement, "ROL-RESTART");
    let reason = &on(&judgement, "ROL-RESTART").reason;
    assert!(reason.contains("1 restart served"), "{reason}");
}

#[test]
fn is_broken_when_a_killed_node_does_not_come_back() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault(0, Armed)
        .fault(0, Effective)
        .fault(0, HealFailed);
    assert_violated(&history.judged(), "ROL-RESTART", &["failed-restart"]);
}

#[test]
fn is_broken_when_a_node_does_not_serve_after_a_fault_that_may_have_ended_it() {
    for name in ["restart", "full-disk"] {
        let mut history = History::new();
        history.ok(write(1, 10));
        for step in [Armed, Effective, HealFailed] {
            history.fault_of(name, 0, step);
        }
        let judgement = history.judged();
        assert_violated(&judgement, "ROL-RESTART", &["failed-restart"]);
        let explanation = &on(&judgement, "ROL-RESTART").findings[0].explanation;
        assert!(
            explanation.starts_with(&format!("after {name} (fault 0)")),
            "{explanation}"
        );
    }
}

#[test]
fn only_faults_that_always_end_nodes_count_as_restarts() {
    let mut history = History::new();
    history.ok(write(1, 10));
    // A title may have details behind the name.
    let titles = ["kill", "restart like ext4, draw 8", "full-disk", "pause"];
    for (fault, name) in titles.into_iter().enumerate() {
        for step in [Armed, Effective, Healed] {
            history.fault_of(name, fault as u32, step);
        }
    }
    let judgement = history.judged();
    assert_valid(&judgement, "ROL-RESTART");
    let reason = &on(&judgement, "ROL-RESTART").reason;
    assert!(reason.ends_with("2 restarts served"), "{reason}");
}

#[test]
fn is_broken_when_a_node_ends_by_itself() {
    let mut history = History::new();
    history.ok(write(1, 10)).exit(1, "exited with code 1");
    let judgement = history.judged();
    assert_violated(&judgement, "ROL-RESTART", &["exit"]);
    let explanation = &on(&judgement, "ROL-RESTART").findings[0].explanation;
    assert!(
        explanation.starts_with("n2 exited with code 1 at"),
        "{explanation}"
    );
    // What its log says is quoted.
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .exit(1, "exited with code 2: panic: tocommit(9) is out of range");
    let judgement = history.judged();
    let explanation = &on(&judgement, "ROL-RESTART").findings[0].explanation;
    assert!(
        explanation.starts_with("n2 exited with code 2 at")
            && explanation.ends_with("Its log says: panic: tocommit(9) is out of range"),
        "{explanation}"
    );
}

#[test]
fn a_lost_exit_status_is_inconclusive() {
    let mut history = History::new();
    history.ok(write(1, 10)).exit(2, LOST_STATUS);
    let judgement = history.judged();
    let restart = on(&judgement, "ROL-RESTART");
    assert_eq!(restart.verdict, Verdict::Inconclusive);
    assert!(
        restart.reason.contains("1 node ended"),
        "{}",
        restart.reason
    );
    // A crash beside it stays one.
    history.exit(0, "exited with code 2");
    assert_violated(&history.judged(), "ROL-RESTART", &["exit"]);
}

#[test]
fn a_node_that_halts_by_right_is_no_restart_that_served() {
    let mut history = History::new();
    history.ok(write(1, 10)).fault(3, Armed).fault(3, Effective);
    history.outcome("ROL-HALT", &["halts"], "halts");
    if let Some(Event::Outcome(outcome)) = history.events.last_mut() {
        outcome.node = Some(0);
    }
    history.fault(3, Healed);
    let judgement = history.judged();
    assert_valid(&judgement, "ROL-RESTART");
    let reason = &on(&judgement, "ROL-RESTART").reason;
    assert!(reason.ends_with("0 restarts served"), "{reason}");
}

#[test]
fn a_halt_that_the_model_could_not_check_is_inconclusive() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .outcome("ROL-RESTART", &["any"], "halts");
    assert_valid(&history.judged_as_is(), "ROL-RESTART");
    history
        .outcome("ROL-GATE", &["accepted"], "failed")
        .outcome("ROL-RESTART", &["any"], "halts");
    assert_inconclusive(&history.judged(), "ROL-RESTART", "1 start failed");
}

#[test]
fn an_exit_with_an_error_is_not_hidden_by_a_membership_step() {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault_of("member", 0, Armed)
        .fault_of("member", 0, Effective);
    let during_ns = history.events.last().unwrap().time_ns();
    history.fault_of("member", 0, Healed);
    let judged = |started_ns| {
        let mut expectations = modest();
        expectations.member_changes.insert(
            0,
            MemberChange {
                node: 0,
                votes: true,
            },
        );
        expectations.failed_processes.push(FailedProcess {
            node: 0,
            started_ns,
            exited_ns: during_ns,
            code: 1,
        });
        history.judged_by(&expectations)
    };
    assert_violated(&judged(0), "ROL-RESTART", &["exit"]);
    // The step itself started this process, and reports its outcome.
    assert_valid(&judged(during_ns - 1), "ROL-RESTART");
}

#[test]
fn says_nothing_of_a_history_without_events() {
    let judgement = judge(&[], None, &modest()).judgement;
    assert!(judgement.invariant("ROL-RESTART").is_none());
}

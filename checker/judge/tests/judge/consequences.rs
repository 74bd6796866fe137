//! Anomalies that clients observe during an operator step are attributed to that step.

use elle_rs::history::{Event, FaultStep, Kind, Phase};
use keyquake_judge::{Expectations, Promises, Verdict};
use keyquake_record::StepSubject;

use crate::build::{
    History, append, assert_valid, assert_violated, list, on, read, small_expectations,
    small_promises, write,
};

const BARRIER: &str = "ROL-BARRIER";
const HALT: &str = "ROL-HALT";

/// Starts the admin call that enables Raft log encryption. [`responded`] completes it.
fn armed(history: &mut History) {
    history.fault_of("admin", 3, FaultStep::Armed);
}

fn cutover() -> StepSubject {
    let call = "enable-raft-envelope";
    StepSubject::call(call, call, Some("n1"))
}

fn responded(history: &mut History, observed: &str) {
    history.outcome(BARRIER, &["accepted"], observed);
    history.about(cutover(), None);
    history.fault_of("admin", 3, FaultStep::Effective);
    history.fault_of("admin", 3, FaultStep::Healed);
}

/// Checks a history in which a read misses an acknowledged write. `meanwhile` selects whether the write was in flight
/// while Raft log encryption was being enabled.
fn lost(meanwhile: bool, observed: &str) -> keyquake_judge::Judgement {
    let mut history = History::new();
    history.ok(write(1, 10));
    if !meanwhile {
        history.ok(write(1, 11));
    }
    armed(&mut history);
    if meanwhile {
        history.ok(write(1, 11));
    }
    responded(&mut history, observed);
    history.ok(read(1, Some(10)));
    history.check()
}

#[test]
fn a_write_lost_at_the_barrier_is_a_finding_of_the_barrier() {
    let result = lost(true, "accepted");
    assert_violated(&result, BARRIER, &["stale-read"]);
    let explanation = &on(&result, BARRIER).findings[0].explanation;
    assert!(explanation.starts_with("Raft log encryption was enabled between"));
    assert_eq!(on(&result, "LIN").verdict, Verdict::Violated);

    let before = lost(false, "accepted");
    assert_valid(&before, BARRIER);
    assert_eq!(on(&before, "LIN").verdict, Verdict::Violated);
}

#[test]
fn a_call_that_changes_nothing_has_no_barrier() {
    let mut history = History::new();
    history.ok(write(1, 10));
    armed(&mut history);
    history.ok(write(1, 11));
    history.outcome("ROL-IDEMPOTENT", &["accepted"], "accepted");
    history.about(cutover(), None);
    history.ok(read(1, Some(10)));
    let result = history.check();
    assert_violated(&result, "LIN", &["stale-read"]);
    assert!(result.invariants.iter().all(|one| one.id != BARRIER));
}

#[test]
fn a_write_lost_before_the_barrier_is_not_attributed_to_it() {
    let mut history = History::new();
    for key in [1, 2] {
        if key == 2 {
            armed(&mut history);
        }
        history.ok(write(key, 10)).ok(write(key, 11));
        history.ok(read(key, Some(10)));
    }
    responded(&mut history, "accepted");
    let result = history.check();
    assert_violated(&result, "LIN", &["stale-read", "stale-read"]);
    assert_valid(&result, BARRIER);
}

#[test]
fn a_rejected_cutover_has_no_barrier() {
    let refused = lost(true, "refused not-bootstrapped");
    let anomalies: Vec<_> = on(&refused, BARRIER).findings.iter().collect();
    assert_eq!(anomalies.len(), 1, "only the outcome itself: {anomalies:?}");
    assert_eq!(anomalies[0].anomaly, "unexpected-outcome");
}

/// Checks a history with appends before and after Raft log encryption is enabled. The later appends have the outcome
/// `after`.
fn appends(after: Kind) -> keyquake_judge::Judgement {
    let mut history = History::new();
    history.ok(append(1, 10)).ok(list(1, &[10]));
    let sent_before = history.start_operation(append(2, 15));
    armed(&mut history);
    responded(&mut history, "accepted");
    history.end(&sent_before, Kind::Ok);
    for value in 20..30 {
        history.run(append(1, value), after).wait(20);
    }
    history.check()
}

#[test]
fn a_barrier_that_never_ends_is_a_finding_of_the_barrier() {
    let shut = appends(Kind::Info);
    assert_violated(&shut, BARRIER, &["unavailable"]);
    let open = appends(Kind::Ok);
    assert_valid(&open, BARRIER);
    assert_eq!(small_expectations().promises.recovery_bound_ns, 100_000_000);
}

/// Checks a history in which a member halts, and `node` then serves a stale read.
fn halted(node: u16, started_anew: bool) -> History {
    let mut history = History::new();
    history.ok(write(1, 10));
    history.outcome(HALT, &["halts"], "halts ErrKEKNotConfigured");
    history.about(StepSubject::affected_member("n3"), Some(2));
    // A step outcome that only describes the member's files must not end the period in which the member is halted.
    history.outcome(HALT, &["unchanged"], "unchanged");
    history.about(StepSubject::disk_after_start("n3"), Some(2));
    history.ok(write(1, 11));
    if started_anew {
        history.outcome("ROL-RECOVER", &["serves"], "serves");
        history.about(StepSubject::start("n3"), Some(2));
    }
    // Requests go to the nodes round-robin, by process number.
    while history
        .events
        .iter()
        .filter(|e| matches!(e, Event::Op(op) if op.kind == Kind::Invoke))
        .count()
        % 3
        != usize::from(node + 2) % 3
    {
        history.ok(write(2, 100 + history.events.len() as u64));
    }
    history.ok(read(1, Some(10)));
    history
}

#[test]
fn a_store_without_a_rollout_has_no_halted_members() {
    let result = halted(2, false).check_with(&Expectations {
        promises: Promises {
            has_rollout: false,
            ..small_promises()
        },
        ..small_expectations()
    });
    assert_violated(&result, "LIN", &["stale-read"]);
    assert_valid(&result, HALT);
}

#[test]
fn a_stale_read_from_a_halted_member_is_attributed_to_the_halt() {
    assert_violated(&halted(2, false).check(), HALT, &["stale-read"]);
    assert_valid(&halted(1, false).check(), HALT);
    assert_valid(&halted(2, true).check(), HALT);
    assert_eq!(
        on(&halted(1, false).check(), "LIN").verdict,
        Verdict::Violated
    );
}

#[test]
fn a_lost_write_is_not_attributed_to_a_halt() {
    let mut history = halted(2, false);
    let result = history.phase(Phase::Final).ok(read(1, Some(10))).check();
    assert_violated(&result, "DUR", &["lost-write"]);
    assert_valid(&result, HALT);
}

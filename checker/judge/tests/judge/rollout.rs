//! ROL-*: the outcomes of operator steps.

use keyquake_judge::Verdict;
use keyquake_record::{NodeStart, Observations, StarvedTime};

use crate::build::{
    History, assert_inconclusive, assert_valid, assert_violated, on, small_expectations, write,
};

const GATE: &str = "ROL-GATE";

fn check_outcomes(outcomes: &[(&[&str], &str)]) -> keyquake_judge::Judgement {
    let mut history = History::new();
    history.ok(write(1, 10));
    for (expected, observed) in outcomes {
        history.outcome(GATE, expected, observed);
    }
    history.check()
}

#[test]
fn holds_when_every_outcome_is_allowed() {
    let result = check_outcomes(&[
        (
            &["accepted", "refused proposer-not-configured"],
            "refused proposer-not-configured",
        ),
        (&["refused"], "refused proposer-not-configured"),
        (&["unchanged"], "unchanged"),
        (&["any"], "serves"),
    ]);
    assert_valid(&result, GATE);
    let reason = &on(&result, GATE).reason;
    assert_eq!(
        reason,
        "3 outcomes as expected: 2 refused proposer-not-configured, 1 unchanged"
    );
    assert_eq!(
        on(&result, GATE).unchecked,
        ["1 step outcome (the rollout rules allow any outcome)"]
    );
}

#[test]
fn violated_by_a_wrong_outcome_or_error_name() {
    for (expected, observed) in [
        (&["refused"][..], "accepted"),
        (&["refused ErrKEKMismatch"], "refused ErrNodeIDCollision"),
        (&["refused ErrKEKMismatch"], "refused"),
        (&["serves"], "refused ErrKEKMismatch"),
        (&["serves"], "halts"),
        (&["unchanged"], "changed"),
        (&[], "accepted"),
    ] {
        let result = check_outcomes(&[(&["accepted"], "accepted"), (expected, observed)]);
        assert_violated(&result, GATE, &["unexpected-outcome"]);
    }
}

#[test]
fn inconclusive_if_an_outcome_is_unknown() {
    for (expected, observed) in [
        (&["refused"][..], "indeterminate"),
        (&["accepted"], "failed"),
        (&["unchanged"], "unknown"),
        (&["any"], "unknown"),
        (&["accepted"], "a word of a later version"),
        (&["a word of a later version"], "accepted"),
    ] {
        let result = check_outcomes(&[(&["accepted"], "accepted"), (expected, observed)]);
        let verdict = on(&result, GATE).verdict;
        assert_eq!(verdict, Verdict::Inconclusive, "{expected:?} {observed}");
    }
}

#[test]
fn cpu_starvation_explains_only_an_unreachable_member_or_kms() {
    let check = |observed: &str, from_ns: u64| {
        let mut history = History::new();
        history.ok(write(1, 10));
        history.outcome(GATE, &["accepted"], observed);
        let until_ns = from_ns + 1_000_000_000;
        history.check_observed(
            &small_expectations(),
            &Observations {
                starved: vec![StarvedTime { from_ns, until_ns }],
                ..Observations::default()
            },
        )
    };
    let unreachable = "refused member-unreachable";
    assert_inconclusive(&check(unreachable, 0), GATE, "overloaded");
    let no_kms = "refused kms-unavailable";
    assert_inconclusive(&check(no_kms, 0), GATE, "overloaded");
    let a_minute_later = 60_000_000_000;
    for result in [
        check(unreachable, a_minute_later),
        check(no_kms, a_minute_later),
        check("refused key-in-use", 0),
    ] {
        assert_violated(&result, GATE, &["unexpected-outcome"]);
    }
}

#[test]
fn start_outcomes_are_checked_by_rol_restart() {
    let mut history = History::new();
    history.ok(write(1, 10));
    history.outcome("ROL-RESTART", &["serves"], "serves");
    assert_valid(&history.check(), "ROL-RESTART");
    history.outcome("ROL-RESTART", &["serves"], "refused ErrKEKMismatch");
    assert_violated(&history.check(), "ROL-RESTART", &["unexpected-outcome"]);
    let ids = history.check();
    let ids = ids.invariants.iter().filter(|one| one.id == "ROL-RESTART");
    assert_eq!(ids.count(), 1);
}

#[test]
fn only_the_subject_of_an_invariant_exercises_it() {
    let count = |id: &str, expected: &[&str], observed: &str| {
        let mut history = History::new();
        history.outcome("ROL-HALT", &["any"], "halts");
        on(&history.outcome(id, expected, observed).check(), id).exercised
    };
    for (id, subject, other) in [
        (
            GATE,
            "refused proposer-not-configured",
            "refused not-leader",
        ),
        ("ROL-CAPABLE", "refused member-not-capable", "accepted"),
        ("ROL-REFUSE", "refused ErrKEKMismatch", "serves"),
        ("ROL-HALT", "halts", "serves"),
        ("ROL-RECOVER", "serves", "indeterminate"),
        ("ROL-RESTART", "serves", "unchanged"),
        ("ROL-BARRIER", "accepted", "failed"),
        ("ROL-IDEMPOTENT", "refused already-bootstrapped", "failed"),
        ("ROL-MEMBER", "accepted", "refused not-leader"),
    ] {
        assert_eq!(count(id, &[subject], subject), Some(1), "{id}");
        assert_eq!(count(id, &[other], other), Some(0), "{id}");
        assert_eq!(count(id, &["any"], subject), Some(0), "{id}");
    }
    assert_eq!(count(GATE, &["accepted", "refused"], "refused"), Some(0));
    assert_eq!(count(GATE, &["accepted"], "refused"), Some(1));
}

#[test]
fn omitted_without_steps() {
    assert!(check_outcomes(&[]).invariant(GATE).is_none());
}

#[test]
fn the_expectation_is_a_sentence() {
    let result = check_outcomes(&[(&["accepted", "indeterminate", "failed", "refused"], "halts")]);
    let violation = &on(&result, GATE).findings[0];
    let sentence = "it should be accepted (the table says so), but the outcome was `halts`";
    assert!(violation.explanation.contains(sentence), "{violation}");
}

#[test]
fn a_rejection_for_a_member_that_has_halted_is_counted_but_no_violation() {
    let check = |has_halted: bool| {
        let mut history = History::new();
        if has_halted {
            history.exit(1, "halted: cannot apply");
        }
        history
            .outcome("ROL-CAPABLE", &["accepted"], "refused member-unreachable")
            .check()
    };
    assert_eq!(on(&check(false), "ROL-CAPABLE").findings.len(), 1);
    let result = check(true);
    assert!(on(&result, "ROL-CAPABLE").findings.is_empty());
    assert_eq!(
        on(&result, "ROL-CAPABLE").unchecked,
        ["1 rejected step (a member had failed)"]
    );
}

#[test]
fn a_restarted_member_may_be_unreachable_only_during_its_reconnect_backoff() {
    let mut history = History::new();
    history.ok(write(1, 10));
    history.outcome("ROL-CAPABLE", &["accepted"], "refused member-unreachable");
    let step_ns = on(&history.check(), "ROL-CAPABLE").findings[0]
        .time_ns
        .unwrap();
    let start = |from_ns, until_ns| NodeStart {
        node: 1,
        pid: 1,
        release: None,
        from_ns,
        until_ns,
        was_ready: true,
        has_failed: false,
    };
    // The member restarted a quarter of the run before the step.
    let back_ns = step_ns * 3 / 4;
    for (exit_ns, max_backoff_ns, findings) in [(1, u64::MAX, 0), (1, 0, 1), (back_ns, u64::MAX, 1)]
    {
        let mut expectations = small_expectations();
        expectations.promises.max_backoff_ns = max_backoff_ns;
        let observations = Observations {
            starts: vec![start(0, Some(exit_ns)), start(back_ns, None)],
            ..Observations::default()
        };
        let result = history.check_observed(&expectations, &observations);
        let verdict = on(&result, "ROL-CAPABLE");
        assert_eq!(
            (verdict.findings.len(), verdict.unchecked.len()),
            (findings, 1 - findings)
        );
    }
}

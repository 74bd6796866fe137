//! Tests of AVAIL (availability). The recovery bound of these tests is 100 ms.

use elle_rs::history::FaultStep::{Armed, Effective, HealFailed, Healed};
use elle_rs::history::{Event, Kind, Phase};
use keyquake_judge::{Expectations, InvariantVerdict, Promises, Verdict};
use keyquake_record::{Observations, StarvedTime, StepSubject};

use crate::build::{
    History, MILLISECOND, append, assert_inconclusive, assert_valid, assert_violated, on, read,
    small_expectations, small_promises, write,
};

fn with_fault() -> History {
    let mut history = History::new();
    history.ok(write(1, 10)).fault(0, Armed).fault(0, Effective);
    history
        .run(write(1, 11), Kind::Info)
        .wait(1_000)
        .run(write(1, 12), Kind::Info);
    history.fault(0, Healed);
    history
}

#[test]
fn holds_when_operations_succeed_again() {
    let mut history = with_fault();
    history
        .run(write(1, 13), Kind::Fail)
        .wait(50)
        .ok(read(1, Some(10)));
    let result = history.check();
    assert_valid(&result, "AVAIL");
    // Requests during the fault could not have violated the invariant.
    assert_eq!(on(&result, "AVAIL").exercised, Some(3));
    let reason = &on(&result, "AVAIL").reason;
    assert!(reason.starts_with("No outage, limit 0.1 s"), "{reason}");
}

#[test]
fn violated_when_nothing_succeeds_after_healing() {
    let mut history = with_fault();
    for value in 20..30 {
        history.run(write(1, value), Kind::Info).wait(20);
    }
    history.ok(read(1, Some(10)));
    let result = history.check();
    assert_violated(&result, "AVAIL", &["unavailable"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.starts_with("the cluster served no writes for 0.2 s")
            && explanation.contains("fault 1 (kill)"),
        "{explanation}"
    );
}

#[test]
fn violated_when_the_run_starts_with_an_outage() {
    let mut history = History::new();
    for value in 20..30 {
        history.run(append(1, value), Kind::Fail).wait(20);
    }
    assert_violated(&history.check(), "AVAIL", &["unavailable"]);
}

#[test]
fn the_bound_starts_with_a_late_workload() {
    let check = |starts_at_ms: u64, failures: u64| {
        let mut history = History::new();
        history.wait(starts_at_ms);
        for value in 0..failures {
            history.run(write(1, 20 + value), Kind::Fail).wait(20);
        }
        history.ok(write(1, 10)).ok(read(1, Some(10)));
        history.phase(Phase::End).check_with(&Expectations {
            last_workload_start_ns: starts_at_ms * MILLISECOND,
            ..small_expectations()
        })
    };
    for starts_at_ms in [90, 1_000] {
        assert_valid(&check(starts_at_ms, 2), "AVAIL");
        assert_violated(&check(starts_at_ms, 10), "AVAIL", &["unavailable"]);
    }
}

#[test]
fn each_workload_has_to_recover() {
    let mut history = with_fault();
    for value in 20..30 {
        history
            .ok(write(1, value))
            .run(append(1, value), Kind::Info)
            .wait(20);
    }
    let result = history.check();
    assert_violated(&result, "AVAIL", &["unavailable"]);
    assert!(
        on(&result, "AVAIL").findings[0]
            .explanation
            .contains("Affected clients: append.")
    );
}

#[test]
fn an_outage_under_a_fault_is_no_finding() {
    // Fault 1 starts before the bound expires, and is never healed.
    let mut history = with_fault();
    history.wait(20).fault(1, Armed).wait(500);
    for value in 20..30 {
        history.run(write(1, value), Kind::Info).wait(20);
    }
    history
        .fault(1, HealFailed)
        .wait(1_000)
        .run(write(1, 40), Kind::Info);
    assert_valid(&history.check(), "AVAIL");
    // Healing one of two overlapping faults does not start a fault-free period.
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .fault(0, Armed)
        .fault(1, Armed)
        .fault(0, Healed);
    for value in 20..30 {
        history.run(write(1, value), Kind::Info).wait(20);
    }
    history.fault(1, Healed).ok(write(1, 50));
    assert_valid(&history.check(), "AVAIL");
}

#[test]
fn inconclusive_if_no_period_is_long_enough() {
    let mut history = History::new();
    history.run(write(1, 10), Kind::Info);
    assert_inconclusive(&history.check(), "AVAIL", "long enough to check recovery");
}

#[test]
fn an_outage_by_design_is_not_checked() {
    let mut history = History::new();
    history.ok(write(1, 10)).outage(true).wait(20);
    for value in 20..30 {
        history.run(write(1, value), Kind::Info).wait(20);
    }
    history.outage(false).ok(write(1, 50));
    let result = history.check();
    assert_valid(&result, "AVAIL");
    let reason = &on(&result, "AVAIL").unchecked.join("; ");
    assert!(
        reason.contains("1 outage that the plan") && reason.contains("2 of 3 members"),
        "{reason}"
    );
    // The recovery bound applies again after the outage.
    history.outage(true).outage(false);
    for value in 60..70 {
        history.run(write(1, value), Kind::Info).wait(20);
    }
    assert_violated(&history.check(), "AVAIL", &["unavailable"]);
}

/// Runs `times` writes at intervals of 20 ms. Every write to one of `nodes` fails.
fn run_failing_on(history: &mut History, times: u64, first: u64, nodes: &[u16]) {
    for value in first..first + times {
        let pending = history.start_operation(write(1, value));
        let fails = match history.events.last() {
            Some(Event::Op(op)) => op.node.is_some_and(|node| nodes.contains(&node)),
            _ => false,
        };
        let kind = if fails { Kind::Fail } else { Kind::Ok };
        history.end(&pending, kind).wait(20);
    }
}

const ALL: [u16; 3] = [0, 1, 2];

#[test]
fn service_must_continue_in_a_fault_free_period() {
    let mut history = History::new();
    run_failing_on(&mut history, 10, 100, &[]);
    run_failing_on(&mut history, 10, 200, &ALL);
    run_failing_on(&mut history, 10, 300, &[]);
    let result = history.check();
    assert_violated(&result, "AVAIL", &["unavailable"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.contains("No node exit, fault or operator step explains the outage"),
        "{explanation}"
    );
    // An outage that is shorter than the bound is tolerated, and a period without requests is not an outage.
    let mut history = History::new();
    run_failing_on(&mut history, 10, 100, &[]);
    run_failing_on(&mut history, 3, 200, &ALL);
    run_failing_on(&mut history, 10, 300, &[]);
    history.wait(5_000);
    run_failing_on(&mut history, 10, 400, &[]);
    assert_valid(&history.check(), "AVAIL");
}

#[test]
fn a_store_that_still_fails_after_the_clients_were_idle_is_not_valid() {
    let mut expectations = small_expectations();
    expectations.promises.recovery_bound_ns = 5_000 * MILLISECOND;
    let mut history = with_fault();
    run_failing_on(&mut history, 10, 100, &ALL);
    history.wait(10_000);
    run_failing_on(&mut history, 10, 200, &ALL);
    assert_inconclusive(&history.check_with(&expectations), "AVAIL", "still failing");
    run_failing_on(&mut history, 10, 300, &[]);
    assert_valid(&history.check_with(&expectations), "AVAIL");
}

#[test]
fn a_paused_host_is_not_an_outage() {
    let mut history = History::new();
    run_failing_on(&mut history, 10, 100, &[]);
    let waiting: Vec<_> = (200..206)
        .map(|value| history.start_operation(write(1, value)))
        .collect();
    history.wait(5_000);
    for pending in &waiting {
        history.end(pending, Kind::Info);
    }
    run_failing_on(&mut history, 10, 300, &[]);
    assert_valid(&history.check(), "AVAIL");
}

#[test]
fn detects_a_halted_node_while_the_others_serve() {
    let check_halted = |back: bool| {
        let mut history = History::new();
        run_failing_on(&mut history, 12, 100, &[]);
        history.exit(2, "has halted, and its process stays up: no such key 77");
        run_failing_on(&mut history, if back { 6 } else { 30 }, 200, &[2]);
        run_failing_on(&mut history, 12, 300, &[]);
        history.check()
    };
    let result = check_halted(false);
    assert_violated(&result, "AVAIL", &["unavailable"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.starts_with("n3 served no writes")
            && explanation.contains("n3 has halted, and its process stays up at")
            && explanation.contains("no such key 77"),
        "{explanation}"
    );
    assert_valid(&check_halted(true), "AVAIL");
}

#[test]
fn names_the_cause_of_an_outage_instead_of_the_latest_fault() {
    let mut history = History::new();
    history.ok(write(1, 10)).fault_of("admin", 3, Armed);
    history.outcome("ROL-IDEMPOTENT", &["accepted"], "halts");
    history.fault_of("admin", 3, Effective);
    history.fault_of("admin", 3, Healed);
    for fault in 4..7 {
        history.fault(fault, Armed).wait(30).fault(fault, Healed);
        run_failing_on(&mut history, 10, u64::from(fault) * 100, &ALL);
    }
    let result = history.check();
    // An outage that spans several faults is reported once.
    assert_violated(&result, "AVAIL", &["unavailable"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.contains("admin bootstrap (step 4 of the plan) had the outcome `halts`"),
        "{explanation}"
    );
}

/// Adds consecutive faults, each followed by a fault-free period of `fault_free_ms`. The `unserved` nodes fail all
/// requests.
fn faults_in_a_row(history: &mut History, fault_free_ms: u64, unserved: &[u16]) {
    for fault in 0..8 {
        history.fault(fault, Armed).fault(fault, Effective);
        run_failing_on(history, 3, 1_000 + u64::from(fault) * 100, unserved);
        history.fault(fault, Healed);
        run_failing_on(
            history,
            fault_free_ms / 20,
            1_050 + u64::from(fault) * 100,
            unserved,
        );
    }
}

#[test]
fn sums_short_fault_free_periods() {
    for (unserved, who) in [(&ALL[..], "the cluster served no"), (&[1], "n2 served no")] {
        let mut history = History::new();
        run_failing_on(&mut history, 12, 100, &[]);
        faults_in_a_row(&mut history, 60, unserved);
        let result = history.check();
        assert_violated(&result, "AVAIL", &["unavailable"]);
        let explanation = &on(&result, "AVAIL").findings[0].explanation;
        assert!(explanation.contains(who), "{explanation}");
    }
    let mut history = History::new();
    run_failing_on(&mut history, 12, 100, &[]);
    faults_in_a_row(&mut history, 60, &[]);
    assert_valid(&history.check(), "AVAIL");
}

#[test]
fn a_node_that_refused_to_start_need_not_serve() {
    for (observed, is_valid) in [("refused kek-mismatch", true), ("serves", false)] {
        let mut history = History::new();
        run_failing_on(&mut history, 12, 100, &[]);
        history.outcome("ROL-REFUSE", &[observed], observed);
        if let Some(Event::Outcome(outcome)) = history.events.last_mut() {
            outcome.node = Some(1);
        }
        faults_in_a_row(&mut history, 60, &[1]);
        let result = history.check();
        if is_valid {
            assert_valid(&result, "AVAIL")
        } else {
            assert_violated(&result, "AVAIL", &["unavailable"])
        }
    }
}

#[test]
fn nodes_that_wrongly_refuse_to_start_do_not_excuse_the_cluster() {
    let mut history = History::new();
    run_failing_on(&mut history, 12, 100, &[]);
    for expected in ["serves", "any"] {
        for (node, name) in [(0, "n1"), (1, "n2")] {
            history
                .outcome("ROL-RESTART", &[expected], "refused")
                .about(StepSubject::start(name), Some(node));
        }
    }
    run_failing_on(&mut history, 12, 200, &ALL);
    assert_violated(&history.check(), "AVAIL", &["unavailable"]);
}

#[test]
fn the_cluster_has_time_to_recover_after_each_full_outage() {
    let run_check = |recovers: bool| {
        let mut history = History::new();
        run_failing_on(&mut history, 12, 100, &[]);
        faults_in_a_row(&mut history, 60, &ALL);
        for event in &mut history.events {
            if let Event::Fault(fault) = event {
                fault.nodes = ALL.to_vec();
            }
        }
        run_failing_on(&mut history, 60, 5_000, if recovers { &[] } else { &ALL });
        history.check()
    };
    assert_valid(&run_check(true), "AVAIL");
    assert_violated(&run_check(false), "AVAIL", &["unavailable"]);
}

fn check_availability(history: &History, expectations: &Expectations) -> InvariantVerdict {
    on(&history.check_with(expectations), "AVAIL").clone()
}

#[test]
fn an_outage_during_cpu_starvation_is_inconclusive() {
    let mut history = with_fault();
    let healed_ns = history.events.last().unwrap().time_ns();
    run_failing_on(&mut history, 10, 20, &[0, 1, 2]);
    let over_ns = history.events.last().unwrap().time_ns();
    history.ok(write(1, 39));
    let starved = |history: &History, from_ns, until_ns| {
        let observed = Observations {
            starved: vec![StarvedTime { from_ns, until_ns }],
            ..Observations::default()
        };
        on(
            &history.check_observed(&small_expectations(), &observed),
            "AVAIL",
        )
        .clone()
    };
    // CPU starvation that precedes the outage does not explain it.
    let before = starved(&history, 1, healed_ns);
    assert_eq!(before.verdict, Verdict::Violated, "{before}");
    let during = starved(&history, healed_ns, over_ns);
    assert_eq!(during.verdict, Verdict::Inconclusive, "{during}");
    assert!(
        during.reason.contains("the host was overloaded"),
        "{during}"
    );
    // Failures that continue after the CPU starvation has ended are a violation.
    run_failing_on(&mut history, 10, 40, &[0, 1, 2]);
    let after = starved(&history, healed_ns, over_ns);
    assert_eq!(after.verdict, Verdict::Violated, "{after}");
    // CPU starvation does not affect a valid verdict.
    let mut fine = with_fault();
    fine.ok(read(1, Some(10))).wait(200).ok(read(1, Some(10)));
    let fine = starved(&fine, healed_ns, over_ns);
    assert_eq!(fine.verdict, Verdict::Valid, "{fine}");
}

#[test]
fn reconnect_backoff_extends_the_recovery_bound() {
    // Each case has either one 50 ms outage, or two outages separated by a gap too short for the nodes to reconnect.
    for (outages, recovers_after_ms, is_fine) in [(1, 135, true), (1, 190, false), (2, 190, true)] {
        let mut history = History::new();
        history.ok(write(1, 10));
        for fault in 0..outages {
            history
                .fault(fault, Armed)
                .wait(50)
                .fault(fault, Healed)
                .wait(5);
        }
        run_failing_on(&mut history, recovers_after_ms / 22, 20, &[0, 1, 2]);
        history.ok(read(1, Some(10)));
        let lossy_links = Expectations {
            lossy_faults: (0..outages).collect(),
            ..small_expectations()
        };
        let expectations = Expectations {
            promises: Promises {
                max_backoff_ns: 1_000 * MILLISECOND,
                ..small_promises()
            },
            ..small_expectations()
        };
        let verdict = check_availability(&history, &expectations);
        let expected = if is_fine {
            Verdict::Valid
        } else {
            Verdict::Violated
        };
        assert_eq!(
            verdict.verdict, expected,
            "{outages} {recovers_after_ms}: {verdict}"
        );
        let by_tcp = check_availability(&history, &lossy_links);
        assert_eq!(by_tcp.verdict, expected, "{by_tcp}");
        let strict = check_availability(&history, &small_expectations());
        assert_eq!(strict.verdict, Verdict::Violated, "{strict}");
    }
}

fn sequential() -> Expectations {
    Expectations {
        sequential_workloads: vec!["register"],
        planned_faults: Some(0),
        ..small_expectations()
    }
}

#[test]
fn repeated_rejections_between_successes_are_a_violation() {
    let check = |error: &str, times: u64, has_faults: bool| {
        let mut history = History::new();
        history.on_node(0, write(1, 1), None);
        for turn in 0..times {
            for step in [Armed, Effective, Healed]
                .into_iter()
                .filter(|_| has_faults)
            {
                history.fault(turn as u32, step);
            }
            history.on_node(0, write(2 + turn, 7), Some(error));
            history.on_node(0, write(1, 10 + turn), None);
        }
        history.phase(Phase::End).check_with(&sequential())
    };
    assert_violated(&check("unknown: no", 3, false), "AVAIL", &["rejected"]);
    assert_valid(&check("unknown: no", 2, false), "AVAIL");
    assert_valid(&check("unknown: no", 3, true), "AVAIL");
    for error in ["too-large: no", "timeout: no", "not-leader: no"] {
        assert_valid(&check(error, 3, false), "AVAIL");
    }
}

#[test]
fn other_protocols_and_nodes_do_not_hide_failing_writes() {
    let other_protocol = keyquake_record::KEYS_PER_WORKLOAD;
    for (node, key, text) in [
        (0, other_protocol, "to the cluster failed"),
        (1, 2, "to n2 failed"),
    ] {
        let mut history = History::new();
        for value in 1..4 {
            history.on_node(node, write(key, value), Some("no-leader: no"));
            history.on_node(0, write(1, value), None);
        }
        let result = history.phase(Phase::End).check_with(&sequential());
        assert_inconclusive(&result, "AVAIL", text);
    }
}

#[test]
fn other_protocols_do_not_hide_an_outage() {
    let other_protocol = keyquake_record::KEYS_PER_WORKLOAD;
    let mut history = History::new();
    for value in 20..30 {
        history.run(write(other_protocol, value), Kind::Info);
        history.ok(write(1, value)).wait(20);
    }
    assert_violated(&history.check(), "AVAIL", &["unavailable"]);
}

#[test]
fn a_command_that_the_store_lacks_is_counted_but_no_outage() {
    let mut history = with_fault();
    for value in 20..30 {
        history
            .on_node(0, write(1, value), Some("unsupported: ERR unknown command"))
            .wait(20);
    }
    history.ok(read(1, Some(10)));
    assert_violated(&history.check(), "AVAIL", &["unavailable"]);
    let promises = Promises {
        has_rollout: false,
        ..small_promises()
    };
    let result = history.check_with(&Expectations {
        promises,
        ..small_expectations()
    });
    assert_valid(&result, "AVAIL");
    let unchecked = &on(&result, "AVAIL").unchecked;
    assert!(
        unchecked
            .iter()
            .any(|item| item.starts_with("10 requests (the store lacks")),
        "{unchecked:?}"
    );
}

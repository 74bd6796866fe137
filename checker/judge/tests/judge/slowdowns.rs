//! Tests of the slowdowns and stalls that AVAIL (availability) reports.

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use elle_rs::history::Kind;
use keyquake_judge::{Expectations, FaultEffect, Promises};
use keyquake_record::{Leadership, Observations, StarvedTime};

use crate::build::{
    History, MILLISECOND, OpenOperation, assert_inconclusive, assert_valid, assert_violated, on,
    small_expectations, small_promises, write,
};

const ALL: [u16; 3] = [0, 1, 2];

/// Runs ten concurrent clients per node for `for_ms`. Requests to `nodes` are delayed by `longer_ms`.
fn run_clients(history: &mut History, for_ms: u64, first: u64, (nodes, longer_ms): (&[u16], u64)) {
    for round in 0..for_ms / (60 + longer_ms) {
        let values = (0..30).map(|number| first + round * 30 + number);
        let pending: Vec<_> = values
            .map(|value| history.start_operation(write(1, value)))
            .collect();
        let is_slow = |one: &&OpenOperation| nodes.contains(&one.node());
        let (slow, others): (Vec<_>, Vec<_>) = pending.iter().partition(is_slow);
        for one in others {
            history.end(one, Kind::Ok);
        }
        history.wait(longer_ms);
        for one in slow {
            history.end(one, Kind::Ok);
        }
    }
}

#[test]
fn detects_a_slowdown() {
    let run_check = |before_ms: u64, after: (&[u16], u64)| {
        let mut history = History::new();
        history.ok(write(1, 10));
        run_clients(&mut history, 5_000, 100, (&ALL, before_ms));
        run_clients(&mut history, 4_000, 100_000, after);
        history.check()
    };
    for (after, what) in [
        ((&[1][..], 150), "n2 became"),
        ((&ALL, 440), "the store became"),
    ] {
        let result = run_check(0, after);
        assert_violated(&result, "AVAIL", &["slower"]);
        let explanation = &on(&result, "AVAIL").findings[0].explanation;
        assert!(explanation.starts_with(what), "{explanation}");
    }
    // No violation is reported for a small slowdown, as on a busy host, or for a store that was slow from the start.
    for (before_ms, after_ms) in [(0, 30), (200, 200), (150, 0)] {
        assert_valid(&run_check(before_ms, (&ALL, after_ms)), "AVAIL");
    }
}

#[test]
fn a_busy_host_excuses_a_slowdown_only_in_the_slow_period() {
    let check = |from_ms: u64, until_ms: u64| {
        let mut history = History::new();
        history.ok(write(1, 10));
        run_clients(&mut history, 5_000, 100, (&ALL, 0));
        run_clients(&mut history, 4_000, 100_000, (&ALL, 440));
        let observed = Observations {
            busy: vec![StarvedTime {
                from_ns: from_ms * MILLISECOND,
                until_ns: until_ms * MILLISECOND,
            }],
            ..Observations::default()
        };
        history.check_observed(&small_expectations(), &observed)
    };
    assert_violated(&check(0, 5_000), "AVAIL", &["slower"]);
    assert_inconclusive(&check(5_000, 10_000), "AVAIL", "overloaded");
}

#[test]
fn load_that_backs_off_does_not_hide_a_slowdown() {
    // The latency stays near 150 ms, while the number of busy clients falls from 12 to `clients`.
    let check = |clients: u64, has_backed_off: bool| {
        let mut history = History::new();
        for round in 0..150 {
            let pending: Vec<_> = (0..if round < 50 { 12 } else { clients })
                .map(|client| history.start_operation(write(1, 1 + round * 12 + client)))
                .collect();
            history.wait(150);
            for one in &pending {
                history.end(one, Kind::Ok);
            }
        }
        history.check_with(&Expectations {
            reduced_load_ns: Vec::from_iter(has_backed_off.then_some(0..u64::MAX)),
            ..small_expectations()
        })
    };
    assert_violated(&check(2, true), "AVAIL", &["slower"]);
    assert_valid(&check(8, true), "AVAIL");
    assert_valid(&check(2, false), "AVAIL");
}

#[test]
fn latency_from_a_rising_load_that_saturates_the_store_is_inconclusive() {
    // Two clients wait 20 ms each, and later `clients` wait 200 ms each.
    let check = |clients: u64, has_rising_load: bool| {
        let mut history = History::new();
        for round in 0..340 {
            let (clients, wait_ms) = if round < 300 { (2, 20) } else { (clients, 200) };
            let pending: Vec<_> = (0..clients)
                .map(|client| history.start_operation(write(1, 1 + round * 20 + client)))
                .collect();
            history.wait(wait_ms);
            for one in &pending {
                history.end(one, Kind::Ok);
            }
        }
        history.check_with(&Expectations {
            reduced_load_ns: Vec::from_iter(Some(7_000 * MILLISECOND..u64::MAX)),
            has_rising_load,
            ..small_expectations()
        })
    };
    assert_inconclusive(&check(20, true), "AVAIL", "rising load");
    assert_violated(&check(20, false), "AVAIL", &["slower"]);
    assert_violated(&check(5, true), "AVAIL", &["slower"]);
}

#[test]
fn detects_a_slowdown_that_begins_early_in_a_long_run() {
    for (after, what) in [
        ((&[1][..], 150), "n2 became"),
        ((&ALL, 440), "the store became"),
    ] {
        let mut history = History::new();
        history.ok(write(1, 10));
        run_clients(&mut history, 3_000, 100, (&ALL, 0));
        run_clients(&mut history, 20_000, 100_000, after);
        let result = history.check();
        assert_violated(&result, "AVAIL", &["slower"]);
        let explanation = &on(&result, "AVAIL").findings[0].explanation;
        assert!(explanation.starts_with(what), "{explanation}");
    }
}

#[test]
fn a_slowdown_during_steps_that_fill_the_run_is_inconclusive() {
    let check = |name: &str, slower_ms| {
        let mut history = History::new();
        history.ok(write(1, 10));
        run_clients(&mut history, 5_000, 100, (&ALL, 0));
        for step in 0..5 {
            history
                .fault_of(name, step, Armed)
                .fault_of(name, step, Effective);
            let first = 100_000 * u64::from(step + 1);
            run_clients(&mut history, 2_000, first, (&ALL, slower_ms));
            history.fault_of(name, step, Healed);
        }
        history.ok(write(1, 11));
        history.check_with(&Expectations {
            fault_effects: vec![
                ("admin", FaultEffect::Step),
                ("disk-slow", FaultEffect::DegradesNodes),
            ],
            promises: Promises {
                recovery_bound_ns: 5_000 * MILLISECOND,
                ..small_promises()
            },
            ..small_expectations()
        })
    };
    assert_inconclusive(&check("admin", 800), "AVAIL", "during operator steps");
    // A step may slow down the store moderately, and a fault may slow it down arbitrarily.
    assert_valid(&check("admin", 150), "AVAIL");
    assert_valid(&check("disk-slow", 800), "AVAIL");
}

#[test]
fn a_tenfold_slowdown_of_a_fast_store_is_inconclusive() {
    let check = |later_ms| {
        let mut history = History::new();
        let mut value = 0;
        // Each operation takes 1 ms plus the delay.
        for delay_ms in [0, later_ms] {
            for _ in 0..7_000 / (2 + delay_ms) {
                value += 1;
                let pending = history.start_operation(write(1, value));
                history.wait(delay_ms).end(&pending, Kind::Ok);
            }
        }
        history.check()
    };
    assert_valid(&check(5), "AVAIL");
    assert_inconclusive(&check(14), "AVAIL", "idle host");
}

/// Runs clients on all nodes. Once per second, `nodes` stop responding for `stops_ms`.
fn stopping(history: &mut History, seconds: u64, (nodes, stops_ms): (&[u16], u64)) {
    for second in 0..seconds {
        run_clients(history, 1_000 - stops_ms, 10_000 * (second + 1), (&[], 0));
        let waits = |history: &mut History, number| {
            let pending = history.start_operation(write(1, 10_000 * (second + 1) + 9_000 + number));
            let is_held = nodes.contains(&pending.node());
            (pending, is_held)
        };
        let mut held = Vec::new();
        for number in 0..stops_ms / 20 {
            let (pending, is_held) = waits(history, number);
            history.wait(18);
            if is_held {
                held.push(pending);
            } else {
                history.end(&pending, Kind::Ok);
            }
        }
        for pending in held {
            history.end(&pending, Kind::Ok);
        }
    }
}

/// Returns expectations under which a stall is no outage.
fn stall_expectations() -> Expectations {
    Expectations {
        promises: Promises {
            recovery_bound_ns: 5_000 * MILLISECOND,
            ..small_promises()
        },
        ..small_expectations()
    }
}

#[test]
fn detects_repeated_stalls() {
    let run_check = |seconds, stops: (&[u16], u64)| {
        let mut history = History::new();
        history.ok(write(1, 10));
        stopping(&mut history, seconds, stops);
        history.check_with(&stall_expectations())
    };
    for (nodes, what) in [(&ALL[..], "the store stalled"), (&[1], "n2 stalled")] {
        let result = run_check(9, (nodes, 700));
        assert_violated(&result, "AVAIL", &["stalls"]);
        let explanation = &on(&result, "AVAIL").findings[0].explanation;
        assert!(
            explanation.starts_with(what) && explanation.contains("A stall started about every 1"),
            "{explanation}"
        );
    }
    // Stalls that are few or short are tolerated.
    for (seconds, stops_ms) in [(4, 700), (9, 300)] {
        assert_valid(&run_check(seconds, (&ALL, stops_ms)), "AVAIL");
    }
}

#[test]
fn stalls_are_inconclusive_if_all_requests_are_slow() {
    let run_check = |usual_ms, stall_ms| {
        let mut history = History::new();
        for round in 1..=100 {
            let pending =
                [0, 1, 2].map(|client| history.start_operation(write(1, round * 3 + client)));
            history.wait(if round % 10 == 0 { stall_ms } else { usual_ms });
            for one in &pending {
                history.end(one, Kind::Ok);
            }
        }
        history.check_with(&stall_expectations())
    };
    assert_inconclusive(&run_check(100, 700), "AVAIL", "other requests were slow");
    assert_violated(&run_check(10, 700), "AVAIL", &["stalls"]);
    assert_violated(&run_check(100, 2_000), "AVAIL", &["stalls"]);
}

#[test]
fn stalls_on_a_busy_host_are_inconclusive() {
    let mut history = History::new();
    history.ok(write(1, 10));
    stopping(&mut history, 9, (&ALL, 700));
    let busy = StarvedTime {
        from_ns: 0,
        until_ns: 9_000 * MILLISECOND,
    };
    let observed = Observations {
        busy: vec![busy],
        ..Observations::default()
    };
    let result = history.check_observed(&stall_expectations(), &observed);
    assert_inconclusive(&result, "AVAIL", "overloaded");
}

#[test]
fn requests_that_backoff_withheld_do_not_prove_a_stall() {
    // Two requests are slow. Others follow at this interval, and the last of them succeeds at once.
    let check = |interval_ms: u64, has_backed_off: bool| {
        let mut history = History::new();
        for round in 1..=6 {
            run_clients(&mut history, 400, 10_000 * round, (&[], 0));
            let mut values = 10_000 * round + 9_000..;
            let mut send =
                |history: &mut History| history.start_operation(write(1, values.next().unwrap()));
            let mut pending = vec![send(&mut history), send(&mut history)];
            for _ in 0..600 / interval_ms {
                history.wait(interval_ms);
                pending.push(send(&mut history));
            }
            for one in pending.iter().rev() {
                history.end(one, Kind::Ok);
            }
        }
        history.check_with(&Expectations {
            reduced_load_ns: Vec::from_iter(has_backed_off.then_some(0..u64::MAX)),
            ..stall_expectations()
        })
    };
    assert_inconclusive(&check(600, true), "AVAIL", "had backed off");
    for (interval_ms, has_backed_off) in [(600, false), (200, true)] {
        let result = check(interval_ms, has_backed_off);
        let findings = &on(&result, "AVAIL").findings;
        assert!(findings.iter().any(|one| one.anomaly == "stalls"));
    }
}

#[test]
fn expensive_requests_are_not_stalls() {
    // One value of every 90th round is large, starting with round `first_large`.
    let has_stalls = |clients: u64, first_large: u64| {
        let large_rounds = (first_large..=900).step_by(90);
        let mut history = History::new();
        for round in 1..=900 {
            let pending: Vec<_> = (0..clients)
                .map(|client| history.start_operation(write(1, round * 2 + client)))
                .collect();
            history.wait(if round % 90 == 0 { 700 } else { 5 });
            for one in &pending {
                history.end(one, Kind::Ok);
            }
        }
        let result = history.check_with(&Expectations {
            promises: Promises {
                recovery_bound_ns: 5_000 * MILLISECOND,
                ..small_promises()
            },
            largest_values: large_rounds.map(|round| round * 2..round * 2 + 1).collect(),
            ..small_expectations()
        });
        let findings = &on(&result, "AVAIL").findings;
        findings.iter().any(|one| one.anomaly == "stalls")
    };
    assert!(!has_stalls(1, 900));
    assert!(has_stalls(2, 900));
    assert!(!has_stalls(2, 90));
}

#[test]
fn detects_a_slow_leader() {
    let leaders = [(0, 0), (4_000, 1), (8_000, 0)].map(|(since_ms, node)| Leadership {
        since_ns: since_ms * MILLISECOND,
        node,
    });
    let run_check = |busy: Vec<StarvedTime>| {
        let mut history = History::new();
        history.ok(write(1, 10));
        for (first, slower_ms) in [(100, 0), (100_000, 150), (200_000, 0)] {
            run_clients(&mut history, 4_000, first, (&ALL, slower_ms));
        }
        history.check_observed(
            &small_expectations(),
            &Observations {
                leaders: leaders.to_vec(),
                busy,
                ..Observations::default()
            },
        )
    };
    let result = run_check(Vec::new());
    assert_violated(&result, "AVAIL", &["slower"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.contains("while n2 was the leader"),
        "{explanation}"
    );
    // The slowdown is not a violation if the host was busy during it.
    let busy = StarvedTime {
        from_ns: 3_900 * MILLISECOND,
        until_ns: 8_100 * MILLISECOND,
    };
    assert_inconclusive(&run_check(vec![busy]), "AVAIL", "overloaded");
}

#[test]
fn an_outage_stalls_and_a_slowdown_are_all_reported() {
    let mut history = History::new();
    run_clients(&mut history, 7_000, 100, (&ALL, 0));
    stopping(&mut history, 6, (&[1, 2], 700));
    for value in 10..20 {
        history.run(write(1, value), Kind::Fail).wait(20);
    }
    run_clients(&mut history, 7_000, 1_000_000, (&ALL, 200));
    assert_violated(
        &history.check(),
        "AVAIL",
        &["unavailable", "stalls", "stalls", "slower"],
    );
}

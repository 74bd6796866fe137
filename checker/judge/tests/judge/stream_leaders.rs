//! Tests of AVAIL (availability) for stores in which each stream has its own leader. Only the leader of the registers
//! is recorded.

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use elle_rs::history::{Action, Event, Kind};
use keyquake_judge::{Expectations, FaultEffect, Judgement, Promises};
use keyquake_record::{Leadership, Observations};

use crate::build::{
    History, MILLISECOND, append, assert_valid, assert_violated, on, small_expectations,
    small_promises, write,
};

/// Faults on n3, while n1 leads the registers. The recovery bound is 2 s.
#[derive(Clone, Copy)]
struct Case {
    register_stream: Option<&'static str>,
    action: fn(u64, u64) -> Action,
    fault: &'static str,
    faults: u32,
    /// The rounds of requests during each fault: their number, their latency in milliseconds and their outcome.
    requests: (u64, u64, Kind),
}

const OUTAGE: Case = Case {
    register_stream: Some("bucket"),
    action: append,
    fault: "slow-cpu",
    faults: 1,
    requests: (50, 100, Kind::Info),
};

impl Case {
    fn send(&self, history: &mut History, (count, latency_ms, kind): (u64, u64, Kind)) {
        for _ in 0..count {
            let pending = [1, 2, 3].map(|key| {
                history.start_operation((self.action)(key, history.events.len() as u64))
            });
            history.wait(latency_ms);
            for one in &pending {
                history.end(one, kind);
            }
        }
    }

    fn check(&self) -> Judgement {
        let mut history = History::new();
        let healthy = (100, 5, Kind::Ok);
        self.send(&mut history, healthy);
        for fault in 0..self.faults {
            for step in [Armed, Effective, Healed] {
                if step == Healed {
                    self.send(&mut history, self.requests);
                }
                history.fault_of(self.fault, fault, step);
                if let Some(Event::Fault(event)) = history.events.last_mut() {
                    event.nodes = vec![2];
                }
            }
            self.send(&mut history, healthy);
        }
        let expectations = Expectations {
            fault_effects: vec![
                ("kill", FaultEffect::DisablesNodes),
                ("slow-cpu", FaultEffect::DegradesNodes),
            ],
            members: Some(3),
            promises: Promises {
                recovery_bound_ns: 2_000 * MILLISECOND,
                register_stream: self.register_stream,
                ..small_promises()
            },
            ..small_expectations()
        };
        let observed = Observations {
            leaders: vec![Leadership {
                since_ns: 1,
                node: 0,
            }],
            ..Observations::default()
        };
        history.check_observed(&expectations, &observed)
    }

    /// Asserts that the case is an anomaly only if n1 is known to lead the workload.
    fn assert_depends_on_the_leader(self, anomaly: &str) {
        assert_valid(&self.check(), "AVAIL");
        let of_registers = Case {
            action: write,
            ..self
        };
        let with_one_leader = Case {
            register_stream: None,
            ..self
        };
        for case in [of_registers, with_one_leader] {
            assert_violated(&case.check(), "AVAIL", &[anomaly]);
        }
    }
}

#[test]
fn a_slow_node_may_lead_the_lists() {
    OUTAGE.assert_depends_on_the_leader("majority-unserved");
    Case {
        requests: (30, 700, Kind::Ok),
        ..OUTAGE
    }
    .assert_depends_on_the_leader("stalls");
}

#[test]
fn each_kill_may_cause_a_failover_of_the_lists() {
    Case {
        fault: "kill",
        faults: 4,
        requests: (15, 100, Kind::Info),
        ..OUTAGE
    }
    .assert_depends_on_the_leader("majority-unserved");
}

#[test]
fn the_lists_must_fail_over_within_the_bound() {
    let case = Case {
        fault: "kill",
        ..OUTAGE
    };
    assert_violated(&case.check(), "AVAIL", &["majority-unserved"]);
}

#[test]
fn the_verdict_lists_the_time_in_which_only_the_registers_were_checked() {
    let is_listed = |case: Case| {
        let result = case.check();
        let mut unchecked = on(&result, "AVAIL").unchecked.iter();
        unchecked.any(|one| one.starts_with("service of lists and streams for 5."))
    };
    assert!(is_listed(OUTAGE));
    assert!(!is_listed(Case {
        action: write,
        ..OUTAGE
    }));
    assert!(!is_listed(Case {
        fault: "kill",
        ..OUTAGE
    }));
}

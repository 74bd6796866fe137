//! Tests of AVAIL (availability) during faults that leave a majority of the nodes healthy. The recovery bound of these
//! tests is 100 ms.

use std::collections::BTreeMap;

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use elle_rs::history::{Event, Kind};
use keyquake_judge::{Expectations, FaultEffect, MemberChange};
use keyquake_record::{Leadership, Observations, ProbeLog, StarvedTime};

use crate::build::{
    History, MILLISECOND, assert_inconclusive, assert_valid, assert_violated, on,
    small_expectations, write,
};

const ALL: [u16; 3] = [0, 1, 2];
const CUT_N1: &[(u16, u16)] = &[(0, 1), (1, 0), (0, 2), (2, 0)];

/// Returns the expectations for a cluster of three members.
fn planned() -> Expectations {
    Expectations {
        fault_effects: vec![
            ("kill", FaultEffect::DisablesNodes),
            ("roll", FaultEffect::Step),
            ("clock", FaultEffect::SkewsClocks),
            ("slow-cpu", FaultEffect::DegradesNodes),
            ("partition-one", FaultEffect::CutsLinks),
        ],
        members: Some(3),
        ..small_expectations()
    }
}

fn led_by_n1() -> Observations {
    Observations {
        leaders: vec![Leadership {
            since_ns: 1,
            node: 0,
        }],
        ..Observations::default()
    }
}

/// A fault on one node. Clients keep running during the fault, and requests to some nodes fail.
struct FaultScenario {
    fault: &'static str,
    node: u16,
    cuts: &'static [(u16, u16)],
    lasts_ms: u64,
    times: u32,
    unserved: &'static [u16],
}

const KILLED_N3: FaultScenario = FaultScenario {
    fault: "kill",
    node: 2,
    cuts: &[],
    lasts_ms: 400,
    times: 1,
    unserved: &ALL,
};

fn run_clients(history: &mut History, for_ms: u64, unserved: &[u16]) {
    for _ in 0..for_ms / 22 {
        let value = 100 + history.events.len() as u64;
        let pending = history.start_operation(write(1, value));
        let kind = if unserved.contains(&pending.node()) {
            Kind::Info
        } else {
            Kind::Ok
        };
        history.end(&pending, kind).wait(20);
    }
}

impl FaultScenario {
    fn history(&self) -> History {
        self.after(History::new())
    }

    fn after(&self, mut history: History) -> History {
        run_clients(&mut history, 300, &[]);
        for fault in 0..self.times {
            for step in [Armed, Effective, Healed] {
                if step == Healed {
                    run_clients(&mut history, self.lasts_ms, self.unserved);
                }
                history.fault_with_cuts(self.fault, fault, step, self.cuts);
                if let Some(Event::Fault(event)) = history.events.last_mut() {
                    event.nodes = vec![self.node];
                }
            }
            run_clients(&mut history, 300, &[]);
        }
        history
    }

    fn judged(&self, expectations: &Expectations) -> keyquake_judge::Judgement {
        self.history().check_observed(expectations, &led_by_n1())
    }
}

#[test]
fn an_intact_majority_must_serve() {
    let result = KILLED_N3.judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.starts_with("the cluster served no writes for")
            && explanation.contains("fault 1 (kill)")
            && explanation.contains("a majority was up and connected (n1, n2)"),
        "{explanation}"
    );
    let served = FaultScenario {
        unserved: &[2],
        ..KILLED_N3
    };
    assert_valid(&served.judged(&planned()), "AVAIL");
    // Without the plan or the effects of the faults, availability during faults is not checked.
    assert_valid(&KILLED_N3.judged(&small_expectations()), "AVAIL");
}

#[test]
fn each_node_of_the_majority_has_to_serve() {
    let result = FaultScenario {
        unserved: &[1, 2],
        ..KILLED_N3
    }
    .judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    let violation = &on(&result, "AVAIL").findings[0];
    assert_eq!(violation.location.node.as_deref(), Some("n2"));
}

#[test]
fn sums_the_outages_of_short_faults() {
    let short = |times| FaultScenario {
        lasts_ms: 70,
        times,
        ..KILLED_N3
    };
    assert_valid(&short(1).judged(&planned()), "AVAIL");
    let result = short(6).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
}

#[test]
fn followers_have_time_to_elect_a_new_leader() {
    let of_leader = |lasts_ms, times| FaultScenario {
        node: 0,
        lasts_ms,
        times,
        ..KILLED_N3
    };
    assert_valid(&of_leader(90, 6).judged(&planned()), "AVAIL");
    let result = of_leader(400, 1).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
}

#[test]
fn no_service_is_due_if_the_slow_node_may_be_the_leader() {
    let slow = |node| FaultScenario {
        fault: "slow-cpu",
        node,
        ..KILLED_N3
    };
    assert_valid(&slow(0).judged(&planned()), "AVAIL");
    assert_violated(&slow(2).judged(&planned()), "AVAIL", &["majority-unserved"]);
    // The leader is unknown.
    assert_valid(&slow(2).history().check_with(&planned()), "AVAIL");
}

#[test]
fn the_cut_links_of_a_partition_determine_the_majority() {
    let cut = |cuts, unserved| FaultScenario {
        fault: "partition-one",
        node: 0,
        cuts,
        unserved,
        ..KILLED_N3
    };
    assert_valid(&cut(CUT_N1, &[0]).judged(&planned()), "AVAIL");
    let result = cut(CUT_N1, &ALL).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    // If two nodes can each reach only the third, there are two overlapping majorities. Use the one that contains the
    // leader.
    let chain = &[(0, 1), (1, 0)];
    assert_valid(&cut(chain, &[1]).judged(&planned()), "AVAIL");
    let result = cut(chain, &[2]).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    // If the fault's recorded details list no cut links, it is unknown which nodes the partition isolates.
    assert_valid(&cut(&[], &ALL).judged(&planned()), "AVAIL");
}

#[test]
fn steps_are_not_checked_without_the_probe() {
    let step = FaultScenario {
        fault: "roll to 6f",
        ..KILLED_N3
    };
    assert_valid(&step.judged(&planned()), "AVAIL");
}

#[test]
fn only_voters_count_toward_a_majority() {
    let mut history = History::new();
    run_clients(&mut history, 300, &[]);
    history.fault_of("member remove", 3, Armed);
    history.outcome("ROL-MEMBER", &["accepted"], "accepted");
    history.fault_of("member remove", 3, Healed);
    let history = KILLED_N3.after(history);
    let removed = |node, votes| Expectations {
        member_changes: BTreeMap::from([(3, MemberChange { node, votes })]),
        ..planned()
    };
    // One of the two remaining members is killed.
    let run_check =
        |expectations: &Expectations| history.check_observed(expectations, &led_by_n1());
    assert_valid(&run_check(&removed(1, false)), "AVAIL");
    assert_violated(
        &run_check(&removed(1, true)),
        "AVAIL",
        &["majority-unserved"],
    );
}

#[test]
fn an_outage_during_cpu_starvation_is_inconclusive() {
    let history = KILLED_N3.history();
    let starved = Observations {
        starved: vec![StarvedTime {
            from_ns: 400 * MILLISECOND,
            until_ns: 800 * MILLISECOND,
        }],
        ..led_by_n1()
    };
    assert_inconclusive(
        &history.check_observed(&planned(), &starved),
        "AVAIL",
        "overloaded",
    );
}

#[test]
fn a_failover_gets_one_bound_without_the_probe() {
    let failover = FaultScenario {
        node: 0,
        lasts_ms: 180,
        ..KILLED_N3
    };
    assert_violated(
        &failover.judged(&planned()),
        "AVAIL",
        &["majority-unserved"],
    );
}

#[test]
fn some_node_must_serve_each_workload_during_a_step() {
    let probed = Observations {
        probes: Some(ProbeLog {
            nodes: 3,
            ..ProbeLog::default()
        }),
        ..led_by_n1()
    };
    let step = |unserved| FaultScenario {
        fault: "roll",
        unserved,
        ..KILLED_N3
    };
    assert_violated(
        &step(&ALL).history().check_observed(&planned(), &probed),
        "AVAIL",
        &["unavailable"],
    );
    assert_valid(
        &step(&[1, 2]).history().check_observed(&planned(), &probed),
        "AVAIL",
    );
}

#[test]
fn workloads_may_fail_where_a_clock_is_wrong() {
    let clock = |node, unserved| FaultScenario {
        fault: "clock",
        node,
        unserved,
        ..KILLED_N3
    };
    assert_valid(&clock(0, &ALL).judged(&planned()), "AVAIL");
    assert_valid(&clock(2, &[2]).judged(&planned()), "AVAIL");
    assert_violated(
        &clock(2, &[1]).judged(&planned()),
        "AVAIL",
        &["majority-unserved"],
    );
}

#[test]
fn an_outage_absorbs_only_those_within_its_time_and_scope() {
    let mut history = KILLED_N3.history();
    // n2 is down before, during and after an outage of the cluster, and n3 is down later.
    for unserved in [&[1][..], &ALL, &[1], &[], &[2], &[]] {
        run_clients(&mut history, 400, unserved);
    }
    let result = history.check_observed(&planned(), &led_by_n1());
    let findings = on(&result, "AVAIL").findings.iter();
    let found = findings.map(|one| (&*one.anomaly, one.location.node.as_deref()));
    let expected = [
        ("majority-unserved", None),
        ("unavailable", Some("n2")),
        ("unavailable", None),
        ("unavailable", Some("n3")),
    ];
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn quotes_the_error_of_the_store_and_the_nodes_that_return_it() {
    let mut history = History::new();
    run_clients(&mut history, 600, &ALL);
    for event in &mut history.events {
        if let Event::Op(op) = event
            && let Some(error) = &mut op.error
        {
            *error = match op.node {
                Some(0 | 2) if op.process > 20 => {
                    format!("unknown: cannot decrypt row {}", op.process)
                }
                _ => "timeout: no response".to_owned(),
            };
        }
    }
    let result = history.check_observed(&planned(), &led_by_n1());
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.contains("requests to n1, n3 failed with \"unknown: cannot decrypt row 21\""),
        "{explanation}"
    );
}

#[test]
fn starvation_does_not_excuse_rejecting_writes_for_good() {
    let observed = Observations {
        starved: vec![StarvedTime {
            from_ns: 0,
            until_ns: 100_000 * MILLISECOND,
        }],
        ..led_by_n1()
    };
    for (error, seconds, is_violation) in [
        ("unknown: read-only", 60, true),
        ("unknown: read-only", 30, false),
        ("no-leader: election", 60, false),
        ("timeout: no response", 60, false),
    ] {
        let mut history = History::new();
        history.ok(write(1, 1));
        for value in 2..seconds {
            history.wait(1_000).on_node(0, write(1, value), Some(error));
        }
        let result = history.check_observed(&planned(), &observed);
        if is_violation {
            assert_violated(&result, "AVAIL", &["unavailable"]);
            assert!(
                !crate::build::on(&result, "AVAIL").findings[0]
                    .outage
                    .unwrap()
                    .has_ended
            );
        } else {
            assert_inconclusive(&result, "AVAIL", "overloaded");
        }
    }
}

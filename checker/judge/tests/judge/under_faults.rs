//! Tests of AVAIL (availability) during faults that leave a majority of the nodes healthy. The recovery bound of these
//! tests is 100 ms.

use std::collections::BTreeMap;

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use elle_rs::history::{Event, Kind};
use keyquake_judge::{Expectations, FaultEffect, MemberChange};
use keyquake_record::{Leadership, StarvedTime};

use crate::build::{
    History, MILLISECOND, assert_inconclusive, assert_valid, assert_violated, on,
    small_expectations, write,
};

const ALL: [u16; 3] = [0, 1, 2];
const CUT_N1: &str = "cut n1→n2, n2→n1, n1→n3, n3→n1; measured: n1→n2 cut";

/// Returns the expectations for a cluster of three members, with n1 as the leader.
fn planned() -> Expectations {
    Expectations {
        fault_effects: vec![
            ("kill", FaultEffect::DisablesNodes),
            ("slow-cpu", FaultEffect::DegradesNodes),
            ("partition-one", FaultEffect::CutsLinks),
        ],
        members: Some(3),
        leaders: vec![Leadership {
            since_ns: 1,
            node: 0,
        }],
        ..small_expectations()
    }
}

/// A fault on one node. Clients keep running during the fault, and requests to some nodes fail.
struct FaultScenario {
    fault: &'static str,
    node: u16,
    evidence: &'static str,
    lasts_ms: u64,
    times: u32,
    unserved: &'static [u16],
}

const KILLED_N3: FaultScenario = FaultScenario {
    fault: "kill",
    node: 2,
    evidence: "n3 is down",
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
        let mut history = History::new();
        run_clients(&mut history, 300, &[]);
        for fault in 0..self.times {
            for step in [Armed, Effective, Healed] {
                if step == Healed {
                    run_clients(&mut history, self.lasts_ms, self.unserved);
                }
                history.fault_of(self.fault, fault, step);
                if let Some(Event::Fault(event)) = history.events.last_mut() {
                    event.nodes = vec![self.node];
                    event.evidence = self.evidence.to_owned();
                }
            }
            run_clients(&mut history, 300, &[]);
        }
        history
    }

    fn judged(&self, expectations: &Expectations) -> keyquake_judge::Judgement {
        self.history().check_with(expectations)
    }
}

#[test]
fn an_intact_majority_must_serve() {
    let result = KILLED_N3.judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    let explanation = &on(&result, "AVAIL").findings[0].explanation;
    assert!(
        explanation.starts_with("no write of the register workload succeeded from")
            && explanation.contains("fault 1 (kill) was active (started at")
            && explanation.contains("while a majority (n1, n2) was healthy"),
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
    let finding = &on(&result, "AVAIL").findings[0];
    assert_eq!(finding.location.node.as_deref(), Some("n2"));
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
    let unknown_leader = Expectations {
        leaders: Vec::new(),
        ..planned()
    };
    assert_valid(&slow(2).judged(&unknown_leader), "AVAIL");
}

#[test]
fn the_evidence_of_a_partition_names_the_links_that_it_cuts() {
    let cut = |evidence, unserved| FaultScenario {
        fault: "partition-one",
        node: 0,
        evidence,
        unserved,
        ..KILLED_N3
    };
    assert_valid(&cut(CUT_N1, &[0]).judged(&planned()), "AVAIL");
    let result = cut(CUT_N1, &ALL).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    // If two nodes can each reach only the third, there are two overlapping majorities. Use the one that contains the
    // leader.
    let chain = "cut n1→n2, n2→n1; measured: n1→n2 cut";
    assert_valid(&cut(chain, &[1]).judged(&planned()), "AVAIL");
    let result = cut(chain, &[2]).judged(&planned());
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
    // If the fault's recorded details list no cut links, it is unknown which nodes the partition isolates.
    assert_valid(&cut("a matrix", &ALL).judged(&planned()), "AVAIL");
}

#[test]
fn workloads_are_not_checked_during_steps() {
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
    let later = KILLED_N3.history();
    let (last_index, last_ns) = match history.events.last() {
        Some(event) => (event.index() + 1, event.time_ns()),
        None => (0, 0),
    };
    let moved = later.events.into_iter().skip(1).map(|mut event| {
        match &mut event {
            Event::Op(op) => {
                (op.index, op.time_ns) = (op.index + last_index, op.time_ns + last_ns);
                op.process += 1_000;
            }
            Event::Fault(fault) => {
                (fault.index, fault.time_ns) = (fault.index + last_index, fault.time_ns + last_ns);
            }
            _ => {}
        }
        event
    });
    history.events.extend(moved);
    let removed = |node, votes| Expectations {
        member_changes: BTreeMap::from([(3, MemberChange { node, votes })]),
        ..planned()
    };
    // One of the two remaining members is killed.
    let run_check = |expectations: &Expectations| history.check_with(expectations);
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
    let starved = Expectations {
        starved: vec![StarvedTime {
            from_ns: 400 * MILLISECOND,
            until_ns: 800 * MILLISECOND,
        }],
        ..planned()
    };
    assert_inconclusive(&history.check_with(&starved), "AVAIL", "overloaded");
}

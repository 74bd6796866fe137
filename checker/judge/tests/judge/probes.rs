//! Tests of AVAIL (availability) as measured by the probe client. The recovery bound of these tests is 100 ms, and n1
//! is the leader.

use std::ops::Range;

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use elle_rs::history::{Event, Phase};
use keyquake_judge::{Expectations, FaultEffect, Judgement, Promises};
use keyquake_record::{
    Downtime, EventFacts, Leadership, LinkFacts, Observations, ProbeGap, ProbeLog, ProbeOperation,
    StarvedTime,
};

use crate::build::{
    History, MILLISECOND, assert_inconclusive, assert_valid, assert_violated, on,
    small_expectations, small_promises, write,
};

const ALL: [u16; 3] = [0, 1, 2];
const END_MS: u64 = 3_000;

/// A fault or step: its kind, its nodes, and its time in milliseconds.
type Planned = (&'static str, &'static [u16], Range<u64>);

fn planned() -> Expectations {
    Expectations {
        fault_effects: vec![
            ("kill", FaultEffect::DisablesNodes),
            ("pause", FaultEffect::DisablesNodes),
            ("slow-cpu", FaultEffect::DegradesNodes),
            ("clock", FaultEffect::SkewsClocks),
            ("network-hold", FaultEffect::CutsLinks),
            ("admin", FaultEffect::Step),
            ("roll", FaultEffect::Step),
        ],
        members: Some(3),
        ..small_expectations()
    }
}

/// Returns the observations of a run in which writes failed on these nodes during this time.
fn with_gap(nodes: &[u16], ms: Range<u64>) -> Observations {
    let gap = |node: &u16| ProbeGap {
        node: *node,
        operation: ProbeOperation::Write,
        from_ns: ms.start * MILLISECOND,
        until_ns: ms.end * MILLISECOND,
        error: Some("no-leader: leader not found".to_owned()),
    };
    Observations {
        leaders: vec![Leadership {
            since_ns: 1,
            node: 0,
        }],
        probes: Some(ProbeLog {
            nodes: 3,
            from_ns: 0,
            until_ns: END_MS * MILLISECOND,
            gaps: nodes.iter().map(gap).collect(),
            downtimes: Vec::new(),
        }),
        ..Observations::default()
    }
}

/// Returns a history without operations. `during` adds events to each fault just before it is healed.
fn history(faults: &[Planned], during: impl Fn(&mut History)) -> History {
    let mut history = History::new();
    let wait_until = |history: &mut History, ms: u64| {
        let now_ms = history.events.last().unwrap().time_ns() / MILLISECOND;
        history.wait(ms - now_ms);
    };
    // Number the faults from 3, because `History::outcome` always records its outcome for step 3.
    for (position, (kind, nodes, ms)) in (3..).zip(faults) {
        wait_until(&mut history, ms.start);
        for step in [Armed, Effective, Healed] {
            if step == Healed {
                wait_until(&mut history, ms.end);
                during(&mut history);
            }
            history.fault_of(kind, position, step);
            if let Some(Event::Fault(event)) = history.events.last_mut() {
                event.nodes = nodes.to_vec();
            }
        }
    }
    wait_until(&mut history, END_MS);
    history.phase(Phase::Final).phase(Phase::End);
    history
}

fn check(faults: &[Planned], observed: &Observations) -> Judgement {
    check_promises(faults, observed, small_promises())
}

fn check_promises(faults: &[Planned], observed: &Observations, promises: Promises) -> Judgement {
    history(faults, |_| {}).check_observed(
        &Expectations {
            promises,
            ..planned()
        },
        observed,
    )
}

#[test]
fn reports_an_outage_without_a_fault_once() {
    assert_valid(&check(&[], &with_gap(&ALL, 500..590)), "AVAIL");
    let result = check(&[], &with_gap(&ALL, 500..700));
    assert_violated(&result, "AVAIL", &["unavailable"]);
    let [violation] = &on(&result, "AVAIL").findings[..] else {
        panic!("{result}");
    };
    assert_eq!(violation.about.as_deref(), Some("writes"));
    assert_eq!(violation.time_ns, Some(500 * MILLISECOND));
    assert!(
        violation
            .explanation
            .contains("Requests to n1, n2, n3 failed with \"no-leader: leader not found\""),
        "{violation:?}"
    );
}

#[test]
fn the_bound_counts_once_from_the_loss_of_the_leader() {
    let kill = [("kill", &[0][..], 500..1_500)];
    assert_valid(&check(&kill, &with_gap(&ALL, 500..590)), "AVAIL");
    let result = check(&kill, &with_gap(&ALL, 500..650));
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
}

#[test]
fn a_second_disruption_restarts_the_bound() {
    let kills = [("kill", &[0][..], 500..570), ("kill", &[0][..], 640..710)];
    assert_valid(&check(&kills, &with_gap(&ALL, 500..730)), "AVAIL");
    // The fault-free time adds up, as it does for the workloads.
    assert_violated(
        &check(&kills, &with_gap(&ALL, 500..780)),
        "AVAIL",
        &["unavailable"],
    );
}

#[test]
fn service_is_due_during_steps_and_under_wrong_clocks() {
    for (kind, anomaly) in [("admin", "unavailable"), ("clock", "majority-unserved")] {
        let result = check(&[(kind, &ALL, 500..1_500)], &with_gap(&ALL, 600..800));
        assert_violated(&result, "AVAIL", &[anomaly]);
    }
}

#[test]
fn states_how_long_an_outage_was_not_checked() {
    for fault in [
        ("kill", &[0, 1][..], 500..1_500),
        ("slow-cpu", &[0][..], 500..1_500),
    ] {
        let result = check(&[fault], &with_gap(&ALL, 500..1_550));
        assert_valid(&result, "AVAIL");
        let time = &on(&result, "AVAIL").unchecked[0];
        assert!(time.ends_with("including 1 s of downtime"), "{time}");
    }
}

#[test]
fn a_step_that_takes_a_majority_down_is_excused() {
    let mut observed = with_gap(&ALL, 600..1_000);
    let roll = [("roll", &ALL[..], 500..1_500)];
    let mut take_down = |node| {
        observed.probes.as_mut().unwrap().downtimes.push(Downtime {
            node,
            from_ns: 600 * MILLISECOND,
            until_ns: 950 * MILLISECOND,
        });
        check(&roll, &observed)
    };
    assert_violated(&take_down(1), "AVAIL", &["unavailable"]);
    assert_valid(&take_down(2), "AVAIL");
}

#[test]
fn a_step_that_halts_the_cluster_is_excused_before_the_halt_is_recorded() {
    let halt = |history: &mut History| {
        history
            .outcome("ROL-HALT", &["halts"], "halts")
            .outage(true);
    };
    let history = history(&[("admin", &[0], 500..1_500)], halt);
    assert_valid(
        &history.check_observed(&planned(), &with_gap(&ALL, 600..END_MS)),
        "AVAIL",
    );
}

#[test]
fn each_node_must_serve_writes_unless_only_the_leader_accepts_them() {
    let at_followers = with_gap(&[1, 2], 0..END_MS);
    let result = check(&[], &at_followers);
    let findings = &on(&result, "AVAIL").findings;
    let nodes = findings
        .iter()
        .map(|violation| violation.location.node.as_deref());
    assert_eq!(Vec::from_iter(nodes), [Some("n2"), Some("n3")]);
    let at_leader_only = Promises {
        changes_at_leader_only: true,
        ..small_promises()
    };
    assert_valid(&check_promises(&[], &at_followers, at_leader_only), "AVAIL");
    // Successful writes on the killed leader are ignored, so the check detects that no other node took over.
    let result = check_promises(&[("kill", &[0], 500..1_500)], &at_followers, at_leader_only);
    assert_violated(&result, "AVAIL", &["majority-unserved"]);
}

#[test]
fn no_failover_is_due_while_a_node_recovers_from_a_stall() {
    let faults = [
        ("pause", &[2][..], 200..300),
        ("kill", &[0][..], 500..1_500),
    ];
    let recovers_within = |ms| Promises {
        stall_recovery_ns: ms * MILLISECOND,
        ..small_promises()
    };
    let gap = with_gap(&ALL, 500..1_000);
    assert_valid(
        &check_promises(&faults, &gap, recovers_within(650)),
        "AVAIL",
    );
    assert_violated(
        &check_promises(&faults, &gap, recovers_within(400)),
        "AVAIL",
        &["majority-unserved"],
    );
}

#[test]
fn an_outage_of_starved_nodes_is_inconclusive() {
    let starved = |ms: Range<u64>| Observations {
        starved: vec![StarvedTime {
            from_ns: ms.start * MILLISECOND,
            until_ns: ms.end * MILLISECOND,
        }],
        ..with_gap(&ALL, 500..900)
    };
    assert_inconclusive(&check(&[], &starved(500..850)), "AVAIL", "overloaded");
    assert_violated(&check(&[], &starved(500..700)), "AVAIL", &["unavailable"]);
}

#[test]
fn an_outage_without_an_observed_end_is_not_valid() {
    for nodes in [&ALL[..], &[1]] {
        let result = check(&[], &with_gap(nodes, END_MS - 50..END_MS));
        assert_inconclusive(&result, "AVAIL", "The run ended during an outage");
        assert_valid(
            &check(&[], &with_gap(nodes, END_MS - 50..END_MS - 1)),
            "AVAIL",
        );
    }
}

#[test]
fn a_majority_with_intact_links_serves_during_a_network_fault() {
    // Without a partition, a leader with bad links may remain the leader.
    for (node, blocks_all, must_serve) in [(2, false, true), (0, true, true), (0, false, false)] {
        let mut history = history(&[("network-hold", &ALL, 500..1_400)], |_| {});
        let others = ALL.into_iter().filter(|other| *other != node);
        for facts in history.facts.values_mut() {
            let EventFacts::Fault(facts) = facts else {
                continue;
            };
            facts.impaired = Some(LinkFacts {
                between_nodes: others
                    .clone()
                    .flat_map(|other| [(node, other), (other, node)])
                    .collect(),
                blocks_all,
                ..LinkFacts::default()
            });
        }
        let result = history.check_observed(&planned(), &with_gap(&ALL, 600..1_400));
        if must_serve {
            assert_violated(&result, "AVAIL", &["majority-unserved"]);
        } else {
            assert_valid(&result, "AVAIL");
            assert_eq!(
                on(&result, "AVAIL").unchecked[0],
                "30% of the run's time (0.9 s without a majority that had to serve), including 0.8 s of downtime"
            );
        }
    }
}

#[test]
fn failover_is_unchecked_unless_the_leader_is_away_for_the_bound() {
    for (nodes, ms, is_unchecked) in [
        (&[0], 500..700, false),
        (&[0], 500..550, true),
        (&[1], 500..700, true),
    ] {
        let result = check(&[("kill", nodes, ms)], &with_gap(&[], 0..0));
        let mut unchecked = on(&result, "AVAIL").unchecked.iter();
        assert_eq!(
            unchecked.any(|one| one.starts_with("failover")),
            is_unchecked
        );
    }
}

#[test]
fn starvation_excuses_redirects_only_while_the_probe_fails() {
    for (error, failing, is_violation) in [
        ("not-leader: n1", &[][..], true),
        ("not-leader: n1", &[1], false),
        ("timeout: no response", &[], false),
    ] {
        let observed = Observations {
            starved: vec![StarvedTime {
                from_ns: 0,
                until_ns: END_MS * MILLISECOND,
            }],
            ..with_gap(failing, 0..2_000)
        };
        let mut history = History::new();
        history.ok(write(1, 1));
        for value in 2..30 {
            history.wait(10).on_node(1, write(1, value), Some(error));
        }
        let result = history.check_observed(&planned(), &observed);
        if is_violation {
            assert_violated(&result, "AVAIL", &["unavailable"]);
            assert!(
                on(&result, "AVAIL").findings[0]
                    .outage
                    .unwrap()
                    .is_of_one_workload
            );
        } else {
            assert_inconclusive(&result, "AVAIL", "overloaded");
        }
    }
}

//! Tests for stores in which a former leader may serve stale reads until it learns of the new leader.

use elle_rs::history::FaultStep::{Armed, Effective, Healed};
use keyquake_judge::{Expectations, FaultEffect, Judgement, Promises, Verdict};
use keyquake_record::{Leadership, Observations};

use crate::build::{
    History, MILLISECOND, append, assert_valid, assert_violated, list, on, read,
    small_expectations, write,
};

/// A fault on n1 from time 0, and one stale read each of a register and a list. The recovery bound is 10 s.
#[derive(Clone, Copy, Debug)]
struct Case {
    fault: &'static str,
    cuts: &'static [(u16, u16)],
    lasts_ms: u64,
    /// The first leader, and its successor at 2 s.
    leaders: &'static [u16],
    reader: u32,
    read_ms: u64,
    value: u64,
    /// The node that acknowledges a write right after the fault.
    writer: u32,
}

const PAUSED: Case = Case {
    fault: "pause",
    cuts: &[],
    lasts_ms: 4_000,
    leaders: &[0, 1],
    reader: 0,
    read_ms: 4_100,
    value: 10,
    writer: 1,
};
const ISOLATED: Case = Case {
    fault: "partition-one",
    cuts: &[(0, 1), (1, 0), (0, 2), (2, 0)],
    read_ms: 3_000,
    ..PAUSED
};

fn promises() -> Promises {
    Promises {
        former_leaders_answer: true,
        ..Promises::default()
    }
}

impl Case {
    fn check(self, promises: Promises) -> Judgement {
        let mut history = History::new();
        history
            .ok(write(1, 10))
            .ok(append(2, 1))
            .ok(read(1, Some(10)))
            .ok(list(2, &[1]));
        history
            .fault_of(self.fault, 0, Armed)
            .fault_with_cuts(self.fault, 0, Effective, self.cuts);
        history.ok(write(1, 11)).ok(append(2, 2));
        let mut events = [(self.read_ms, true), (self.lasts_ms, false)];
        events.sort_unstable();
        let mut now_ms = 0;
        for (ms, is_read) in events {
            history.wait(ms - std::mem::replace(&mut now_ms, ms));
            if is_read {
                history.on_node(self.reader, read(1, Some(self.value)), None);
                history.on_node(self.reader, list(2, &[1]), None);
            } else {
                history
                    .fault_of(self.fault, 0, Healed)
                    .on_node(self.writer, write(3, 1), None);
            }
        }
        let expectations = Expectations {
            promises,
            members: Some(3),
            fault_effects: vec![
                ("kill", FaultEffect::DisablesNodes),
                ("pause", FaultEffect::DisablesNodes),
                ("slow-cpu", FaultEffect::DegradesNodes),
                ("partition-one", FaultEffect::CutsLinks),
            ],
            fault_durations_ns: vec![self.lasts_ms * MILLISECOND],
            ..small_expectations()
        };
        let leaders = [0, 2_000 * MILLISECOND].into_iter().zip(self.leaders);
        let observed = Observations {
            leaders: leaders
                .map(|(since_ns, &node)| Leadership { since_ns, node })
                .collect(),
            ..Observations::default()
        };
        history.check_observed(&expectations, &observed)
    }
}

#[test]
fn a_read_that_a_former_leader_may_have_served_is_exempt() {
    for case in [
        PAUSED,
        ISOLATED,
        Case {
            read_ms: 13_000,
            ..PAUSED
        },
        // The successor, or even the leader, was not recorded.
        Case {
            leaders: &[0],
            ..ISOLATED
        },
        Case {
            leaders: &[],
            ..ISOLATED
        },
        // A follower forwards the read to the former leader.
        Case {
            reader: 2,
            ..PAUSED
        },
        Case {
            reader: 2,
            cuts: &[(0, 1), (1, 0)],
            ..ISOLATED
        },
        // TCP backs off for longer than the bound.
        Case {
            lasts_ms: 20_000,
            read_ms: 39_000,
            ..ISOLATED
        },
    ] {
        assert_violated(&case.check(Promises::default()), "LIN", &["stale-read"]);
        let result = case.check(promises());
        for id in ["LIN", "SSER"] {
            assert_eq!(on(&result, id).verdict, Verdict::Valid, "{case:?}");
            assert!(
                on(&result, id).unchecked[0].contains("50% of 2 "),
                "{case:?}"
            );
        }
    }
}

#[test]
fn any_other_stale_read_is_a_violation() {
    for case in [
        // The fault affects a follower.
        Case {
            leaders: &[1],
            ..PAUSED
        },
        Case {
            leaders: &[1],
            ..ISOLATED
        },
        Case {
            leaders: &[1],
            reader: 1,
            ..ISOLATED
        },
        // The leader is not replaced, or is restarted.
        Case {
            leaders: &[0],
            lasts_ms: 100,
            read_ms: 200,
            ..PAUSED
        },
        Case {
            leaders: &[0],
            reader: 2,
            ..PAUSED
        },
        Case {
            leaders: &[0],
            fault: "slow-cpu",
            ..PAUSED
        },
        Case {
            fault: "kill",
            ..PAUSED
        },
        // The reader cannot reach the former leader.
        Case {
            reader: 2,
            ..ISOLATED
        },
        Case {
            reader: 1,
            read_ms: 3_000,
            ..PAUSED
        },
        // The nodes have had time to learn of the new leader.
        Case {
            writer: 0,
            read_ms: 6_000,
            ..PAUSED
        },
        Case {
            reader: 2,
            read_ms: 6_000,
            ..PAUSED
        },
        Case {
            read_ms: 15_000,
            ..PAUSED
        },
    ] {
        let result = case.check(promises());
        for id in ["LIN", "SSER"] {
            assert_eq!(on(&result, id).verdict, Verdict::Violated, "{case:?}");
        }
    }
}

#[test]
fn an_affected_follower_may_have_led_another_stream() {
    let promises = Promises {
        register_stream: Some("bucket"),
        ..promises()
    };
    let result = Case {
        leaders: &[1],
        ..ISOLATED
    }
    .check(promises);
    assert_violated(&result, "LIN", &["stale-read"]);
    assert_valid(&result, "SSER");
}

#[test]
fn a_value_that_was_never_written_is_still_a_finding() {
    assert_violated(
        &Case {
            value: 77,
            ..PAUSED
        }
        .check(promises()),
        "LIN",
        &["thin-air"],
    );
}

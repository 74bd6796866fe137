//! Tests the `roll` and `admin` steps.

use keyquake_cluster::{Ending, NetworkKind, NetworkMode, NodeStatus, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PlannedFault, Target};
use keyquake_operator::Call;

use crate::actors::{BROKEN, LIAR, Records, fault, pid, serving};
use crate::operator::{IDLE, MockOperator, admin, perform, perform_with, roll_to as roll};
use crate::stage::{Fixture, block_on};

const DONE: [FaultStep; 3] = [FaultStep::Armed, FaultStep::Effective, FaultStep::Healed];
const NOT_DONE: [FaultStep; 3] = [FaultStep::Armed, FaultStep::Ineffective, FaultStep::Healed];

fn loopback() -> NetworkKind {
    enter_own_network(NetworkMode::Loopback).unwrap()
}

async fn release(fixture: &Fixture, node: u16) -> String {
    fixture.cluster.spec(node).await.unwrap().release
}

pub fn roll_takes_effect() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let before = [0, 1, 2].map(|node| pid(&fixture, node));
        let (records, report) = perform(&fixture, roll(&[2, 0], "6b"), async {}).await;
        assert_eq!(records.states(), DONE);
        assert!(report.faults[0].effective && report.faults[0].healed);
        assert_eq!(records.nodes(), [2, 0]);
        let after = [0, 1, 2].map(|node| pid(&fixture, node));
        assert!(after[0] != before[0] && after[1] == before[1] && after[2] != before[2]);
        let effective = records.evidence(FaultStep::Effective);
        let first = format!(
            "n3 (previously test, running (pid {})) was restarted as pid {}, and was serving requests after ",
            before[2], after[2]
        );
        assert!(effective.starts_with(&first), "{effective}");
        for fragment in [
            "ms (serving as 6b); the leader is n2; n1 (previously test",
            "; n3 is running; n1 is running",
        ] {
            assert!(effective.contains(fragment), "{effective}");
        }
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.starts_with("nothing to undo: n3 is running"),
            "{healed}"
        );
        assert_eq!(release(&fixture, 0).await, "6b");
        // After a later kill, the node restarts on the release that the `roll` step gave it.
        let kill = fault(&KILL, Target::Nodes(vec![0]), 50);
        perform(&fixture, kill, async {}).await;
        assert!(fixture.log(0).matches("serving as 6b").count() == 2);
        fixture.end().await;
    });
}

pub fn roll_of_the_dead() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        fixture.cluster.kill(0).await.unwrap();
        let (records, _) = perform(&fixture, roll(&[0], "6b"), async {}).await;
        assert_eq!(records.states(), DONE);
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective
                .starts_with("n1 (previously test, ended by signal 9 (SIGKILL)) was restarted"),
            "{effective}"
        );
        fixture.end().await;
    });
}

pub fn roll_to_broken() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        let untouched = pid(&fixture, 1);
        let (records, report) = perform(&fixture, roll(&[0, 1], BROKEN), async {}).await;
        let steps = [
            FaultStep::Armed,
            FaultStep::Ineffective,
            FaultStep::HealFailed,
        ];
        assert_eq!(records.states(), steps);
        assert!(!report.faults[0].effective && !report.faults[0].healed);
        let reason = records.evidence(FaultStep::Ineffective);
        let end = "but is not serving requests: it exited with code 1: it said nothing of why";
        assert!(reason.ends_with(end), "{reason}");
        let left = fixture.cluster.status(0);
        assert_eq!(left, NodeStatus::Exited(Ending::Code(1)));
        assert_eq!(pid(&fixture, 1), untouched, "the next node was not rolled");
        fixture.end().await;
    });
}

pub fn roll_to_liar() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        let (records, report) = perform(&fixture, roll(&[0], LIAR), async {}).await;
        assert_eq!(records.states(), NOT_DONE);
        assert!(!report.faults[0].effective && report.faults[0].healed);
        let reason = records.evidence(FaultStep::Ineffective);
        assert!(
            reason.ends_with("but it reports a different release"),
            "{reason}"
        );
        fixture.end().await;
    });
}

pub fn roll_during_disk_copy() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        let hold = std::time::Duration::from_millis(500);
        let held = PlannedFault {
            hold,
            ..roll(&[0], "6b")
        };
        let copy = async {
            let frozen = fixture.cluster.freeze(0).await.unwrap();
            tokio::time::sleep(2 * hold).await;
            fixture.cluster.thaw(frozen).await.unwrap();
        };
        let (records, _) = perform(&fixture, held, copy).await;
        assert_eq!(records.states(), DONE);
        fixture.end().await;
    });
}

pub fn roll_undone() {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        // Steps normally have no duration. Set one here, so that the test has time to undo the step.
        let held = PlannedFault {
            hold: std::time::Duration::from_secs(20),
            ..roll(&[0], "6b")
        };
        let undo = async {
            fixture.cluster.kill(0).await.unwrap();
            fixture.cluster.start(0).await.unwrap();
        };
        let (records, report) = perform(&fixture, held, undo).await;
        let steps = [
            FaultStep::Armed,
            FaultStep::Effective,
            FaultStep::Ineffective,
            FaultStep::Healed,
        ];
        assert_eq!(records.states(), steps);
        assert!(!report.faults[0].effective);
        let reason = records.evidence(FaultStep::Ineffective);
        assert!(
            reason.starts_with("the fault lost its effect: n1 should be running as pid "),
            "{reason}"
        );
        fixture.end().await;
    });
}

/// Runs an `admin` step on a mock operator. `call` is the mock's response, and `applied` is its result for the check
/// that the nodes applied the call.
fn call(
    call: Result<u64, &'static str>,
    applied: Result<&'static str, &'static str>,
) -> std::sync::Arc<Records> {
    let kind = loopback();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        let mock = MockOperator {
            call,
            applied,
            ..IDLE
        };
        let rotate = admin(Call::RotateStorage);
        let (records, _) = perform_with(&fixture, &mock, &[rotate], async {}).await;
        assert_eq!(records.nodes(), [1]);
        fixture.end().await;
        records
    })
}

pub fn call_accepted() {
    let records = call(Ok(7), Ok("n1, n2"));
    assert_eq!(records.states(), DONE);
    assert_eq!(
        records.evidence(FaultStep::Effective),
        "rotate-storage was accepted: rotate-storage at index 7; n1, n2 at index 7"
    );
}

pub fn call_refused() {
    let records = call(Err("refused (not-leader)"), Ok("n1"));
    assert_eq!(records.states(), NOT_DONE);
    assert_eq!(
        records.evidence(FaultStep::Ineffective),
        "rotate-storage did not succeed: refused (not-leader)"
    );
}

pub fn call_not_applied() {
    let records = call(Ok(7), Err("no node applied it"));
    assert_eq!(records.states(), NOT_DONE);
    assert_eq!(
        records.evidence(FaultStep::Ineffective),
        "rotate-storage was accepted: rotate-storage at index 7; no node applied it"
    );
}

pub fn call_halts_every_node() {
    // The response is lost. In the first case both nodes log a halt, and in the second neither does.
    for halts_at in [Some((|_| 17) as fn(u64) -> u64), None] {
        let kind = loopback();
        let records = block_on(async {
            let fixture = serving(&kind, 2).await;
            let mock = MockOperator {
                fixture: Some(&fixture),
                call: Ok(7),
                loses: true,
                halts_at,
                ..IDLE
            };
            let bootstrap = admin(Call::Bootstrap);
            let (records, _) = perform_with(&fixture, &mock, &[bootstrap], async {}).await;
            fixture.end().await;
            records
        });
        let outcomes = records.outcomes.lock().unwrap();
        let call = outcomes
            .iter()
            .find(|outcome| outcome.facts.subject.key == "bootstrap at n2");
        if halts_at.is_none() {
            assert!(call.is_none(), "{outcomes:#?}");
            assert_eq!(records.states(), NOT_DONE);
            continue;
        }
        let call = call.unwrap();
        assert_eq!(call.observed, "halts ErrKEKNotConfigured");
        assert!(!call.expected.contains(&call.observed), "{call:?}");
        assert!(
            call.evidence.contains("n1 halts: the node halts"),
            "{call:?}"
        );
        assert_eq!(records.states(), DONE);
    }
}

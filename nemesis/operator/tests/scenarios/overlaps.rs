//! Tests concurrent faults and steps.

use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::{NetworkMode, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PAUSE, PlannedFault, Target, Trigger};
use keyquake_operator::Call;

use crate::actors::{Records, Watch, fault, serving};
use crate::in_flight::{evidence, when};
use crate::operator::{IDLE, MockOperator, admin, perform_watched, roll_to};
use crate::stage::block_on;

/// Runs a schedule on three nodes, with n2 as the leader. Returns the records, and whether each entry took effect.
fn run_schedule(
    mock: MockOperator<'static>,
    schedule: &[PlannedFault],
) -> (Arc<Records>, Vec<bool>) {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let mock = MockOperator {
            fixture: Some(&fixture),
            ..mock
        };
        let watch = Watch::new(1_000.0, &[]);
        let run = perform_watched(&fixture, &mock, &watch, schedule, async {});
        let (records, report) = run.await;
        assert!(report.faults.iter().all(|outcome| outcome.healed));
        let effective = report
            .faults
            .iter()
            .map(|outcome| outcome.effective)
            .collect();
        fixture.end().await;
        (records, effective)
    })
}

fn during(call: Call, planned: PlannedFault) -> PlannedFault {
    PlannedFault {
        when: when(Trigger::During(call.as_str().to_owned())),
        ..planned
    }
}

fn slow(takes_ms: u64) -> MockOperator<'static> {
    MockOperator {
        call: Ok(7),
        applied: Ok("n1, n2"),
        takes: Duration::from_millis(takes_ms),
        ..IDLE
    }
}

pub fn several_hit() {
    let call = Call::RotateStorage;
    let schedule = [
        admin(call),
        during(call, fault(&KILL, Target::Leader, 100)),
        during(call, fault(&PAUSE, Target::Follower, 100)),
    ];
    let (records, effective) = run_schedule(slow(300), &schedule);
    assert_eq!(effective, [true; 3]);
    for (hit, node) in [(1, "n2"), (2, "n3")] {
        let text = evidence(&records, hit, FaultStep::Effective);
        assert!(
            text.contains("was sent and was still in flight: ") && text.contains(node),
            "{text}"
        );
    }
}

pub fn call_during_call() {
    let (storage, raft) = (Call::RotateStorage, Call::RotateRaft);
    let schedule = [
        admin(storage),
        during(storage, admin(raft)),
        // A call that was started by a trigger can in turn trigger a fault.
        during(raft, fault(&KILL, Target::Leader, 50)),
    ];
    let (records, effective) = run_schedule(slow(300), &schedule);
    assert_eq!(effective, [true; 3]);
    let text = evidence(&records, 1, FaultStep::Effective);
    let hit = "rotate-storage was sent and was still in flight: rotate-raft was accepted";
    assert!(text.contains(hit), "{text}");
    let text = evidence(&records, 2, FaultStep::Effective);
    assert!(
        text.contains("rotate-raft was sent and was still in flight"),
        "{text}"
    );
}

fn at(ms: u64, planned: PlannedFault) -> PlannedFault {
    PlannedFault {
        at: Duration::from_millis(ms),
        ..planned
    }
}

pub fn concurrent_entries() {
    let schedule = [
        fault(&KILL, Target::Nodes(vec![0]), 1_500),
        at(100, fault(&PAUSE, Target::Nodes(vec![2]), 1_000)),
        at(200, roll_to(&[1], "6b")),
        // This entry is planned after all the others, so it waits until they have finished.
        at(1_500, fault(&KILL, Target::Nodes(vec![2]), 50)),
    ];
    let (records, effective) = run_schedule(IDLE, &schedule);
    assert_eq!(effective, [true; 4]);
    let order: Vec<_> = records
        .all()
        .into_iter()
        .filter(|(_, step)| *step != FaultStep::Armed)
        .collect();
    let (on, off) = (FaultStep::Effective, FaultStep::Healed);
    let wanted = [
        (0, on),
        (1, on),
        (2, on),
        (2, off),
        (1, off),
        (0, off),
        (3, on),
        (3, off),
    ];
    assert_eq!(order, wanted);
}

pub fn conflicting_faults() {
    let pause = fault(&PAUSE, Target::Nodes(vec![0]), 600);
    let kill = PlannedFault {
        when: when(Trigger::Operations(100)),
        ..fault(&KILL, Target::Nodes(vec![0]), 50)
    };
    // Validation can't predict this overlap, so it is detected at run time.
    let (records, effective) = run_schedule(IDLE, &[pause, kill]);
    assert_eq!(effective, [true, false]);
    assert_eq!(
        evidence(&records, 1, FaultStep::Ineffective),
        "n1 is in use by fault 1 (pause), which is still active"
    );
}

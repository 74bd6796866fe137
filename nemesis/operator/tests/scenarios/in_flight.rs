//! Tests faults that are injected while a call is in flight.

use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::{NetworkMode, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PlannedFault, Target, Trigger, When};
use keyquake_operator::Call;

use crate::actors::{Records, fault, serving};
use crate::operator::{IDLE, MockOperator, admin, perform_with};
use crate::stage::block_on;

/// Returns a trigger with the default timeout.
pub fn when(trigger: Trigger) -> Option<When> {
    let within = None;
    Some(When { trigger, within })
}

const AFTER: Duration = Duration::from_millis(30);

/// Sends a key rotation through this mock operator, and kills a node 30 ms later.
fn rotation_under_fire(mock: MockOperator<'static>) -> (Arc<Records>, Vec<bool>) {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let call = Call::RotateStorage;
        let schedule = [
            admin(call),
            PlannedFault {
                at: AFTER,
                when: when(Trigger::During(call.as_str().to_owned())),
                ..fault(&KILL, Target::Leader, 100)
            },
        ];
        let (records, report) = perform_with(&fixture, &mock, &schedule, async {}).await;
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

pub fn evidence(records: &Records, fault: u32, step: FaultStep) -> String {
    let steps = records.of(fault);
    let found = steps.iter().find(|(of, _)| *of == step);
    found.unwrap_or_else(|| panic!("{steps:#?}")).1.clone()
}

pub fn hit() {
    let (records, effective) = rotation_under_fire(MockOperator {
        call: Ok(7),
        takes: Duration::from_secs(1),
        loses: true,
        ..IDLE
    });
    assert_eq!(effective, [true, true]);
    let kill = evidence(&records, 1, FaultStep::Effective);
    let (ms, rest) = kill
        .split_once(" ms after rotate-storage was sent")
        .unwrap();
    let ms: f64 = ms.parse().unwrap();
    assert!((30.0..1_000.0).contains(&ms), "{kill}");
    assert!(rest.contains("n2 (previously running"), "{kill}");
    assert_eq!(
        evidence(&records, 0, FaultStep::Effective),
        "rotate-storage was sent, but its response was lost: no response; the call may have been committed"
    );
}

pub fn missed() {
    let (records, effective) = rotation_under_fire(MockOperator {
        call: Ok(7),
        applied: Ok("n1, n2"),
        ..IDLE
    });
    assert_eq!(effective, [true, false]);
    assert_eq!(
        evidence(&records, 1, FaultStep::Ineffective),
        "the trigger did not fire: rotate-storage: it returned before it had been in flight for 30 ms"
    );
    assert_eq!(
        evidence(&records, 1, FaultStep::Healed),
        "nothing was applied"
    );
}

pub fn never_sent() {
    let (records, effective) = rotation_under_fire(MockOperator {
        call: Err("there is no leader"),
        ..IDLE
    });
    assert_eq!(effective, [false, false]);
    assert_eq!(
        evidence(&records, 1, FaultStep::Ineffective),
        "the trigger did not fire: rotate-storage: it was never sent"
    );
}

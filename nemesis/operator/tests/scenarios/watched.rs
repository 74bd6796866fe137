//! Tests triggers that wait for operations, log lines and query results.

use std::time::Duration;

use keyquake_cluster::{NetworkMode, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PlannedFault, Target, Trigger, Watcher, When};
use keyquake_operator::Call;

use crate::actors::{BLIND, Records, Watch, fault, serving};
use crate::in_flight::{evidence, when};
use crate::operator::{IDLE, MockOperator, admin, perform_watched, roll_to};
use crate::stage::block_on;

const KEYS: [&str; 3] = ["7", "7", "7"];

/// Returns a short kill of n3, with a trigger that times out after 300 ms.
fn kill_when(trigger: Trigger) -> PlannedFault {
    let within = Some(Duration::from_millis(300));
    PlannedFault {
        when: Some(When { trigger, within }),
        ..fault(&KILL, Target::Nodes(vec![2]), 50)
    }
}

/// Runs a schedule on three nodes. Returns the records, and whether the last entry, which has a trigger, took effect.
/// Calls `meanwhile` once any entry has taken effect.
fn run_schedule(
    mock: MockOperator<'static>,
    watch: &Watch,
    schedule: &[PlannedFault],
    meanwhile: impl Fn(),
) -> (std::sync::Arc<Records>, bool) {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let mock = MockOperator {
            fixture: Some(&fixture),
            ..mock
        };
        let meanwhile = async { meanwhile() };
        let (records, report) = perform_watched(&fixture, &mock, watch, schedule, meanwhile).await;
        assert_eq!(report.faults.len(), schedule.len());
        assert!(report.faults.iter().all(|outcome| outcome.healed));
        let last = report.faults.last().unwrap().effective;
        fixture.end().await;
        (records, last)
    })
}

/// Splits a fault's evidence into the delay after its trigger, in milliseconds, and the remaining text.
fn offset(records: &Records, fault: u32) -> (f64, String) {
    let text = evidence(records, fault, FaultStep::Effective);
    let (ms, rest) = text.split_once(" ms after ").unwrap();
    (ms.parse().unwrap(), rest.to_owned())
}

fn missed(records: &Records, fault: u32) -> String {
    assert_eq!(
        evidence(records, fault, FaultStep::Healed),
        "nothing was applied"
    );
    let text = evidence(records, fault, FaultStep::Ineffective);
    let why = text.strip_prefix("the trigger did not fire: ");
    why.unwrap_or_else(|| panic!("{text}")).to_owned()
}

pub fn operations_trigger_fires() {
    let after = PlannedFault {
        at: Duration::from_millis(40),
        ..kill_when(Trigger::Operations(200))
    };
    // Steps can have triggers too.
    let roll = PlannedFault {
        when: when(Trigger::Operations(100)),
        ..roll_n1()
    };
    let watch = Watch::new(1_000.0, &[]);
    let (records, effective) = run_schedule(IDLE, &watch, &[roll, after], || ());
    assert!(effective);
    let (ms, rest) = offset(&records, 0);
    assert!(
        ms < 1_000.0 && rest.starts_with("operation 100 completed ("),
        "{ms} {rest}"
    );
    let (ms, rest) = offset(&records, 1);
    assert!((40.0..1_000.0).contains(&ms), "{ms}");
    assert!(rest.starts_with("operation 200 completed ("), "{rest}");
    assert!(rest.contains("in total): n3 (previously running"), "{rest}");
}

pub fn operations_missed() {
    let kill = [kill_when(Trigger::Operations(1_000_000))];
    let watch = Watch::new(1_000.0, &[]);
    let (records, effective) = run_schedule(IDLE, &watch, &kill, || ());
    assert!(!effective);
    let why = missed(&records, 0);
    assert!(why.starts_with("operation 1000000: only "), "{why}");
    // An operation count that was reached before the trigger was armed does not fire the trigger.
    let kill = [kill_when(Trigger::Operations(1))];
    let watch = Watch::new(1_000_000.0, &[]);
    watch.operations_done();
    std::thread::sleep(Duration::from_millis(10));
    let (records, effective) = run_schedule(IDLE, &watch, &kill, || ());
    assert!(!effective);
    let why = missed(&records, 0);
    assert!(why.ends_with("when the trigger was armed"), "{why}");
}

fn roll_n1() -> PlannedFault {
    roll_to(&[0], "6b")
}

fn line(text: &str, node: Option<u16>) -> Trigger {
    let text = text.to_owned();
    Trigger::Log { text, node }
}

pub fn log_trigger_fires() {
    // The trigger fires during the `roll` step, when n1 logs its release.
    for node in [None, Some(0)] {
        let schedule = [roll_n1(), kill_when(line("serving as 6b", node))];
        let (records, effective) = run_schedule(IDLE, &BLIND, &schedule, || ());
        assert!(effective);
        let (_, rest) = offset(&records, 1);
        let prefix = "n1 logged \"serving as 6b\": n3 (previously running";
        assert!(rest.starts_with(prefix), "{rest}");
    }
}

pub fn line_missed() {
    // Neither n1's earlier lines nor another node's lines fire the trigger.
    for (text, node) in [("serving as 6b", Some(1)), ("no such line", None)] {
        let schedule = [roll_n1(), kill_when(line(text, node))];
        let (records, effective) = run_schedule(IDLE, &BLIND, &schedule, || ());
        assert!(!effective);
        let why = missed(&records, 1);
        assert!(
            why.starts_with(&format!("{text:?} in a log: not found in the output of ")),
            "{why}"
        );
    }
}

fn another_key(node: Option<u16>) -> PlannedFault {
    let query = "active-storage-key";
    kill_when(Trigger::Answer {
        question: query,
        node,
    })
}

pub fn response_trigger_fires() {
    let watch = Watch::new(0.0, &KEYS);
    let turn = || watch.set_response(1, Ok("9"));
    let schedule = [roll_n1(), another_key(Some(1))];
    let (records, effective) = run_schedule(IDLE, &watch, &schedule, turn);
    assert!(effective);
    let (_, rest) = offset(&records, 1);
    let prefix = "active-storage-key of n2 changed from 7 to 9: n3 (previously running";
    assert!(rest.starts_with(prefix), "{rest}");
}

pub fn response_trigger_missed() {
    let watch = Watch::new(0.0, &KEYS);
    let schedule = [roll_n1(), another_key(Some(0))];
    // Another node's response changes, and the watched node stops responding.
    let turn = || {
        watch.set_response(1, Ok("9"));
        watch.set_response(0, Err("refused"));
    };
    let (records, effective) = run_schedule(IDLE, &watch, &schedule, turn);
    assert!(!effective);
    assert_eq!(
        missed(&records, 1),
        "a change of active-storage-key: n1 is still 7"
    );
}

/// Runs a rotation and a kill with a `between` trigger. `meanwhile` sets the keys that the members report.
fn between(
    call: Result<u64, &'static str>,
    meanwhile: impl Fn(&Watch),
) -> (std::sync::Arc<Records>, bool) {
    let schedule = [
        admin(Call::RotateStorage),
        kill_when(Trigger::Between {
            call: "rotate-storage",
            question: "active-storage-key",
        }),
    ];
    let mock = MockOperator {
        call,
        applied: Ok("n2"),
        ..IDLE
    };
    let watch = Watch::new(0.0, &KEYS);
    run_schedule(mock, &watch, &schedule, || meanwhile(&watch))
}

pub fn between_trigger_fires() {
    let (records, effective) = between(Ok(7), |watch| {
        watch.set_response(0, Err("refused"));
        watch.set_response(1, Ok("9"));
    });
    assert!(effective);
    let (_, rest) = offset(&records, 1);
    let prefix =
        "rotate-storage was applied by n2, but not yet by n3; no response from n1: n3 (previously";
    assert!(rest.starts_with(prefix), "{rest}");
}

pub fn between_missed() {
    let (records, effective) = between(Ok(7), |watch| {
        (0..3).for_each(|node| watch.set_response(node, Ok("9")));
    });
    assert!(!effective);
    assert_eq!(
        missed(&records, 1),
        "rotate-storage: all members (n1, n2, n3) applied the call at nearly the same time, so none was seen to lag"
    );
    let (records, effective) = between(Ok(7), |_| ());
    assert!(!effective);
    let why = "rotate-storage: timed out waiting for a member to apply the call";
    assert_eq!(missed(&records, 1), why);
    let (records, effective) = between(Err("there is no leader"), |_| ());
    assert!(!effective);
    let why = "rotate-storage: it was never sent";
    assert_eq!(missed(&records, 1), why);
}

//! Tests of signatures, using synthetic findings.

mod kinds;
mod merging;
mod naming;

use elle_rs::history::{Event, FaultEvent, FaultStep};
use keyquake_judge::{InvariantVerdict, Location, Stats, Verdict};
use keyquake_record::{Facts, RecordedRun, Timeline};
use keyquake_workloads::{Protocol, Workload, WorkloadOptions};

use super::*;
use crate::occurrence::FindingOccurrence;
use crate::violation::Circumstance;

fn defects(judgement: &Judgement, context: Option<&FindingContext>) -> Vec<FindingOccurrence> {
    crate::group_violations(judgement, context.unwrap_or(&FindingContext::default())).0
}

/// Returns a finding on a node. `time` is in seconds.
fn violation(anomaly: &str, node: Option<&str>, time: Option<u64>) -> Violation {
    Violation {
        anomaly: anomaly.to_owned(),
        location: Location {
            node: node.map(str::to_owned),
            ..Location::default()
        },
        time_ns: time.map(|seconds| seconds * 1_000_000_000),
        ..Violation::default()
    }
}

/// Returns the signature of each defect of a run, with the signatures of its consequences.
fn names(found: &[(&str, Violation)]) -> Vec<(String, Vec<String>)> {
    let name = |one: &FindingOccurrence| one.signature.to_string();
    let all = occurrences(found).into_iter();
    all.map(|one| (name(&one), one.behind.iter().map(name).collect()))
        .collect()
}

fn occurrences(found: &[(&str, Violation)]) -> Vec<FindingOccurrence> {
    defects(&judgement(found), None)
}

fn judgement(found: &[(&str, Violation)]) -> Judgement {
    let broken = |(id, violation): &(&str, Violation)| InvariantVerdict {
        id: (*id).to_owned(),
        verdict: Verdict::Violated,
        reason: "broken".to_owned(),
        findings: vec![violation.clone()],
        exercised: None,
        unchecked: Vec::new(),
    };
    let invariants = found.iter().map(broken).collect();
    Judgement {
        verdict: Verdict::Violated,
        invariants,
        causes: Vec::new(),
        stats: Stats::default(),
    }
}

#[test]
fn an_outage_has_its_duration_and_a_lasting_one_is_another_symptom() {
    let [ended, lasting] = [true, false].map(|has_ended| {
        let outage = Some(keyquake_judge::OutageLength {
            duration_ns: 7 * SECOND,
            end_ns: None,
            has_ended,
            is_of_one_workload: false,
        });
        let found = Violation {
            outage,
            ..violation("unavailable", None, Some(1))
        };
        occurrences(&[("AVAIL", found)])
            .remove(0)
            .violations
            .remove(0)
    });
    assert_eq!(ended.extent, 7);
    assert!(lasting.covers(&ended) && !ended.covers(&lasting));
}

const SECOND: u64 = 1_000_000_000;

/// Returns the context of a run on three nodes. Each fault has a title, a node and a start in seconds, and lasts 1 s.
fn with_faults(faults: &[(&str, u16, u64)]) -> FindingContext {
    let events = (0..)
        .zip(faults)
        .flat_map(|(fault, &(title, node, start))| {
            [
                (FaultStep::Effective, start),
                (FaultStep::Healed, start + 1),
            ]
            .map(|(step, time)| {
                Event::Fault(FaultEvent {
                    index: 0,
                    time_ns: time * SECOND,
                    fault,
                    name: title.to_owned(),
                    nodes: vec![node],
                    step,
                    evidence: String::new(),
                })
            })
        });
    let run = RecordedRun {
        timeline: Timeline::of(&Vec::from_iter(events), &Facts::default()),
        ..RecordedRun::default()
    };
    FindingContext::of(&run, []).unwrap().with_plan(3, &[])
}

#[test]
fn the_background_of_a_crash_has_the_faults_and_tasks_of_its_node() {
    let context = with_faults(&[
        ("kill", 1, 1),
        ("full-disk", 0, 3),
        ("task", 0, 9),
        ("pause", 0, 12),
    ]);
    let run = RecordedRun::default();
    let lines = crate::Background::read(&run, &context, None).describe(&violation(
        "exit",
        Some("n1"),
        Some(9),
    ));
    assert_eq!(
        lines,
        [
            "Fault 2 (full-disk) on n1 from 3.0 s to 4.0 s: ",
            "Step 3 (task) on n1 from 9.0 s to 10.0 s"
        ]
    );
}

fn with_workloads(workloads: &[(&str, Protocol)]) -> FindingContext {
    let options = workloads.iter().map(|&(name, protocol)| WorkloadOptions {
        protocol,
        ..WorkloadOptions::of(Workload::find(name).unwrap())
    });
    FindingContext::default().with_plan(3, &Vec::from_iter(options))
}

fn titles(found: &[(&str, Violation)], context: &FindingContext) -> Vec<String> {
    defects(&judgement(found), Some(context))
        .iter()
        .map(|one| one.title.clone())
        .collect()
}

fn exit(node: &str, time: u64, line: &str) -> (&'static str, Violation) {
    (
        "ROL-RESTART",
        Violation {
            said: Some(line.to_owned()),
            ..violation("exit", Some(node), Some(time))
        },
    )
}

fn in_file(anomaly: &str, file: &str) -> Violation {
    let mut violation = violation(anomaly, Some("n1"), None);
    violation.location.file = Some(file.to_owned());
    violation
}

fn on_key(anomaly: &str, key: u64) -> Violation {
    Violation {
        key: Some(key),
        ..violation(anomaly, None, None)
    }
}

fn alone(name: &str) -> (String, Vec<String>) {
    (name.to_owned(), Vec::new())
}

#[test]
fn crash_has_one_signature_however_it_is_detected() {
    let at = |log_line: &str, anomaly| Violation {
        said: Some(log_line.to_owned()),
        ..violation(anomaly, Some("n2"), Some(7))
    };
    let one = "2026-12-20T04:11:02Z n2: index=172 panic: open /tmp/a/n2/fsm.db: no such file";
    let other = "2026-12-21T23:59:59Z n1: index=9 panic: open /data/n1/fsm.db: no such file";
    let exit = names(&[("ROL-RESTART", at(one, "exit"))]);
    assert_eq!(
        exit,
        [alone(
            "nodes: a process ends: index panic open no such file"
        )]
    );
    assert_eq!(exit, names(&[("ROL-RESTART", at(other, "failed-restart"))]));
    let refused = "ERROR guards refused process start: ErrKEKMismatch: key 7";
    let refused = names(&[("AVAIL", at(refused, "member-down"))]);
    assert_eq!(refused, [alone("nodes: a process ends: ErrKEKMismatch")]);
}

#[test]
fn incorrect_response_is_a_consequence_only_on_the_same_key() {
    let with_cycle_on = |key| {
        names(&[
            ("SSER", on_key("G-single", key)),
            ("DUR", on_key("lost-append", 1)),
        ])
    };
    let (lost, cycle) = (
        "clients: acknowledged writes are lost",
        "clients: old answers",
    );
    assert_eq!(
        with_cycle_on(1),
        [(lost.to_owned(), vec![cycle.to_owned()])]
    );
    assert_eq!(with_cycle_on(2), [alone(lost), alone(cycle)]);
}

fn step(about: &str, node: Option<&str>, time: u64) -> Violation {
    Violation {
        about: Some(about.to_owned()),
        ..violation("unexpected-outcome", node, Some(time))
    }
}

#[test]
fn later_finding_is_not_a_consequence_of_a_call() {
    let found = names(&[
        (
            "ROL-REFUSE",
            step("register-writer at n1: accepted", None, 7),
        ),
        (
            "ROL-BARRIER",
            step("enable-raft-envelope at n1: accepted", None, 9),
        ),
        ("ROL-BARRIER", violation("proposed-twice", Some("n1"), None)),
    ]);
    assert!(
        found.len() == 3 && found.iter().all(|(_, below)| below.is_empty()),
        "{found:?}"
    );
}

#[test]
fn a_halt_is_identified_by_its_error_and_not_by_the_call() {
    let halt = |about: &str, error: &str| {
        let prefix =
            "ERROR the state machine can not apply this entry and requests a halt of the node";
        let violation = Violation {
            said: Some(format!(
                "{prefix} entry_index={} err=\"{error}\"",
                about.len()
            )),
            ..step(about, None, 7)
        };
        occurrences(&[("ROL-GATE", violation)]).remove(0)
    };
    let once = halt("rotate-storage at n1: halts", "no sidecar");
    assert_eq!(
        once.signature,
        halt("rotate-raft twice within 2s at n2: halts", "no sidecar").signature
    );
    assert_ne!(
        once.signature,
        halt("rotate-storage at n1: halts", "key is in use").signature
    );
    assert!(once.has_id(&Signature::new("ROL-GATE: rotate-storage: halts").id()));
}

#[test]
fn a_failed_restart_has_the_name_of_the_exit_that_caused_it() {
    let exit = Violation {
        said: Some("wal is corrupt".to_owned()),
        ..violation("exit", Some("n1"), Some(8))
    };
    let with_failure_at = |time| {
        names(&[
            (
                "ROL-RESTART",
                violation("failed-restart", Some("n1"), Some(time)),
            ),
            ("ROL-RESTART", exit.clone()),
        ])
    };
    assert_eq!(
        with_failure_at(7),
        [alone("nodes: a process ends: wal is corrupt")]
    );
    assert_ne!(with_failure_at(1), with_failure_at(7));
}

#[test]
fn two_panics_with_one_message_differ_by_their_frame() {
    let panic = |frame: &str| {
        let violation = Violation {
            said: Some("panic: nil pointer dereference".to_owned()),
            mechanism: Some(frame.to_owned()),
            ..violation("exit", Some("n1"), Some(3))
        };
        occurrences(&[("ROL-RESTART", violation)]).remove(0)
    };
    assert_ne!(panic("kv.Get").signature, panic("kv.Scan").signature);
    assert_eq!(
        panic("kv.Get").title,
        "Node fails in kv.Get: panic: nil pointer dereference"
    );
}

#[test]
fn title_quotes_the_message_of_a_json_log_line() {
    let violation = Violation {
        said: Some(r#"{"level":"panic","msg":"txn failed","error":"canceled"}"#.to_owned()),
        ..violation("exit", Some("n1"), Some(3))
    };
    let found = occurrences(&[("ROL-RESTART", violation)]).remove(0);
    assert_eq!(found.title, "Node fails: txn failed: canceled");
}

#[test]
fn failed_restart_is_named_after_its_error_and_keeps_its_released_id() {
    let with = |line: Option<&str>| {
        let failed = Violation {
            said: line.map(str::to_owned),
            ..violation("failed-restart", Some("n1"), Some(7))
        };
        occurrences(&[("ROL-RESTART", failed)]).remove(0)
    };
    let (released, current) = (with(None), with(Some("log is corrupt")));
    assert_ne!(current.signature, with(Some("key is missing")).signature);
    assert!(current.has_id("F-xfmg") && released.has_id("F-xfmg"));
    assert_eq!(current.earlier.former, released.earlier.former);
    assert_eq!(current.title, "Node fails: log is corrupt");
    assert_eq!(released.title, "Node does not recover after a fault");
}

#[test]
fn a_reactivated_key_has_its_own_name_and_keeps_the_released_ids() {
    let [general, reactivated] = [None, Some(keyquake_record::REACTIVATED_KEY)].map(|mechanism| {
        let used = Violation {
            mechanism: mechanism.map(str::to_owned),
            ..violation("old-key-used", Some("n2"), None)
        };
        occurrences(&[("ENC-ROTATE", used)]).remove(0)
    });
    assert!(!general.has_id(&reactivated.signature.id()));
    assert!(general.names().all(|name| reactivated.has_id(&name.id())));
}

#[test]
fn diverging_replicas_have_one_name_and_keep_their_released_ids() {
    for mechanism in [
        "single entries are missing",
        "a stretch of the log is missing",
    ] {
        let difference = Violation {
            mechanism: Some(mechanism.to_owned()),
            ..violation("row-missing", Some("n2"), None)
        };
        let found = occurrences(&[("CONV", difference)]).remove(0);
        assert_eq!(found.signature.to_string(), "disks: replicas differ");
        assert!(found.has_id(&Signature::new(format!("disks: replicas differ: {mechanism}")).id()));
    }
}

#[test]
fn lost_writes_are_not_a_consequence_of_duplicate_writes() {
    let found = occurrences(&[
        ("LIN", violation("duplicate-write", None, None)),
        ("DUR", violation("lost-write", None, None)),
    ]);
    let titles: Vec<_> = found
        .iter()
        .map(|one| (one.title.clone(), one.severity))
        .collect();
    assert_eq!(
        titles,
        [
            ("Writes take effect twice".to_owned(), Severity::Consistency),
            (
                "Acknowledged writes are lost".to_owned(),
                Severity::DataLoss
            ),
        ]
    );
}

#[test]
fn a_leak_has_a_circumstance_only_if_every_leaking_node_has_it() {
    let circumstances = |nodes: &[&str]| {
        let mut found = vec![("ENC-OPEN", violation("key-missing-here", Some("n4"), None))];
        found.extend(
            nodes
                .iter()
                .map(|node| ("ENC-PLAIN", violation("clear-value", Some(node), None))),
        );
        occurrences(&found)[1].circumstances().unwrap()
    };
    assert_eq!(
        circumstances(&["n4"]),
        [Circumstance::NodeWithoutKeys].into()
    );
    assert_eq!(circumstances(&["n4", "n1"]), [].into());
}

#[test]
fn the_title_of_an_exit_quotes_the_error() {
    let log_line =
        Some("2026/12/20 04:11:02 ERROR panic: open /data/n2/fsm.db: no such file".to_owned());
    let exit = Violation {
        said: log_line,
        ..violation("exit", Some("n2"), Some(7))
    };
    assert_eq!(
        occurrences(&[("ROL-RESTART", exit)])[0].title,
        "Node fails: panic: open <path>: no such file"
    );
}

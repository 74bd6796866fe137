//! Tests of the names, on findings that are written out.

use keyquake_judge::{Location, Stats, Verdict};

use super::*;

/// A finding on a node; `time` in seconds.
fn finding(anomaly: &str, node: Option<&str>, time: Option<u64>) -> Finding {
    Finding {
        anomaly: anomaly.to_owned(),
        location: Location {
            node: node.map(str::to_owned),
            ..Location::default()
        },
        time_ns: time.map(|seconds| seconds * 1_000_000_000),
        ..Finding::default()
    }
}

/// Each defect of a run with the names of what follows from it.
fn names(found: &[(&str, Finding)]) -> Vec<(String, Vec<String>)> {
    let broken = |(id, finding): &(&str, Finding)| InvariantVerdict {
        id: (*id).to_owned(),
        verdict: Verdict::Violated,
        reason: "broken".to_owned(),
        findings: vec![finding.clone()],
    };
    let invariants = found.iter().map(broken).collect();
    let judgement = Judgement {
        verdict: Verdict::Violated,
        invariants,
        causes: Vec::new(),
        stats: Stats::default(),
    };
    let name = |one: &Sighting| one.signature.to_string();
    let all = defects(&judgement, None).into_iter();
    all.map(|one| (name(&one), one.behind.iter().map(name).collect()))
        .collect()
}

fn alone(name: &str) -> (String, Vec<String>) {
    (name.to_owned(), Vec::new())
}

#[test]
fn a_crash_has_one_name_however_it_is_noticed() {
    let at = |said: &str, anomaly| Finding {
        said: Some(said.to_owned()),
        ..finding(anomaly, Some("n2"), Some(7))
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
fn what_clients_see_of_one_defect_is_one_finding() {
    let lost = finding("lost-append", None, None);
    let cycle = finding("G-single", None, None);
    let counter = Finding {
        about: Some("counter".to_owned()),
        ..finding("lost-update", None, None)
    };
    let below = ["clients: old answers", "clients: counter: wrong counts"];
    assert_eq!(
        names(&[("OBJ", counter.clone()), ("SSER", cycle), ("DUR", lost)]),
        [(
            "clients: acknowledged writes are lost".to_owned(),
            below.map(str::to_owned).to_vec()
        )]
    );
    // Where registers and lists are fine, it is a defect of counters.
    let counter = names(&[("OBJ", counter)]);
    assert_eq!(counter, [alone("clients: counter: wrong counts")]);
}

#[test]
fn a_step_that_was_not_refused_explains_the_steps_after_it() {
    let step = |about: &str, time| Finding {
        about: Some(about.to_owned()),
        ..finding("unexpected-outcome", None, Some(time))
    };
    let found = names(&[
        (
            "ROL-BARRIER",
            step("enable-raft-envelope at n1: accepted", 9),
        ),
        (
            "ROL-CAPABLE",
            step("enable-storage-envelope at n1: accepted", 7),
        ),
    ]);
    let below = vec!["ROL-BARRIER: enable-raft-envelope: accepted".to_owned()];
    let first = "ROL-CAPABLE: enable-storage-envelope: accepted".to_owned();
    assert_eq!(found, [(first, below)]);
}

#[test]
fn a_consequence_on_the_disks_is_listed_below_its_cause() {
    let found = names(&[
        ("ENC-AGREE", finding("sidecars-differ", Some("n1"), None)),
        ("ENC-PLAIN", finding("clear-value", Some("n2"), None)),
        ("ENC-ONEWAY", finding("phase-1-off", Some("n1"), None)),
        ("ENC-NONCE-FORM", finding("count-zero", Some("n1"), None)),
    ]);
    let below = ["disks: sidecars-differ", "disks: values in the clear"];
    let phase = (
        "disks: phase-1-off".to_owned(),
        below.map(str::to_owned).to_vec(),
    );
    assert_eq!(found, [phase, alone("disks: count-zero")]);
}

//! Tests of the names, on findings that are written out.

use keyquake_judge::{Location, Stats, Verdict};

use super::*;
use crate::violation::Circumstance;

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
    let name = |one: &Sighting| one.signature.to_string();
    let all = sightings(found).into_iter();
    all.map(|one| (name(&one), one.behind.iter().map(name).collect()))
        .collect()
}

fn sightings(found: &[(&str, Finding)]) -> Vec<Sighting> {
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
    defects(&judgement, None)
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
    let below = ["disks: sidecars-differ"];
    let phase = (
        "disks: phase-1-off".to_owned(),
        below.map(str::to_owned).to_vec(),
    );
    let plaintext = alone("disks: values in the clear");
    assert_eq!(found, [plaintext, phase, alone("disks: count-zero")]);
}

#[test]
fn lost_writes_are_no_consequence_of_duplicate_writes() {
    let found = sightings(&[
        ("LIN", finding("duplicate-write", None, None)),
        ("DUR", finding("lost-write", None, None)),
    ]);
    let titles: Vec<_> = found
        .iter()
        .map(|one| (one.title(), one.severity()))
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
        let mut found = vec![("ENC-OPEN", finding("key-missing-here", Some("n4"), None))];
        found.extend(
            nodes
                .iter()
                .map(|node| ("ENC-PLAIN", finding("clear-value", Some(node), None))),
        );
        sightings(&found)[1].circumstances().unwrap()
    };
    assert_eq!(
        circumstances(&["n4"]),
        [Circumstance::NodeWithoutKeys].into()
    );
    assert_eq!(circumstances(&["n4", "n1"]), [].into());
}

#[test]
fn the_title_of_an_exit_quotes_the_error() {
    let said =
        Some("2026/12/20 04:11:02 ERROR panic: open /data/n2/fsm.db: no such file".to_owned());
    let exit = Finding {
        said,
        ..finding("exit", Some("n2"), Some(7))
    };
    assert_eq!(
        sightings(&[("ROL-RESTART", exit)])[0].title(),
        "Node exits: panic: open <path>: no such file"
    );
}

//! Tests of the kinds of violations, by which a gate compares two builds.

use std::collections::BTreeSet;

use keyquake_invariants::Anomaly;
use keyquake_workloads::generator::KEYS_PER_WORKLOAD;

use super::*;

fn kinds(found: &[(&str, Violation)]) -> BTreeSet<String> {
    let context = with_workloads(&[
        ("append", Protocol::Resp),
        ("register", Protocol::Resp),
        ("register", Protocol::Grpc),
    ]);
    let all = defects(&judgement(found), Some(&context));
    all.iter()
        .flat_map(FindingOccurrence::with_consequences)
        .flat_map(|one| &one.violations)
        .map(|one| one.kind.clone())
        .collect()
}

fn outage(about: &str) -> (&'static str, Violation) {
    (
        "AVAIL",
        Violation {
            about: Some(about.to_owned()),
            ..violation("unavailable", None, Some(1))
        },
    )
}

#[test]
fn different_bugs_have_different_kinds() {
    let mut found = vec![
        exit("n1", 3, "ErrKEKMismatch"),
        exit("n1", 9, "wal is corrupt"),
        ("ENC-PLAIN", in_file("clear-value", "n1/fsm.db")),
        ("ENC-PLAIN", in_file("canary-in-the-clear", "logs/n1.log")),
        outage("writes"),
        outage("TYPE"),
        outage("HLEN"),
    ];
    for anomaly in [
        "lost-write",
        "stale-read",
        "corrupt-value",
        "malformed-response",
    ] {
        found.extend((0..3).map(|workload| ("LIN", on_key(anomaly, workload * KEYS_PER_WORKLOAD))));
    }
    assert_eq!(kinds(&found).len(), found.len());
}

#[test]
fn random_details_do_not_affect_the_kind() {
    for found in [
        [("SSER", on_key("G0", 1)), ("SSER", on_key("G-single", 2))],
        [
            exit("n1", 3, "entry 7 is corrupt"),
            exit("n2", 9, "entry 81 is corrupt"),
        ],
        ["row-missing", "row-differs"].map(|anomaly| ("CONV", in_file(anomaly, "fsm.db"))),
        [outage("reads"), outage("writes")],
    ] {
        assert_eq!(kinds(&found).len(), 1, "{found:?}");
    }
}

#[test]
fn every_finding_has_a_violation() {
    for invariant in ["LIN", "OBJ", "AVAIL", "CONV", "ROL-BARRIER", "ENC-PLAIN"] {
        for anomaly in Anomaly::ALL {
            assert_eq!(kinds(&[(invariant, on_key(anomaly.as_str(), 1))]).len(), 1);
        }
    }
}

#[test]
fn data_types_stay_apart() {
    let context = with_workloads(&[("deletion", Protocol::Resp)]);
    // Keys 1 and 6 are hashes, and key 2 is a list.
    let found = |anomaly| {
        let found = [1, 2, 6].map(|key| ("OBJ", on_key(anomaly, key)));
        defects(&judgement(&found), Some(&context))
    };
    assert_eq!(found("deleted-value").len(), 2);
    assert_eq!(found("lost-element")[0].violations.len(), 2);
}

#[test]
fn only_the_violations_of_one_workload_name_it() {
    let context = with_workloads(&[("register", Protocol::Resp), ("register", Protocol::Grpc)]);
    let both = [Some("register over resp"), Some("register over grpc")];
    for (invariant, anomaly, about, expected) in [
        ("LIN", "stale-read", None, &both[..]),
        ("DUR", "lost-write", None, &both[..]),
        ("AVAIL", "rejected", Some("register writes"), &both[..]),
        ("AVAIL", "unavailable", Some("GET"), &both[..]),
        ("AVAIL", "unavailable", Some("writes"), &[None][..]),
    ] {
        let found = [0, KEYS_PER_WORKLOAD].map(|key| {
            let one = Violation {
                key: Some(key),
                about: about.map(str::to_owned),
                ..violation(anomaly, None, Some(1))
            };
            (invariant, one)
        });
        let all = defects(&judgement(&found), Some(&context));
        let violations = Vec::from_iter(all.iter().flat_map(|one| &one.violations));
        let labels = Vec::from_iter(violations.iter().map(|one| one.workload.as_deref()));
        assert_eq!(labels, expected, "{anomaly}");
        assert!(!violations[1..].iter().any(|one| violations[0].covers(one)));
    }
}

#[test]
fn deviations_of_one_command_share_an_id_but_not_a_kind() {
    let found = ["line 1: 5", "line 1: 6", "line 2: 5"].map(|deviation| {
        let one = Violation {
            about: Some("commands".to_owned()),
            mechanism: Some("GET in script strings".to_owned()),
            deviation: Some(deviation.to_owned()),
            ..violation("corrupt-value", None, Some(1))
        };
        ("OBJ", one)
    });
    assert_eq!((names(&found).len(), kinds(&found).len()), (1, 3));
    for (step, start, expected) in [("roll", 0, 2), ("roll", 5, 3), ("restart", 0, 3)] {
        let all = defects(&judgement(&found), Some(&with_faults(&[(step, 0, start)])));
        assert_eq!(all[0].violations.len(), expected, "{step} at {start}");
    }
}

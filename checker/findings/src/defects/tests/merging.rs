//! Tests of which findings are merged, and which stay apart.

use keyquake_record::{FindingFacts, Leadership, ReaderRole};
use keyquake_workloads::generator::KEYS_PER_WORKLOAD;

use super::*;

#[test]
fn a_shared_node_merges_nothing() {
    let on_node = |anomaly| violation(anomaly, Some("n1"), None);
    let found = [
        ("ROL-BARRIER", on_node("proposed-twice")),
        (
            "ROL-REFUSE",
            step("disk of n1, at the refused start: changed", Some("n1"), 2),
        ),
        exit("n1", 10, "cannot apply the entry"),
        exit("n1", 11, "log is corrupt"),
        ("ENC-SIDECAR-MONO", on_node("epoch-goes-back")),
        ("ENC-SIDECAR-MONO", on_node("applied-index-goes-back")),
        ("ENC-ONEWAY", on_node("phase-1-off")),
        ("ENC-OPEN", on_node("key-missing-here")),
        ("ENC-AGREE", on_node("sidecars-differ")),
        ("ENC-PLAIN", on_node("clear-value")),
        ("CONV", on_node("row-missing")),
        ("REV", on_node("revision-reused")),
        ("WATCH", on_node("missed-event")),
    ];
    let titles = titles(&found, &with_faults(&[]));
    assert_eq!(titles.len(), found.len(), "{titles:#?}");
}

#[test]
fn a_disk_anomaly_follows_only_in_the_same_version_of_a_sidecar() {
    let count = |file| {
        names(&[
            ("ENC-ONEWAY", in_file("cutover-off", "1.json")),
            ("ENC-SIDECAR-MONO", in_file("cutover-goes-back", file)),
        ])
        .len()
    };
    assert_eq!((count("1.json"), count("2.json")), (1, 2));
}

#[test]
fn a_cause_must_explain_every_occurrence() {
    let found = [
        ("DUR", on_key("lost-append", 1)),
        ("SSER", on_key("G-single", 1)),
        ("SSER", on_key("G-single", 2)),
    ];
    assert_eq!((names(&found[..2]).len(), names(&found).len()), (1, 2));
}

#[test]
fn an_outage_follows_only_from_nodes_that_are_still_down() {
    let count = |down: &[&str], unserved, faults: &[_]| {
        let mut found = Vec::from_iter(down.iter().map(|node| exit(node, 3, "log is corrupt")));
        found.push(("AVAIL", violation("unavailable", unserved, Some(9))));
        titles(&found, &with_faults(faults)).len()
    };
    assert_eq!(count(&["n1"], Some("n1"), &[]), 1);
    assert_eq!(count(&["n1", "n2"], None, &[]), 1);
    assert_eq!(count(&["n1"], Some("n2"), &[]), 2);
    assert_eq!(count(&["n1"], None, &[]), 2);
    assert_eq!(count(&["n1"], Some("n1"), &[("kill", 0, 5)]), 2);
}

#[test]
fn a_damaged_node_costs_the_majority_only_while_it_stays_down() {
    let count = |fault, damaged, down_until: u64| {
        let mut context = with_faults(&[(fault, damaged, 9)]);
        context.probes = Some(keyquake_record::ProbeLog {
            until_ns: 30 * SECOND,
            downtimes: vec![keyquake_record::Downtime {
                node: damaged,
                from_ns: 9 * SECOND,
                until_ns: down_until * SECOND,
            }],
            ..Default::default()
        });
        let outage = ("AVAIL", violation("unavailable", None, Some(9)));
        titles(&[exit("n1", 3, "log is corrupt"), outage], &context).len()
    };
    assert_eq!(count("file-damage", 1, 30), 1);
    assert_eq!(count("file-damage", 1, 10), 2);
    assert_eq!(count("file-damage", 0, 30), 2);
    assert_eq!(count("kill", 1, 30), 2);
}

#[test]
fn one_outage_does_not_explain_another() {
    let found = [
        ("AVAIL", violation("unavailable", Some("n2"), Some(1))),
        ("AVAIL", violation("majority-unserved", Some("n2"), Some(5))),
        ("AVAIL", violation("majority-unserved", None, Some(12))),
    ];
    assert_eq!(names(&found).len(), 3);
}

#[test]
fn protocols_stay_apart_and_keep_their_released_id() {
    let context = with_workloads(&[("append", Protocol::Resp), ("append", Protocol::Grpc)]);
    let found = [
        ("DUR", on_key("lost-append", 1)),
        ("DUR", on_key("lost-write", KEYS_PER_WORKLOAD)),
    ];
    let all = defects(&judgement(&found), Some(&context));
    assert!(all[0].has_current_id("F-m7fm"));
    assert!(all[1].has_id("F-m7fm") && !all[1].has_current_id("F-m7fm"));
}

#[test]
fn stale_leaders_stale_followers_and_cycles_stay_apart() {
    let stale = |role| Violation {
        facts: Some(FindingFacts::StaleRead {
            role,
            during_fault: false,
        }),
        ..on_key("stale-read", 1)
    };
    let found = [
        ("LIN", stale(ReaderRole::Leader)),
        ("LIN", stale(ReaderRole::Follower)),
        ("SSER", on_key("G0", 2)),
    ];
    assert_eq!(
        titles(&found, &with_faults(&[])),
        [
            "Stale read from the leader",
            "Stale read from a follower",
            "Responses are inconsistent"
        ]
    );
    assert!(occurrences(&found).iter().all(|one| one.has_id("F-7q44")));
}

#[test]
fn stale_followers_do_not_explain_a_stable_leader_during_a_fault() {
    let stale = |role, during_fault| Violation {
        facts: Some(FindingFacts::StaleRead { role, during_fault }),
        ..violation("stale-read", Some("n1"), Some(5))
    };
    let found = [
        ("LIN", stale(ReaderRole::Follower, false)),
        ("LIN", stale(ReaderRole::Leader, true)),
    ];
    for (replaced_at, count) in [(6, 1), (9, 2)] {
        let context = FindingContext {
            leaders: [(0, 0), (replaced_at * SECOND, 1)]
                .map(|(since_ns, node)| Leadership { since_ns, node })
                .to_vec(),
            ..with_faults(&[])
        };
        assert_eq!(titles(&found, &context).len(), count);
    }
}

#[test]
fn a_node_that_joined_without_keys_hides_no_exit() {
    let context = FindingContext {
        without_keys: vec![3],
        ..with_faults(&[("member", 3, 1)])
    };
    let found = [
        exit("n4", 9, "log is corrupt"),
        ("ENC-OPEN", violation("key-missing-here", Some("n4"), None)),
        ("ENC-AGREE", violation("sidecars-differ", Some("n4"), None)),
    ];
    for found in [&found[..1], &found] {
        assert_eq!(
            titles(found, &context),
            [
                "A node that joins the cluster gets no keys",
                "Node fails: log is corrupt"
            ]
        );
    }
}

#[test]
fn repeated_watch_events_are_one_finding() {
    let list = Violation {
        about: Some("watch".to_owned()),
        ..on_key("duplicate-elements", 1)
    };
    let found = [
        ("OBJ", list),
        ("WATCH", violation("repeated-event", Some("n1"), Some(3))),
    ];
    assert_eq!(
        titles(&found, &with_faults(&[])),
        ["A watch delivers an event twice"]
    );
}

#[test]
fn a_reactivated_key_hides_no_leftovers_of_another_key() {
    let of_key = |anomaly, key_id| {
        let mut violation = in_file(anomaly, "fsm.db");
        violation.location.key_id = Some(key_id);
        violation
    };
    let found = [
        ("RET-ID", of_key("retired-key-returned", 7)),
        ("RET-GONE", of_key("retired-key-on-disk", 7)),
        ("RET-GONE", of_key("retired-key-on-disk", 8)),
    ];
    assert_eq!(names(&found).len(), 3);
}

#[test]
fn log_statements_that_leak_stay_apart_and_keep_their_released_id() {
    let leak = |statement: Option<&str>| {
        let violation = Violation {
            mechanism: statement.map(str::to_owned),
            ..in_file("canary-in-the-clear", "logs/n1.log")
        };
        ("ENC-PLAIN", violation)
    };
    let all = occurrences(&[None, Some("slow command"), Some("applied entry")].map(leak));
    assert_eq!(all.len(), 3);
    assert!(all.iter().all(|one| one.has_id(&all[0].signature.id())));
}

//! Tests that IDs, titles and severities are true.

use keyquake_invariants::Anomaly;
use keyquake_record::RecordedOperation;

use super::*;

#[test]
fn ids_and_titles_correspond_one_to_one() {
    let (mut by_id, mut by_title) = (BTreeMap::new(), BTreeMap::new());
    for invariant in [
        "LIN",
        "DUR",
        "OBJ",
        "GROUP-ATOMIC",
        "ROL-BARRIER",
        "ROL-HALT",
        "ENC-PLAIN",
    ] {
        for anomaly in Anomaly::ALL {
            for (file, workload) in [("n1/wal/1", "counter"), ("n1/fsm.db", "bank")] {
                let violation = Violation {
                    about: Some(workload.to_owned()),
                    ..in_file(anomaly.as_str(), file)
                };
                let one = occurrences(&[(invariant, violation)]).remove(0);
                let label = (one.title.clone(), one.severity);
                assert_eq!(
                    *by_id.entry(one.signature.clone()).or_insert(label.clone()),
                    label
                );
                assert_eq!(
                    *by_title
                        .entry(one.title.clone())
                        .or_insert(one.signature.clone()),
                    one.signature
                );
            }
        }
    }
}

#[test]
fn an_error_has_one_title_however_it_is_detected() {
    let (invariant, mut restart) = exit("n2", 3, "n2 cannot read entry 9: bad checksum");
    restart.anomaly = "failed-restart".to_owned();
    for found in [
        exit("n1", 3, "n1 cannot read entry 172: bad checksum"),
        (invariant, restart),
    ] {
        assert_eq!(
            occurrences(&[found])[0].title,
            "Node fails: … cannot read entry …: bad checksum"
        );
    }
}

#[test]
fn a_write_that_is_logged_twice_is_not_called_lost() {
    let found = occurrences(&[("ROL-BARRIER", in_file("proposed-twice", "wal"))]).remove(0);
    assert_eq!(found.title, "A write is in the Raft log twice");
    assert!(
        found.has_id(
            &Signature::new("clients: acknowledged writes are lost at the raft cutover").id()
        )
    );
}

#[test]
fn a_misplaced_cutover_has_its_own_id_and_keeps_the_released_one() {
    let entry = Violation {
        mechanism: Some("the cutover entry".to_owned()),
        ..in_file("clear-above-cutover", "wal")
    };
    let found = occurrences(&[("ENC-BOUNDARY", entry)]).remove(0);
    assert!(found.has_id("F-2ev2") && !found.has_current_id("F-2ev2"));
}

#[test]
fn missing_keys_and_unreadable_data_are_data_loss() {
    for anomaly in [
        "unreadable",
        "key-missing-here",
        "key-unknown",
        "key-does-not-unwrap",
        "sidecar-gone",
    ] {
        assert_eq!(
            occurrences(&[("ENC-OPEN", in_file(anomaly, "fsm.db"))])[0].severity,
            Severity::DataLoss
        );
    }
}

#[test]
fn the_name_of_a_disk_copy_does_not_affect_a_leak() {
    let leak = |step: &str, file: &str| {
        let path = format!("evidence/000-after-fault-1-{step}/n1/data/n1/fsm.db/{file}");
        occurrences(&[("ENC-PLAIN", in_file("canary-in-the-clear", &path))]).remove(0)
    };
    for step in ["admin-rotate-raft", "bit-flip-in-keys.json", "snapshot"] {
        assert!(leak(step, "0.jnl").has_current_id("F-r2r9"), "{step}");
    }
    assert!(leak("kill", "keyspaces/1").has_current_id("F-r2r9"));
    assert!(leak("admin-rotate-raft", "0.jnl").has_id("F-2ev2"));
}

/// Returns the finding of a write at 2 s that was lost. Another write to its key succeeded at `next_write` seconds.
fn lost(anomaly: &str, (fault, start): (&str, u64), next_write: u64) -> FindingOccurrence {
    let mut context = with_faults(&[(fault, 0, start)]);
    let write = RecordedOperation {
        index: 7,
        invoked_ns: 2 * SECOND,
        completed_ns: Some(2 * SECOND),
        outcome: elle_rs::history::Kind::Ok,
        node: Some(0),
        changes: true,
        keys: vec![1],
        written: vec![1],
        error: None,
    };
    context.operations.insert((None, 7), write);
    context
        .writes
        .insert(1, vec![(next_write * SECOND, next_write * SECOND)]);
    let violation = Violation {
        ops: vec![7],
        ..on_key(anomaly, 1)
    };
    defects(&judgement(&[("DUR", violation)]), Some(&context)).remove(0)
}

#[test]
fn options_of_a_power_loss_do_not_affect_the_id() {
    for (fault, was_general) in [("power-loss", false), ("power-loss like ext4", true)] {
        let found = lost("lost-append", (fault, 5), 9);
        assert!(found.has_current_id("F-dt5a"), "{fault}");
        assert_eq!(found.has_id("F-m7fm"), was_general);
    }
}

#[test]
fn a_power_loss_does_not_explain_an_earlier_or_later_loss() {
    for found in [
        lost("lost-append", ("power-loss", 5), 3),
        // The node was already down.
        lost("lost-append", ("power-loss", 1), 9),
        lost("lost-update", ("power-loss", 5), 9),
    ] {
        assert!(found.has_current_id("F-m7fm") && found.has_id("F-dt5a"));
    }
}

#[test]
fn a_restarted_node_that_returns_errors_keeps_its_released_id() {
    let unserved = violation("member-unserved", Some("n1"), Some(7));
    let found = occurrences(&[("ROL-RESTART", unserved)]).remove(0);
    assert_eq!(found.title, "A running node does not serve clients");
    assert!(found.has_id("F-xfmg"));
}

#[test]
fn a_write_lost_at_the_cutover_has_one_id_however_it_is_noticed() {
    for anomaly in ["lost-append", "stale-read"] {
        assert!(occurrences(&[("ROL-BARRIER", on_key(anomaly, 1))])[0].has_current_id("F-q1w5"));
    }
}

#[test]
fn outages_keep_their_released_ids() {
    let released = |outage: Violation| {
        let found = occurrences(&[("AVAIL", outage)]).remove(0);
        Vec::from_iter(found.released_names().map(Signature::id)).join(" ")
    };
    for (anomaly, node, ids) in [
        ("unavailable", Some("n1"), "F-ayay F-6rt4"),
        ("unavailable", None, "F-yje8 F-12s0"),
        ("majority-unserved", None, "F-53hc F-yje8 F-12s0"),
        ("majority-unserved", Some("n1"), "F-53hc F-ayay F-6rt4"),
    ] {
        assert_eq!(released(violation(anomaly, node, Some(7))), ids);
    }
    let of_command = Violation {
        about: Some("TYPE".to_owned()),
        ..violation("unavailable", None, Some(7))
    };
    assert_eq!(released(of_command), "");
}

#[test]
fn a_title_omits_a_one_letter_level() {
    let line = "2027-01-03 15:52:39.335224 C | etcdmain: wal: max entry size limit exceeded";
    assert_eq!(
        occurrences(&[exit("n1", 3, line)])[0].title,
        "Node fails: etcdmain: wal: max entry size limit exceeded"
    );
}

#[test]
fn a_shortened_error_shows_where_numbers_were() {
    let line = "ERROR the log entry cannot be decoded, so the node stops applying entries index=1685 \
                err=\"decode entry: got 9 bytes, want >= 34";
    assert_eq!(
        occurrences(&[exit("n1", 3, line)])[0].title,
        "Node fails: decode entry: got … bytes, want >= …"
    );
}

#[test]
fn a_failed_start_is_named_by_its_error_however_it_is_detected() {
    let failed = |violation: &Violation, error: Option<&str>| {
        let start_error = error.map(str::to_owned);
        occurrences(&[(
            "ROL-RESTART",
            Violation {
                start_error,
                ..violation.clone()
            },
        )])
        .remove(0)
    };
    for one in [
        violation("member-unserved", Some("n1"), Some(7)),
        violation("failed-restart", Some("n1"), Some(7)),
        step("start of n1: halts", Some("n1"), 7),
    ] {
        let (general, specific) = (
            failed(&one, None),
            failed(&one, Some("[7] [WRN] unable to read key 12")),
        );
        assert_eq!(
            specific.signature.to_string(),
            "nodes: a start fails: unable to read key"
        );
        assert_eq!(specific.title, "Node fails to start: unable to read key …");
        assert!(general.names().all(|name| specific.has_id(&name.id())));
        assert_eq!(specific.violations, general.violations);
    }
}

#[test]
fn an_outage_is_named_by_most_of_its_errors_if_they_are_specific() {
    let title = |node, errors: [&str; 3]| {
        let mut context = FindingContext::default();
        for (index, error) in (0..).zip(errors) {
            let write = RecordedOperation {
                index,
                invoked_ns: 0,
                completed_ns: Some(1),
                outcome: elle_rs::history::Kind::Fail,
                node: Some(0),
                changes: true,
                keys: Vec::new(),
                written: Vec::new(),
                error: Some(format!("{error}: details")),
            };
            context.operations.insert((None, index), write);
        }
        let outage = Violation {
            ops: vec![0, 1, 2],
            ..violation("unavailable", node, Some(1))
        };
        let mut judgement = judgement(&[("AVAIL", outage)]);
        add_store_errors(&mut judgement, &context, None, "logs".as_ref());
        defects(&judgement, Some(&context))[0].title.clone()
    };
    let redirects = ["timeout", "not-leader", "not-leader"];
    assert_eq!(
        title(Some("n1"), redirects),
        "A node does not serve writes: `not-leader` errors"
    );
    assert_eq!(title(None, redirects), "The cluster does not serve writes");
    assert_eq!(
        title(None, ["sealed", "timeout", "timeout"]),
        "The cluster does not serve writes"
    );
}

#[test]
fn an_outage_is_a_flood_only_if_another_node_drops_many_appends_during_it() {
    let finding = |anomaly, (node, second, kind, drops): (&str, u64, &str, usize)| {
        let logs = tempfile::tempdir().unwrap();
        let message = serde_json::json!({
            "level": "warn", "msg": "dropped, because the sending buffer is full", "message-type": kind,
        });
        let log = format!("0.1 --- started {node} as pid 7, release unnamed\n")
            + &format!("{second} err {message}\n").repeat(drops);
        std::fs::write(logs.path().join(format!("{node}.log")), log).unwrap();
        let outage = Violation {
            time_ns: Some(5 * SECOND),
            outage: Some(keyquake_judge::OutageLength {
                duration_ns: 7 * SECOND,
                end_ns: Some(20 * SECOND),
                has_ended: true,
                is_of_one_workload: false,
            }),
            ..violation(anomaly, Some("n3"), None)
        };
        let mut judgement = judgement(&[("AVAIL", outage)]);
        add_store_errors(
            &mut judgement,
            &FindingContext::default(),
            None,
            logs.path(),
        );
        defects(&judgement, None).remove(0)
    };
    let ids = ["unavailable", "majority-unserved"].map(|anomaly| {
        let unnamed = finding(anomaly, ("n1", 15, "MsgApp", 0));
        let general = unnamed.signature.id();
        for log in [
            ("n1", 15, "MsgApp", 9),
            ("n1", 15, "MsgAppResp", 200),
            ("n1", 15, "MsgHeartbeat", 200),
            ("n1", 4, "MsgApp", 200),
            ("n1", 21, "MsgApp", 200),
            ("n3", 15, "MsgApp", 200),
        ] {
            assert_eq!(finding(anomaly, log).signature.id(), general, "{log:?}");
        }
        let flood = finding(anomaly, ("n1", 15, "MsgApp", 200));
        assert_ne!(flood.signature.id(), general);
        assert!(unnamed.names().all(|name| flood.has_id(&name.id())));
        flood.signature.id()
    });
    assert_eq!(ids[0], ids[1]);
}

//! Tests that each cause produces exactly one specifically named violation.
//!
//! The causes include replicas that lost a range of the log or are stuck, keys that a node never had, and files that
//! the plan itself replaced.

use std::fs;

use keyquake_audit::{
    CatchUp, CpuLoad, MemberService, NodeProcess, ReplicaProgress, SidecarCopy, Verdict,
};
use keyquake_record::StarvedTime;
use serde_json::{Value, json};

use crate::evidence::{anomalies, audited, evidence, load, registered};
use crate::fixture::{Disks, OLD_KEY, RAFT_KEY, STORAGE_KEY, log_key, row_key};

fn sidecar(disks: &Disks, node: &str) -> Value {
    let text = fs::read_to_string(disks.sidecar_path(node)).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Returns a state of a node's sidecar that was observed at the given second.
pub fn seen(disks: &Disks, node: &str, second: u64, state: &Value) -> SidecarCopy {
    let file = disks.dir.path().join(format!("{node}-{second}.json"));
    fs::write(&file, state.to_string()).unwrap();
    SidecarCopy {
        node: node.to_owned(),
        time_ns: second * 1_000_000_000,
        not_yet_ns: second * 1_000_000_000 - 10_000_000,
        file: Some(file.display().to_string()),
        ..SidecarCopy::default()
    }
}

pub fn without_key(sidecar: &Value, key: u32) -> Value {
    let mut without = sidecar.clone();
    let keys = without["keys"].as_object_mut().unwrap();
    keys.remove(&key.to_string()).unwrap();
    without
}

#[test]
fn lost_log_range_is_one_finding() {
    let disks = Disks::intact();
    disks.edit_table("n1", |rows| {
        (71..=86).for_each(|index| rows.remove(row_key(index)).unwrap());
    });
    let audit = disks.audit();
    let converged = audit.invariant("CONV").unwrap();
    assert_eq!(audit.findings_total["CONV"], 1, "{audit}");
    let found = &converged.findings[0];
    assert_eq!((&*found.anomaly, found.places), ("row-missing", Some(16)));
    let expected =
        "n1 has applied index 91 but is missing writes committed at log indexes 71 to 86";
    assert!(found.explanation.contains(expected), "{found}");
}

#[test]
fn stuck_replica_violates_convergence() {
    let disks = registered();
    let check_with = |starved: &[StarvedTime], applied, moved, excused: Option<&str>| {
        let standing = |node: &str, applied, moved| ReplicaProgress {
            node: node.to_owned(),
            applied,
            moved,
            excused: excused.map(str::to_owned),
            service: None,
        };
        let mut evidence = evidence();
        evidence.index.settled = Some(CatchUp {
            index: 91,
            waited_ns: 15_000_000_000,
            until_ns: Some(40_000_000_000),
            nodes: vec![
                standing("n1", Some(91), false),
                standing("n2", applied, moved),
                standing("n3", Some(95), false),
            ],
        });
        evidence.index.machine = Some(CpuLoad {
            starved: starved.to_vec(),
            ..CpuLoad::default()
        });
        let audit = audited(&disks, evidence);
        let converged = audit.invariant("CONV").unwrap();
        converged.clone()
    };
    let check = |applied, moved, excused| check_with(&[], applied, moved, excused);
    assert_eq!(check(Some(91), false, None).verdict, Verdict::Valid);
    let lagging = check(Some(60), false, None);
    assert_eq!(lagging.verdict, Verdict::Violated);
    assert_eq!(lagging.findings[0].anomaly, "replica-behind");
    assert!(lagging.findings[0].explanation.contains("index 60"));
    let moving = check(Some(60), true, None);
    assert_eq!(moving.verdict, Verdict::Inconclusive, "{}", moving.reason);
    assert_eq!(check(None, false, None).verdict, Verdict::Inconclusive);
    let halted = check(Some(60), false, Some("it cannot continue"));
    assert_eq!(halted.verdict, Verdict::Valid);
    // CPU starvation excuses a lagging replica only if it covers most of the final wait. Covering most of the run is
    // not enough.
    for (from_s, until_s, expected) in [(0, 30, Verdict::Violated), (30, 45, Verdict::Inconclusive)]
    {
        let [from_ns, until_ns] = [from_s, until_s].map(|second| second * 1_000_000_000);
        let starved = [StarvedTime { from_ns, until_ns }];
        let check = check_with(&starved, Some(60), false, None);
        assert_eq!(check.verdict, expected, "{}", check.reason);
    }
}

#[test]
fn convergence_does_not_apply_to_a_single_member() {
    let mut evidence = evidence();
    evidence.index.settled = Some(CatchUp {
        index: 91,
        waited_ns: 0,
        until_ns: None,
        nodes: vec![ReplicaProgress {
            node: "n1".to_owned(),
            applied: Some(91),
            moved: false,
            excused: None,
            service: None,
        }],
    });
    assert!(audited(&registered(), evidence).invariant("CONV").is_none());
}

#[test]
fn reports_member_that_does_not_serve() {
    let disks = registered();
    let check = |service: Option<MemberService>| {
        let mut evidence = evidence();
        evidence.index.settled = Some(CatchUp {
            index: 91,
            waited_ns: 5_000_000_000,
            until_ns: None,
            nodes: vec![ReplicaProgress {
                node: "n2".to_owned(),
                applied: Some(91),
                moved: false,
                excused: None,
                service,
            }],
        });
        let audit = audited(&disks, evidence);
        let available = audit.invariant("AVAIL");
        available
            .map(|one| one.findings.clone())
            .unwrap_or_default()
    };
    let service_with = |grpc: Option<&str>| {
        let protocols = [("resp", None), ("grpc", grpc.map(str::to_owned))]
            .map(|(name, why)| (name.to_owned(), why));
        Some(MemberService {
            protocols: protocols.into(),
            ..MemberService::default()
        })
    };
    assert_eq!(check(None), []);
    assert_eq!(check(service_with(None)), []);
    let silent = &check(service_with(Some("no response within 1 s")))[0];
    assert_eq!(silent.anomaly, "member-unserved");
    let expected = "n2 is running but does not serve clients over grpc (no response within 1 s)";
    assert!(silent.explanation.starts_with(expected), "{silent}");
    let only_protocol = &check(Some(MemberService {
        protocols: [("resp".to_owned(), Some("refused".to_owned()))].into(),
        ..MemberService::default()
    }))[0];
    let expected = "n2 is running but does not serve clients (refused), although";
    assert!(only_protocol.explanation.starts_with(expected));
    let down = &check(Some(MemberService {
        ended: Some("exited with code 1".to_owned()),
        log_line: Some("no such key 7".to_owned()),
        ..MemberService::default()
    }))[0];
    assert_eq!(down.anomaly, "member-down");
    assert_eq!(down.said.as_deref(), Some("no such key 7"));
}

#[test]
fn missing_sidecar_is_one_finding() {
    let disks = registered();
    let mut evidence = evidence();
    let original = sidecar(&disks, "n1");
    evidence
        .index
        .sidecars
        .push(seen(&disks, "n1", 1, &original));
    fs::remove_file(disks.sidecar_path("n3")).unwrap();
    let audit = audited(&disks, evidence);
    let open = audit.invariant("ENC-OPEN").unwrap();
    assert_eq!(audit.findings_total["ENC-OPEN"], 1, "{audit}");
    let found = &open.findings[0];
    assert!(
        found.explanation.starts_with("n3 has no sidecar"),
        "{found}"
    );
    assert!(found.places > Some(10), "{found}");
}

/// ENC-RETIRE covers only keys that were removed. ENC-OPEN reports any missing key.
#[test]
fn key_never_held_or_lost_in_power_loss_is_not_retired() {
    for (had_it, lost_power) in [(false, false), (true, false), (true, true)] {
        let disks = registered();
        let original = sidecar(&disks, "n3");
        let without = without_key(&original, OLD_KEY);
        disks.write_sidecar("n3", &without);
        let mut evidence = evidence();
        evidence
            .index
            .sidecars
            .push(seen(&disks, "n1", 1, &original));
        if had_it {
            evidence
                .index
                .sidecars
                .push(seen(&disks, "n3", 1, &original));
        }
        evidence
            .index
            .sidecars
            .push(seen(&disks, "n3", 2, &without));
        if lost_power {
            let times = evidence.index.sidecars.iter().map(|copy| copy.time_ns);
            let (first, last) = (times.clone().min().unwrap(), times.max().unwrap());
            let losses = vec![(first + 1, last - 1)];
            evidence.power_losses.insert("n3".to_owned(), losses);
        }
        let audit = audited(&disks, evidence);
        let open = audit.invariant("ENC-OPEN").unwrap();
        assert_eq!(audit.findings_total["ENC-OPEN"], 1, "{audit}");
        assert_eq!(open.findings[0].anomaly, "key-missing-here");
        assert!(open.findings[0].places > Some(10), "{audit}");
        let was_dropped = had_it && !lost_power;
        let expected: &[&str] = if was_dropped {
            &["dropped-key-in-use"]
        } else {
            &[]
        };
        assert_eq!(anomalies(&audit, "ENC-RETIRE"), expected, "{audit}");
    }
}

#[test]
fn sidecar_replaced_by_plan_is_not_a_violation() {
    for tampered in [true, false] {
        let disks = registered();
        let original = sidecar(&disks, "n3");
        let mut older = without_key(&original, STORAGE_KEY);
        older["active"]["storage"] = json!(OLD_KEY);
        older["raft_applied_index"] = json!(61);
        disks.write_sidecar("n3", &older);
        let mut evidence = evidence();
        evidence
            .index
            .sidecars
            .push(seen(&disks, "n3", 1, &original));
        if tampered {
            evidence.tampered.insert("n3".to_owned(), 2_000_000_000);
        }
        let audit = audited(&disks, evidence);
        let expected = if tampered {
            Verdict::Valid
        } else {
            Verdict::Violated
        };
        assert_eq!(audit.verdict, expected, "{audit}");
    }
}

/// n3 is missing an inactive key, although the last key change advanced its sidecar to the same index as the others.
#[test]
fn recovered_node_must_have_every_key() {
    let verdict_among =
        |others: Option<u64>, applied: u64, release: &str, ended_ns: Option<u64>| {
            let disks = registered();
            disks.write_sidecar("n3", &without_key(&sidecar(&disks, "n3"), OLD_KEY));
            let mut evidence = evidence();
            evidence.tampered.insert("n3".to_owned(), 2_000_000_000);
            evidence.index.loads.push(NodeProcess {
                node: "n3".to_owned(),
                release: release.to_owned(),
                begun_ns: 2_100_000_000,
                ended_ns,
                ..load()
            });
            let replica = |node: &str, applied| ReplicaProgress {
                node: node.to_owned(),
                applied,
                moved: false,
                excused: None,
                service: None,
            };
            evidence.index.settled = Some(CatchUp {
                index: 100,
                waited_ns: 0,
                until_ns: None,
                nodes: vec![
                    replica("n1", others),
                    replica("n2", others),
                    replica("n3", Some(applied)),
                ],
            });
            let audit = audited(&disks, evidence);
            let agree = audit.invariant("ENC-AGREE").unwrap();
            let message = agree
                .findings
                .first()
                .map(|first| first.explanation.clone());
            (
                agree.verdict,
                message.unwrap_or_default(),
                agree.reason.clone(),
            )
        };
    let verdict = |applied, release, ended_ns| verdict_among(Some(100), applied, release, ended_ns);
    // If only n3 reports its applied index, it is not known to have caught up, because the other nodes may have halted
    // far ahead of it.
    assert_eq!(verdict_among(None, 100, "head", None).0, Verdict::Valid);
    let (found, message, _) = verdict(100, "head", None);
    assert_eq!(found, Verdict::Violated);
    let expected = format!(
        "n3 has applied all key changes but is missing key {OLD_KEY}, which is present on n1 and n2"
    );
    assert_eq!(message, expected);
    // The node is exempt if it has not caught up, has no startup guards, or is down.
    for (applied, release, ended_ns) in [
        (99, "head", None),
        (100, "6b", None),
        (100, "6f", Some(2_200_000_000)),
    ] {
        let (found, _, reason) = verdict(applied, release, ended_ns);
        assert_eq!(found, Verdict::Valid, "{release}");
        assert!(
            reason.starts_with("Compared 2 sidecars") && reason.contains("; skipped 1"),
            "{reason}"
        );
    }
}

#[test]
fn missing_inactive_key_violates_agreement() {
    let disks = registered();
    let original = sidecar(&disks, "n1");
    let mut lagging = without_key(&original, OLD_KEY);
    lagging["raft_applied_index"] = json!(61);
    disks.write_sidecar("n3", &lagging);
    let audit = disks.audit();
    let agree = audit.invariant("ENC-AGREE").unwrap();
    assert_eq!(audit.findings_total["ENC-AGREE"], 1, "{audit}");
    assert!(
        agree.findings[0].explanation.contains("is missing key"),
        "{audit}"
    );
}

#[test]
fn different_active_raft_key_violates_agreement() {
    let disks = registered();
    let mut newer = sidecar(&disks, "n1");
    let mut key = newer["keys"][RAFT_KEY.to_string()].clone();
    let other = Disks::intact();
    let wrapped = disks.kek.wrap(other.dek(RAFT_KEY)).unwrap();
    use base64::Engine;
    key["wrapped"] = json!(base64::engine::general_purpose::STANDARD.encode(wrapped.as_bytes()));
    newer["keys"]["12"] = key;
    newer["active"]["raft"] = json!(12);
    newer["raft_applied_index"] = json!(80);
    disks.write_sidecar("n1", &newer);
    disks.write_sidecar("n2", &newer);
    let audit = disks.audit();
    let agree = audit.invariant("ENC-AGREE").unwrap();
    assert_eq!(audit.findings_total["ENC-AGREE"], 1, "{audit}");
    let message = &agree.findings[0].explanation;
    assert!(
        message.contains("n3 uses raft key 9") && message.contains("uses key 12"),
        "{message}"
    );
    // A node whose state has not reached the key change need not have the key.
    newer["raft_applied_index"] = json!(95);
    disks.write_sidecar("n1", &newer);
    disks.write_sidecar("n2", &newer);
    let audit = disks.audit();
    let agree = audit.invariant("ENC-AGREE").unwrap();
    assert_eq!(agree.verdict, Verdict::Inconclusive, "{audit}");
}

#[test]
fn deleted_evidence_makes_dependent_invariants_inconclusive() {
    let verdict = |audit: &keyquake_audit::Audit, id| audit.invariant(id).unwrap().verdict;
    let disks = registered();
    let original = sidecar(&disks, "n2");
    let mut evidence = evidence();
    evidence
        .index
        .sidecars
        .push(seen(&disks, "n2", 1, &original));

    fs::remove_file(disks.sidecar_path("n2")).unwrap();
    let audit = audited(&disks, evidence.clone());
    assert_eq!(
        verdict(&audit, "ENC-OPEN"),
        Verdict::Inconclusive,
        "{audit}"
    );
    let open = audit.invariant("ENC-OPEN").unwrap();
    assert!(open.reason.contains("the sidecar of n2"), "{}", open.reason);
    assert_eq!(verdict(&audit, "ENC-PLAIN"), Verdict::Valid, "{audit}");
    assert_eq!(audit.verdict, Verdict::Inconclusive, "{audit}");
    disks.write_sidecar("n2", &original);

    let mut subject = disks.subject();
    subject.kek = Some(disks.dir.path().join("moved"));
    subject.evidence = Some(evidence.clone());
    let audit = keyquake_audit::audit(&subject).unwrap();
    for id in ["ENC-OPEN", "ENC-NONCE", "ENC-KEYS-SECRET"] {
        assert_eq!(verdict(&audit, id), Verdict::Inconclusive, "{audit}");
    }
    assert_eq!(verdict(&audit, "ENC-AGREE"), Verdict::Valid, "{audit}");
    assert_eq!(audit.verdict, Verdict::Inconclusive, "{audit}");

    fs::remove_dir_all(disks.data_dir("n2")).unwrap();
    let audit = audited(&disks, evidence);
    for id in ["CONV", "ENC-OPEN", "ENC-PLAIN"] {
        let audited = audit.invariant(id).unwrap();
        assert_eq!(audited.verdict, Verdict::Inconclusive, "{audit}");
        assert!(
            audited.reason.contains("the data directory of n2"),
            "{}",
            audited.reason
        );
    }
    assert_eq!(verdict(&audit, "SELF-NONEMPTY"), Verdict::Valid, "{audit}");
}

#[test]
fn keys_that_the_plan_destroys_by_tampering_again_are_not_missing() {
    let disks = registered();
    let complete = sidecar(&disks, "n3");
    let incomplete = without_key(&complete, STORAGE_KEY);
    fs::write(disks.sidecar_path("n3"), "corrupt").unwrap();
    for (received, expected) in [(&complete, &[][..]), (&incomplete, &["key-missing-here"])] {
        let mut evidence = evidence();
        evidence.tampered.insert("n3".to_owned(), 0);
        evidence.index.sidecars = vec![seen(&disks, "n3", 1, received)];
        let audit = audited(&disks, evidence);
        assert_eq!(anomalies(&audit, "ENC-OPEN"), expected, "{audit}");
    }
}

#[test]
fn a_log_key_is_missing_only_once_its_rotation_is_applied() {
    for (applied, expected) in [(39_u64, &[][..]), (40, &["key-missing-here"])] {
        let disks = registered();
        let mut older = without_key(&sidecar(&disks, "n3"), RAFT_KEY);
        older["keys"]["8"] = older["keys"][OLD_KEY.to_string()].clone();
        older["keys"]["8"]["purpose"] = json!("raft");
        older["active"]["raft"] = json!(8);
        disks.write_sidecar("n3", &older);
        let rotation = [
            &[5, 1, 1][..],
            &RAFT_KEY.to_be_bytes(),
            &[2, 0, 0, 0, 1, 9],
            &[0; 14],
        ]
        .concat();
        disks.edit_log("n3", |log| {
            log.insert(log_key(40), disks.entry(40, &rotation)).unwrap()
        });
        disks.edit_table("n3", |rows| {
            rows.insert("_meta_applied_index", applied.to_le_bytes())
                .unwrap()
        });
        let audit = audited(&disks, evidence());
        assert_eq!(anomalies(&audit, "ENC-OPEN"), expected, "{audit}");
    }
}

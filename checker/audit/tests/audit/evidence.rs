//! Tests for violations that only a run's evidence reveals, such as sidecars that regress, and entries that no
//! accepted request explains.

use std::fs;
use std::path::{Path, PathBuf};

use keyquake_audit::{
    Audit, CallKind, Collection, KeyCall, NodeCopy, NodeProcess, NodeResponse, RunEvidence,
    SidecarCopy, Verdict, audit,
};
use serde_json::{Value, json};

use crate::fixture::{
    Disks, EPOCH, NODE_IDS, NODES, OLD_KEY, RAFT_CUTOVER, RAFT_KEY, STORAGE_CUTOVER, STORAGE_KEY,
    VALUES, log_key, nonce, row_key,
};

/// Returns the record of a node process whose release and flags allow key changes.
pub fn load() -> NodeProcess {
    NodeProcess {
        release: "6f".to_owned(),
        capable: true,
        ..NodeProcess::default()
    }
}

/// Returns disks whose writer registry has a row for every node that encrypted data.
pub fn registered() -> Disks {
    let disks = Disks::intact();
    for node in NODES {
        disks.edit_table(node, |rows| {
            rows.remove("!encryption|writers|....|..").unwrap();
            for key in [OLD_KEY, STORAGE_KEY, RAFT_KEY] {
                for id in NODE_IDS {
                    let (key, value) = registry_row(key, id, EPOCH);
                    rows.insert(key, value).unwrap();
                }
            }
        });
    }
    disks
}

pub fn registry_row(key: u32, node: u16, last_seen: u16) -> (Vec<u8>, Vec<u8>) {
    let slot = [&key.to_be_bytes()[..], b"|", &node.to_be_bytes()].concat();
    let value = [
        &u64::from(node).to_be_bytes()[..],
        &[0, 0],
        &last_seen.to_be_bytes(),
    ]
    .concat();
    ([&b"!encryption|writers|"[..], &slot].concat(), value)
}

pub fn evidence() -> RunEvidence {
    let mut evidence = RunEvidence {
        calls: vec![
            call(CallKind::Bootstrap, 1),
            call(CallKind::EnableStorage, STORAGE_CUTOVER),
            call(CallKind::EnableRaft, RAFT_CUTOVER),
        ],
        ..RunEvidence::default()
    };
    evidence.index.loads.push(load());
    evidence
}

/// Returns an accepted admin request from before the workloads started.
pub fn call(kind: CallKind, index: u64) -> KeyCall {
    KeyCall {
        kind,
        started_ns: 0,
        time_ns: 0,
        accepted: true,
        must_change: true,
        entries_max: 1,
        index: Some(index),
    }
}

pub fn audited(disks: &Disks, evidence: RunEvidence) -> Audit {
    let mut subject = disks.subject();
    subject.evidence = Some(evidence);
    audit(&subject).unwrap()
}

/// Returns the anomalies of an invariant's violations.
pub fn anomalies(audit: &Audit, id: &str) -> Vec<String> {
    let findings = audit.invariant(id).map(|audited| &audited.findings);
    let mut all: Vec<_> = findings
        .into_iter()
        .flatten()
        .map(|f| f.anomaly.clone())
        .collect();
    all.dedup();
    all
}

/// Returns the sidecar of n1 as JSON.
pub fn sidecar(disks: &Disks) -> Value {
    let text = fs::read_to_string(disks.sidecar_path("n1")).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Returns states of n1's sidecar that are one second apart. Each state is first observed 10 ms after the last
/// observation of the previous one.
pub fn states(disks: &Disks, all: &[Value]) -> Vec<SidecarCopy> {
    let mut seen = Vec::new();
    for (at, state) in all.iter().enumerate() {
        let file = disks.dir.path().join(format!("state-{at}.json"));
        fs::write(&file, state.to_string()).unwrap();
        let time_ns = (at as u64 + 1) * 1_000_000_000;
        seen.push(SidecarCopy {
            node: "n1".to_owned(),
            time_ns,
            not_yet_ns: time_ns - 10_000_000,
            file: Some(file.display().to_string()),
            ..SidecarCopy::default()
        });
    }
    seen
}

#[test]
fn detects_sidecar_regressions() {
    type Change = fn(&mut Value);
    let changes: [(Change, &str, &str); 9] = [
        (
            |s| s["raft_applied_index"] = json!(60),
            "ENC-SIDECAR-MONO",
            "applied-index-goes-back",
        ),
        (
            |s| s["storage_envelope_active"] = json!(false),
            "ENC-ONEWAY",
            "phase-1-off",
        ),
        (
            |s| s["raft_envelope_cutover_index"] = json!(0),
            "ENC-ONEWAY",
            "cutover-off",
        ),
        (
            |s| s["raft_envelope_cutover_index"] = json!(RAFT_CUTOVER + 5),
            "ROL-IDEMPOTENT",
            "cutover-moved",
        ),
        (
            |s| {
                let keys = s["keys"].as_object_mut().unwrap();
                keys.remove(&OLD_KEY.to_string());
            },
            "ENC-SIDECAR-MONO",
            "key-gone",
        ),
        (
            |s| s["keys"][OLD_KEY.to_string()]["local_epoch"] = json!(EPOCH - 1),
            "ENC-SIDECAR-MONO",
            "epoch-goes-back",
        ),
        (
            |s| {
                let keys = s["keys"].as_object_mut().unwrap();
                let old = std::mem::take(keys);
                let moved = |(id, key): (String, Value)| (format!("1{id}"), key);
                *keys = old.into_iter().map(moved).collect();
                s["active"] = json!({"storage": 10 + STORAGE_KEY, "raft": 10 + RAFT_KEY});
            },
            "ENC-ORDER",
            "keys-replaced",
        ),
        (
            |s| {
                s["raft_applied_index"] = json!(70);
                s["active"]["storage"] = json!(OLD_KEY);
            },
            "ENC-AGREE",
            "sidecars-differ",
        ),
        (
            |s| *s = json!({"version": 2}),
            "ENC-SIDECAR-DURABLE",
            "sidecar-not-whole",
        ),
    ];
    let disks = registered();
    for (change, invariant, anomaly) in changes {
        let before = sidecar(&disks);
        let mut after = before.clone();
        after["raft_applied_index"] = json!(71);
        change(&mut after);
        let mut evidence = evidence();
        evidence.index.sidecars = states(&disks, &[before, after]);
        let audit = audited(&disks, evidence.clone());
        assert_eq!(anomalies(&audit, invariant), [anomaly], "{audit}");
        // The store is not blamed for files that the plan tampered with.
        evidence.tampered.insert("n1".to_owned(), 1_500_000_000);
        let audit = audited(&disks, evidence);
        assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    }
}

#[test]
fn correct_run_is_valid_unless_evidence_is_lost() {
    let disks = registered();
    let before = sidecar(&disks);
    let mut after = before.clone();
    after["raft_applied_index"] = json!(71);
    after["keys"][STORAGE_KEY.to_string()]["local_epoch"] = json!(EPOCH + 1);
    let mut evidence = evidence();
    evidence.index.sidecars = states(&disks, &[before, after]);
    evidence.index.collections = vec![
        copy(&disks, "n1", "1", false),
        copy(&disks, "n2", "2", true),
    ];
    let audit = audited(&disks, evidence.clone());
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    for id in [
        "ENC-ORDER",
        "ENC-SIDECAR-MONO",
        "ENC-EPOCH",
        "ENC-REGISTRY",
        "ENC-RETIRE",
        "ENC-ONEWAY",
    ] {
        let verdict = audit.invariant(id).map(|audited| audited.verdict);
        assert_eq!(verdict, Some(Verdict::Valid), "{id:?}: {audit}");
    }
    let counts = audit.evidence.clone().unwrap();
    assert_eq!((counts.copies, counts.sidecars), (2, 4), "{audit}");
    assert!(counts.opened > 100 && counts.opened == counts.envelopes);

    evidence.index.lost.push("what came after".to_owned());
    let audit = audited(&disks, evidence);
    let mono = audit.invariant("ENC-SIDECAR-MONO").unwrap();
    assert_eq!(mono.verdict, Verdict::Inconclusive);
    assert_eq!(audit.verdict, Verdict::Inconclusive);
}

#[test]
fn acknowledged_change_must_be_in_a_sidecar() {
    // The key change at log index 71 reached the sidecar between 1.99 s and 2 s.
    let disks = registered();
    for (acknowledged_ms, verdict) in [
        (1_000, Verdict::Violated),
        (1_989, Verdict::Violated),
        (1_995, Verdict::Valid),
        (2_500, Verdict::Valid),
    ] {
        let before = sidecar(&disks);
        let mut after = before.clone();
        after["raft_applied_index"] = json!(71);
        let mut evidence = evidence();
        evidence.index.sidecars = states(&disks, &[before, after]);
        evidence.calls.push(KeyCall {
            time_ns: acknowledged_ms * 1_000_000,
            ..call(CallKind::RotateStorage, 71)
        });
        let audit = audited(&disks, evidence);
        let durable = audit.invariant("ENC-SIDECAR-DURABLE").unwrap();
        assert_eq!(durable.verdict, verdict, "{acknowledged_ms} ms: {audit}");
        let found = anomalies(&audit, "ENC-SIDECAR-DURABLE");
        let expected: &[&str] = match verdict {
            Verdict::Violated => &["acknowledged-before-written"],
            _ => &[],
        };
        assert_eq!(found, expected);
    }
}

/// The plan modified the leader's files earlier. The leader's sidecar cannot prove a violation, but it still shows that
/// the change was written.
#[test]
fn tampered_node_can_prove_timely_write() {
    let disks = registered();
    let before = sidecar(&disks);
    let mut after = before.clone();
    after["raft_applied_index"] = json!(71);
    let mut evidence = evidence();
    let all = states(&disks, &[before, after]);
    let of_leader = all.iter().cloned().map(|state| SidecarCopy {
        node: "n2".to_owned(),
        not_yet_ns: state.not_yet_ns.saturating_sub(1_000_000_000),
        ..state
    });
    let of_leader: Vec<_> = of_leader.collect();
    evidence.index.sidecars = all;
    evidence.calls.push(KeyCall {
        time_ns: 1_000_000_000,
        ..call(CallKind::RotateStorage, 71)
    });
    let found = |evidence| anomalies(&audited(&disks, evidence), "ENC-SIDECAR-DURABLE");
    assert_eq!(found(evidence.clone()), ["acknowledged-before-written"]);
    evidence.index.sidecars.extend(of_leader);
    evidence.tampered.insert("n2".to_owned(), 0);
    assert_eq!(found(evidence), [] as [&str; 0]);
}

#[test]
fn an_epoch_counts_as_persisted_even_if_the_plan_later_replaces_that_sidecar() {
    let disks = registered();
    let current = sidecar(&disks);
    let mut old = current.clone();
    old["keys"][STORAGE_KEY.to_string()]["local_epoch"] = json!(EPOCH - 1);
    disks.write_sidecar("n1", &old);
    let found = |all: &[Value]| {
        let mut evidence = evidence();
        evidence.index.sidecars = states(&disks, all);
        evidence.tampered.insert("n1".to_owned(), 1_500_000_000);
        anomalies(&audited(&disks, evidence), "ENC-NONCE-FORM")
    };
    assert_eq!(found(&[old.clone(), old.clone()]), ["epoch-not-persisted"]);
    assert_eq!(found(&[old, current]), [] as [&str; 0]);
}

/// A request that is repeated much later may be accepted without changing any key. The next sidecar state then
/// belongs to the next change.
#[test]
fn no_op_request_need_not_reach_sidecar() {
    let disks = registered();
    for (must_change, violated) in [(false, false), (true, true)] {
        let before = sidecar(&disks);
        let mut after = before.clone();
        after["raft_applied_index"] = json!(72);
        let mut evidence = evidence();
        evidence.index.sidecars = states(&disks, &[before, after]);
        evidence.calls.push(KeyCall {
            time_ns: 1_000_000_000,
            must_change,
            ..call(CallKind::RotateStorage, 71)
        });
        let found = anomalies(&audited(&disks, evidence), "ENC-SIDECAR-DURABLE");
        assert_eq!(found == ["acknowledged-before-written"], violated);
        assert_eq!(found.is_empty(), !violated);
    }
}

/// Copies a node's current files into a collection.
pub fn copy(disks: &Disks, node: &str, name: &str, down: bool) -> Collection {
    let dir = disks.dir.path().join("copies").join(name);
    copy_dir(&disks.data_dir(node), &dir.join("data").join(node));
    fs::create_dir_all(dir.join("keys")).unwrap();
    fs::copy(disks.sidecar_path(node), dir.join("keys/sidecar.json")).unwrap();
    collected(node, &dir, down)
}

/// Returns a collection for the files of one node in `dir`.
pub fn collected(node: &str, dir: &Path, down: bool) -> Collection {
    Collection {
        nodes: vec![NodeCopy {
            node: node.to_owned(),
            folder: dir.display().to_string(),
            raft_id: node.to_owned(),
            time_ns: 500_000_000,
            state: if down { "down" } else { "stopped" }.to_owned(),
            ..NodeCopy::default()
        }],
        ..Collection::default()
    }
}

pub fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path: PathBuf = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_dir(&path, &target);
        } else {
            keyquake_audit::copy_sparse(&path, &target).unwrap();
        }
    }
}

#[test]
fn detects_missing_and_regressed_registry_rows() {
    let edit = |key: u32, node: u16, last_seen: Option<u16>| {
        let disks = registered();
        let mut evidence = evidence();
        evidence.index.collections = vec![copy(&disks, "n1", "1", false)];
        if last_seen.is_none() {
            evidence.index.collections.clear();
        }
        for name in NODES {
            disks.edit_table(name, |rows| {
                let (slot, value) = registry_row(key, node, last_seen.unwrap_or(0));
                match last_seen {
                    Some(_) => rows.insert(slot, value).unwrap(),
                    None => rows.remove(slot).unwrap(),
                }
                // Add a later write to n1, so that its applied index is past that of the earlier disk copy.
                let index = VALUES + 5;
                let row = row_key(index);
                let sealed = disks.sealed_row(index, &row, nonce(NODE_IDS[0], EPOCH, 500));
                if name == "n1" {
                    rows.insert(row, sealed).unwrap();
                    rows.insert("_meta_applied_index", index.to_le_bytes())
                        .unwrap();
                }
            });
        }
        disks.edit_log("n1", |rows| {
            let index = VALUES + 5;
            let leader = nonce(NODE_IDS[1], EPOCH, 501);
            let sealed = disks.sealed_payload(&disks.clear_payload(index), leader);
            rows.insert(log_key(index), disks.entry(index, &sealed))
                .unwrap();
        });
        audited(&disks, evidence)
    };
    let audit = edit(STORAGE_KEY, NODE_IDS[1], None);
    assert_eq!(
        anomalies(&audit, "ENC-REGISTRY"),
        ["writer-without-row"],
        "{audit}"
    );
    assert_eq!(anomalies(&audit, "ENC-EPOCH"), ["sealed-unregistered"]);
    let audit = edit(STORAGE_KEY, NODE_IDS[1], Some(EPOCH - 1));
    assert_eq!(
        anomalies(&audit, "ENC-REGISTRY"),
        ["last-seen-goes-back"],
        "{audit}"
    );
    let audit = edit(STORAGE_KEY, NODE_IDS[1], Some(EPOCH + 1));
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
}

/// Returns the payload of a rotation entry.
fn rotation(purpose: u8, proposer: u16) -> Vec<u8> {
    let row = [
        &STORAGE_KEY.to_be_bytes()[..],
        &u64::from(proposer).to_be_bytes(),
        &EPOCH.to_be_bytes(),
    ]
    .concat();
    let head = [&[5, 1, 1][..], &STORAGE_KEY.to_be_bytes(), &[purpose]].concat();
    [&head[..], &[0, 0, 0, 1, 9], &row].concat()
}

/// Returns disks whose logs all contain these payloads at these indexes, encrypted by the leader n2.
fn with_entries(entries: &[(u64, Vec<u8>)]) -> Disks {
    let disks = registered();
    for node in NODES {
        disks.edit_log(node, |rows| {
            for (index, payload) in entries {
                let sealed = disks.sealed_payload(payload, nonce(NODE_IDS[1], EPOCH, 700 + index));
                rows.insert(log_key(*index), disks.entry(*index, &sealed))
                    .unwrap();
            }
        });
    }
    disks
}

#[test]
fn key_entries_need_accepted_request_or_startup_rotation() {
    let once = [(80, rotation(1, NODE_IDS[1]))];
    let twice = [
        (80, rotation(1, NODE_IDS[1])),
        (82, rotation(1, NODE_IDS[1])),
    ];
    let follower = [(80, rotation(1, NODE_IDS[0]))];
    let check = |entries: &[(u64, Vec<u8>)], load: NodeProcess, granted: bool| {
        let mut evidence = evidence();
        evidence.index.loads = vec![load];
        if granted {
            evidence.calls.push(call(CallKind::RotateStorage, 80));
        }
        audited(&with_entries(entries), evidence)
    };
    assert_eq!(check(&once, load(), true).verdict, Verdict::Valid);
    let gate = ["committed-though-refused"];
    assert_eq!(anomalies(&check(&once, load(), false), "ROL-GATE"), gate);
    assert_eq!(anomalies(&check(&twice, load(), true), "ROL-GATE"), gate);
    let shut = |release: &str| NodeProcess {
        release: release.to_owned(),
        capable: false,
        ..load()
    };
    assert_eq!(
        anomalies(&check(&once, shut("6a"), false), "ROL-6A-INERT"),
        ["entry-in-an-inert-cluster"]
    );
    assert_eq!(
        anomalies(&check(&once, shut("6b"), false), "ROL-GATE"),
        ["entry-behind-shut-gates"]
    );
    let starts = NodeProcess {
        rotates_on_startup: true,
        ..load()
    };
    let rotate = "ROL-STARTUP-ROTATE";
    let audit = check(&once, starts.clone(), false);
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    let reason = &audit.invariant(rotate).unwrap().reason;
    assert!(reason.contains("1 rotation, of which 1 "), "{reason}");
    assert_eq!(
        anomalies(&check(&twice, starts.clone(), false), rotate),
        ["rotated-again"]
    );
    assert_eq!(
        anomalies(&check(&follower, starts, false), rotate),
        ["follower-rotated"]
    );
}

#[test]
fn finds_keys_in_responses_and_deleted_files() {
    for deleted in [false, true] {
        let disks = registered();
        let mut collection = copy(&disks, "n1", "1", false);
        let dir = disks.dir.path().join("copies/1/deleted");
        fs::create_dir_all(&dir).unwrap();
        let file = dir.join("n1-GetSidecarState");
        let bare = disks.dek(STORAGE_KEY).expose();
        fs::write(&file, [&b"a field "[..], &bare[..]].concat()).unwrap();
        if !deleted {
            collection.nodes.clear();
            collection.answers.push(NodeResponse {
                node: "n1".to_owned(),
                file: file.display().to_string(),
                ..NodeResponse::default()
            });
        }
        let mut evidence = evidence();
        evidence.index.collections.push(collection);
        let audit = audited(&disks, evidence);
        assert_eq!(
            anomalies(&audit, "ENC-KEYS-SECRET"),
            ["key-in-the-clear"],
            "{audit}"
        );
    }
}

/// Most invariants are skipped without a run's evidence, but violations that the disks alone prove are reported.
#[test]
fn reports_violations_without_run_evidence() {
    let disks = registered();
    assert_eq!(
        disks
            .audit()
            .invariant("ENC-REGISTRY")
            .map(|one| one.verdict),
        None
    );
    disks.edit_table("n1", |rows| {
        let (slot, mut row) = registry_row(STORAGE_KEY, NODE_IDS[1], EPOCH);
        row[0] = 7;
        rows.insert(slot, row).unwrap();
    });
    let audit = disks.audit();
    assert_eq!(
        anomalies(&audit, "ENC-REGISTRY"),
        ["two-writers"],
        "{audit}"
    );
    assert_eq!(audit.verdict, Verdict::Violated);
}

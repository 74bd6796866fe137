//! Tests that neither a frequent violation nor a missing input hides another violation.

use std::fs;

use keyquake_audit::{Audit, CallKind, Place};
use keyquake_invariants::Anomaly;
use serde_json::json;

use crate::evidence::{anomalies, audited, call, copy, evidence, registered, sidecar, states};
use crate::fixture::{
    Disks, EPOCH, NODE_IDS, NODES, OLD_KEY, RAFT_CUTOVER, RAFT_KEY, STORAGE_CUTOVER, STORAGE_KEY,
    VALUES, log_key, nonce, row_key, version_2,
};
use crate::lifecycle::{INDEX, audit_call};
use crate::one_cause::without_key;

/// Returns the place of each violation with this anomaly on this node.
fn places(audit: &Audit, anomaly: &str, node: &str) -> Vec<Place> {
    let findings = audit.invariants.iter().flat_map(|one| &one.findings);
    findings
        .filter(|one| one.anomaly == anomaly && one.location.node.as_deref() == Some(node))
        .filter_map(|one| one.location.place)
        .collect()
}

#[test]
fn limits_apply_per_node() {
    let disks = Disks::intact();
    for (node, indexes) in [(0, STORAGE_CUTOVER + 1..=VALUES), (2, VALUES..=VALUES)] {
        disks.edit_table(NODES[node], |rows| {
            for index in indexes {
                rows.insert(row_key(1000 + index), "short").unwrap();
                let unbound =
                    disks.sealed_row(index, b"", nonce(NODE_IDS[node], EPOCH, 500 + index));
                rows.insert(row_key(index), unbound).unwrap();
            }
        });
    }
    let audit = disks.audit();
    let text = audit.to_string();
    for anomaly in [Anomaly::RowMalformed, Anomaly::BindingIncomplete].map(Anomaly::as_str) {
        assert_eq!(
            places(&audit, anomaly, "n3"),
            [Place::Tables],
            "{anomaly}: {audit}"
        );
        assert!(
            text.lines()
                .any(|line| line.contains(anomaly) && line.contains("(n3 ")),
            "{text}"
        );
    }
}

#[test]
fn a_nonce_can_have_two_defects() {
    let disks = Disks::intact();
    let row = disks.sealed_row(70, &row_key(70), nonce(0x1234, EPOCH, 0));
    disks.edit_table("n1", |rows| rows.insert(row_key(70), row).unwrap());
    let audit = disks.audit();
    assert_eq!(anomalies(&audit, "ENC-NONCE-FORM").len(), 2, "{audit}");
}

#[test]
fn leaks_are_reported_per_kind_of_file_and_per_key() {
    let disks = Disks::intact();
    let (key, row) = (row_key(70), disks.clear_row(70));
    disks.edit_table("n1", |rows| rows.insert(&key, &row).unwrap());
    disks.write_snapshot("n1", &version_2(RAFT_CUTOVER), [(key, row)].into_iter());
    for name in ["spill-1.tmp", "spill-2.tmp", "trace.txt"] {
        fs::write(disks.data_dir("n2").join(name), disks.text(70)).unwrap();
    }
    let mut keys = disks.dek(STORAGE_KEY).expose().repeat(10_001);
    keys.extend(disks.dek(RAFT_KEY).expose());
    fs::write(disks.data_dir("n3").join("core"), keys).unwrap();
    let audit = disks.audit();
    assert_eq!(
        places(&audit, "clear-value", "n1"),
        [Place::Tables, Place::Snapshots]
    );
    assert_eq!(
        places(&audit, "canary-in-the-clear", "n2").len(),
        2,
        "{audit}"
    );
    assert_eq!(places(&audit, "key-in-the-clear", "n3").len(), 2, "{audit}");
}

#[test]
fn a_retired_key_is_reported_in_each_place() {
    let disks = registered();
    let envelope = disks.sealed_row(40, b"", nonce(NODE_IDS[1], EPOCH, 1));
    fs::write(disks.data_dir("n2").join("backup.old"), envelope).unwrap();
    let before = sidecar(&disks);
    let mut after = without_key(&before, OLD_KEY);
    after["raft_applied_index"] = json!(INDEX);
    let audit = audit_call(
        &disks,
        call(CallKind::Retire { key_id: OLD_KEY }, INDEX),
        &[before, after],
    );
    assert_eq!(
        places(&audit, "retired-key-on-disk", "n2"),
        [Place::Tables, Place::Snapshots, Place::Other]
    );
}

#[test]
fn copies_are_audited_without_any_final_disk() {
    let disks = registered();
    fs::write(disks.data_dir("n1").join("spill"), disks.text(70)).unwrap();
    let mut evidence = evidence();
    evidence.index.collections = vec![copy(&disks, "n1", "1", false)];
    fs::remove_dir_all(disks.dir.path().join("nodes")).unwrap();
    assert_eq!(
        anomalies(&audited(&disks, evidence), "ENC-PLAIN"),
        ["canary-in-the-clear"]
    );
}

#[test]
fn a_moved_cutover_hides_no_plaintext_entry() {
    let disks = registered();
    let first = RAFT_CUTOVER - 5;
    // An entry that enables log encryption, with an empty wrapped key and a registry row.
    let enable = [&[5, 1, 5][..], &RAFT_KEY.to_be_bytes(), &[2], &[0; 18]].concat();
    let entry = disks.entry(first + 1, &enable);
    disks.edit_log("n1", |rows| rows.insert(log_key(first + 1), entry).unwrap());
    let mut before = sidecar(&disks);
    before["raft_envelope_cutover_index"] = first.into();
    let mut evidence = evidence();
    evidence.index.sidecars = states(&disks, &[before, sidecar(&disks)]);
    let audit = audited(&disks, evidence);
    let findings = audit.invariant("ENC-BOUNDARY").unwrap().findings.iter();
    let of_n1 = findings.filter(|one| {
        one.anomaly == "clear-above-cutover" && one.location.node.as_deref() == Some("n1")
    });
    assert_eq!(
        Vec::from_iter(of_n1.map(|one| one.mechanism.as_deref())),
        [Some("the cutover entry"), None],
        "{audit}"
    );
}

//! Tests the invariants of rewrap, rewrite and retirement.

use std::fs;

use keyquake_audit::{Audit, CallKind, KeyCall, Verdict};
use serde_json::{Value, json};

use crate::evidence::{anomalies, audited, call, evidence, registered, sidecar};
use crate::fixture::{Disks, EPOCH, HEADER, NODE_IDS, NODES, OLD_KEY, STORAGE_KEY, nonce, row_key};
use crate::one_cause::{seen, without_key};

/// The log index of the call under test. The fixture's sidecars are at an earlier index.
pub const INDEX: u64 = 80;

fn at_index(mut sidecar: Value, index: u64) -> Value {
    sidecar["raft_applied_index"] = json!(index);
    sidecar
}

/// Audits the disks with these states of n1's sidecar. The call is made between the first state and the second.
pub fn audit_call(disks: &Disks, call: KeyCall, states: &[Value]) -> Audit {
    let mut evidence = evidence();
    evidence.calls.push(KeyCall {
        started_ns: 1_500_000_000,
        ..call
    });
    evidence.index.sidecars = (1..)
        .zip(states)
        .map(|(second, state)| seen(disks, "n1", second, state))
        .collect();
    for node in NODES {
        disks.write_sidecar(node, states.last().unwrap());
    }
    audited(disks, evidence)
}

/// Returns sidecars before and after the retirement of a key that encrypts no data.
pub fn with_unused_key(disks: &Disks, key_id: u32) -> [Value; 2] {
    let mut before = sidecar(disks);
    before["keys"][key_id.to_string()] = before["keys"][OLD_KEY.to_string()].clone();
    [before, at_index(sidecar(disks), INDEX)]
}

#[test]
fn only_a_requested_retirement_may_remove_a_key() {
    let disks = registered();
    let states = with_unused_key(&disks, 4);
    let accepted = call(CallKind::Retire { key_id: 4 }, INDEX);
    let indeterminate = KeyCall {
        accepted: false,
        index: None,
        ..accepted.clone()
    };
    let refused = KeyCall {
        entries_max: 0,
        ..indeterminate.clone()
    };
    for call in [accepted, indeterminate] {
        let audit = audit_call(&disks, call, &states);
        for id in ["RET-GONE", "RET-READ", "RET-ID", "ENC-SIDECAR-MONO"] {
            assert_eq!(
                audit.invariant(id).unwrap().verdict,
                Verdict::Valid,
                "{audit}"
            );
        }
    }
    for call in [refused, call(CallKind::Retire { key_id: 3 }, INDEX)] {
        assert_eq!(
            anomalies(&audit_call(&disks, call, &states), "ENC-SIDECAR-MONO"),
            ["key-gone"]
        );
    }
}

#[test]
fn finds_rows_under_a_retired_key() {
    let disks = registered();
    let before = sidecar(&disks);
    let after = at_index(without_key(&before, OLD_KEY), INDEX);
    let audit = audit_call(
        &disks,
        call(CallKind::Retire { key_id: OLD_KEY }, INDEX),
        &[before, after],
    );
    assert_eq!(anomalies(&audit, "RET-GONE"), ["retired-key-on-disk"]);
    assert_eq!(anomalies(&audit, "RET-READ"), ["row-under-retired-key"]);
    assert_eq!(
        Vec::from_iter(audit.findings_total.keys().copied()),
        ["RET-GONE", "RET-READ"],
        "{audit}"
    );
}

#[test]
fn finds_an_envelope_in_a_leftover_file() {
    let disks = registered();
    let envelope = disks.sealed_with(40, OLD_KEY, 4, b"", nonce(NODE_IDS[1], EPOCH, 1));
    fs::write(disks.data_dir("n2").join("backup.old"), envelope).unwrap();
    let audit = audit_call(
        &disks,
        call(CallKind::Retire { key_id: 4 }, INDEX),
        &with_unused_key(&disks, 4),
    );
    let [violation] = &audit.invariant("RET-GONE").unwrap().findings[..] else {
        panic!("{audit}")
    };
    assert!(
        violation
            .location
            .file
            .as_ref()
            .unwrap()
            .ends_with("n2/backup.old"),
        "{audit}"
    );
    assert_eq!(audit.invariant("RET-READ").unwrap().verdict, Verdict::Valid);
}

#[test]
fn finds_a_retired_key_that_returns() {
    let disks = registered();
    let [before, after] = with_unused_key(&disks, 4);
    let states = [before.clone(), after, at_index(before, INDEX + 1)];
    let audit = audit_call(&disks, call(CallKind::Retire { key_id: 4 }, INDEX), &states);
    assert_eq!(anomalies(&audit, "RET-ID"), ["retired-key-returned"]);
}

#[test]
fn compares_the_keys_before_and_after_a_rewrap() {
    let disks = registered();
    let before = sidecar(&disks);
    let with_old_key = |key: &Value| {
        let mut after = disks.sidecar();
        after["keys"][OLD_KEY.to_string()] = key.clone();
        after
    };
    let cases: [(Value, &[&str], &[&str]); 4] = [
        (disks.sidecar(), &[], &[]),
        (
            with_old_key(&before["keys"][OLD_KEY.to_string()]),
            &["key-not-rewrapped"],
            &[],
        ),
        (
            with_old_key(&disks.sidecar()["keys"][STORAGE_KEY.to_string()]),
            &[],
            &["rewrap-changed-key"],
        ),
        (
            without_key(&disks.sidecar(), OLD_KEY),
            &[],
            &["rewrap-lost-key"],
        ),
    ];
    for (after, new, same) in cases {
        let audit = audit_call(
            &disks,
            call(CallKind::Rewrap, INDEX),
            &[before.clone(), at_index(after, INDEX)],
        );
        assert!(audit.invariant("RWR-NEW").is_some(), "{audit}");
        assert_eq!(anomalies(&audit, "RWR-NEW"), new, "{audit}");
        assert_eq!(anomalies(&audit, "RWR-SAME"), same, "{audit}");
    }
}

#[test]
fn compares_a_row_before_and_after_a_rewrite() {
    let expiring = [2, 0, 0, 0, 0, 0, 0, 0, 1];
    for (header, value_of, is_changed) in [
        (HEADER, 40, false),
        (HEADER, 41, true),
        (expiring, 40, true),
    ] {
        let disks = registered();
        let bound = [&header[..], &row_key(40)].concat();
        let mut row = disks.sealed_with(
            value_of,
            STORAGE_KEY,
            STORAGE_KEY,
            &bound,
            nonce(NODE_IDS[1], EPOCH, 500),
        );
        row[..header.len()].copy_from_slice(&header);
        disks.edit_table("n2", |rows| rows.insert(row_key(40), row).unwrap());
        let audit = audit_call(&disks, call(CallKind::Rewrite, INDEX), &[sidecar(&disks)]);
        let found = anomalies(&audit, "RWT-SAME");
        assert_eq!(
            found.contains(&"rewrite-changed-row".to_owned()),
            is_changed,
            "{audit}"
        );
    }
}

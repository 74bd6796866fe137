//! Tests that each kind of tampering is detected and diagnosed correctly.

use std::ops::Deref;
use std::{fmt, fs};

use keyquake_audit::{Audit, Canaries, ClearAllowed, Place, Verdict, Violation, audit};
use serde_json::json;

use crate::fixture::{
    Disks, EPOCH, HEADER, NODE_IDS, NODES, OLD_KEY, RAFT_CUTOVER, STORAGE_CUTOVER, STORAGE_KEY,
    VALUES, log_key, nonce, row_key, version_1, version_2,
};

/// An index after both cutovers.
const INDEX: u64 = 75;
/// The offset of the envelope in a row's value.
const BODY: usize = 9;

/// Returns the audit's only violation. Ignores CONV, since a tampered row also differs from the other replicas.
fn only(audit: &Audit) -> BrokenInvariant {
    let others = audit.invariants.iter().filter(|one| one.id != "CONV");
    let broken: Vec<_> = others.filter(|one| !one.findings.is_empty()).collect();
    assert_eq!((broken.len(), broken[0].findings.len()), (1, 1), "{audit}");
    assert_eq!(audit.verdict, Verdict::Violated);
    BrokenInvariant {
        invariant: broken[0].id.clone(),
        violation: broken[0].findings[0].clone(),
    }
}

/// A violation and the invariant that it violates.
struct BrokenInvariant {
    invariant: String,
    violation: Violation,
}

impl fmt::Display for BrokenInvariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.invariant, self.violation)
    }
}

impl Deref for BrokenInvariant {
    type Target = Violation;

    fn deref(&self) -> &Violation {
        &self.violation
    }
}

/// Tampers with one row of n2's table, and returns the violation.
fn with_row(index: u64, change: impl FnOnce(&Disks, &mut Vec<u8>)) -> BrokenInvariant {
    let disks = Disks::intact();
    disks.edit_table("n2", |rows| {
        let mut value = rows.get(row_key(index)).unwrap().unwrap().to_vec();
        change(&disks, &mut value);
        rows.insert(row_key(index), value).unwrap();
    });
    let found = only(&disks.audit());
    assert_eq!(
        (found.location.node.as_deref(), found.location.place),
        (Some("n2"), Some(Place::Tables))
    );
    assert_eq!(found.location.log_index, Some(index), "{found}");
    found
}

/// Replaces the payload of one entry in n2's log, and returns the violation.
fn with_payload(index: u64, payload: impl FnOnce(&Disks) -> Vec<u8>) -> BrokenInvariant {
    let disks = Disks::intact();
    let entry = disks.entry(index, &payload(&disks));
    disks.edit_log("n2", |rows| rows.insert(log_key(index), entry).unwrap());
    let found = only(&disks.audit());
    assert_eq!(
        (found.location.node.as_deref(), found.location.place),
        (Some("n2"), Some(Place::Log))
    );
    assert_eq!(found.location.log_index, Some(index), "{found}");
    found
}

fn sealed(disks: &Disks, index: u64) -> Vec<u8> {
    let leader = nonce(NODE_IDS[1], EPOCH, index);
    disks.sealed_payload(&disks.clear_payload(index), leader)
}

fn is(found: &BrokenInvariant, invariant: &str, anomaly: &str) {
    assert_eq!(
        (&*found.invariant, &*found.anomaly),
        (invariant, anomaly),
        "{found}"
    );
}

#[test]
fn diagnoses_each_modified_part_of_row() {
    let header = BODY;
    let (key_id, nonce, ciphertext) = (BODY + 2, BODY + 6, BODY + 18);
    for (byte, anomaly) in [
        (0, "value-header-changed"),
        (5, "value-header-changed"),
        (header, "header-changed"),
        (header + 1, "header-changed"),
        (key_id, "key-id-changed"),
        (key_id + 3, "key-id-changed"),
        (nonce, "nonce-changed"),
        (nonce + 11, "nonce-changed"),
        (ciphertext, "ciphertext-changed"),
        (ciphertext + 30, "ciphertext-changed"),
    ] {
        for bit in [0, 1, 2, 7] {
            let found = with_row(INDEX, |_, value| value[byte] ^= 1 << bit);
            is(&found, "ENC-OPEN", anomaly);
        }
    }
    let tag = with_row(INDEX, |_, value| *value.last_mut().unwrap() ^= 0x10);
    is(&tag, "ENC-OPEN", "tag-changed");
    let many = with_row(INDEX, |_, value| value[ciphertext..].fill(0xaa));
    is(&many, "ENC-OPEN", "does-not-open");
    let unknown = with_row(INDEX, |_, value| {
        value[key_id..nonce].fill(0x77);
        value[ciphertext] ^= 1;
    });
    is(&unknown, "ENC-OPEN", "key-unknown");
    let short = with_row(INDEX, |_, value| value.truncate(BODY + 33));
    is(&short, "ENC-OPEN", "too-short");
}

#[test]
fn diagnoses_moved_value_and_wrong_key() {
    let moved = with_row(INDEX, |disks, value| {
        *value = disks.sealed_row(
            INDEX + 1,
            &row_key(INDEX + 1),
            nonce(NODE_IDS[1], EPOCH, INDEX + 1),
        );
    });
    is(&moved, "ENC-OPEN", "moved");
    assert!(moved.explanation.contains("k76"), "{moved}");
    // The envelope was encrypted for a row that has since been deleted.
    let stale = with_row(INDEX, |disks, value| {
        *value = disks.sealed_row(INDEX, b"another row's key", nonce(NODE_IDS[1], EPOCH, 1000));
    });
    is(&stale, "ENC-OPEN", "does-not-open");
    let to_old = with_row(INDEX, |_, value| {
        value[BODY + 2..BODY + 6].copy_from_slice(&OLD_KEY.to_be_bytes());
    });
    is(&to_old, "ENC-OPEN", "key-id-changed");
    assert!(
        to_old.explanation.contains(&format!("key {STORAGE_KEY}")),
        "{to_old}"
    );
    let raft = with_row(INDEX, |disks, value| {
        value.truncate(BODY);
        value.extend(sealed(disks, INDEX));
    });
    is(&raft, "ENC-OPEN", "raft-envelope-in-storage");
}

#[test]
fn distinguishes_wrong_encryption_from_corruption() {
    let fresh = nonce(NODE_IDS[1], EPOCH, 1000);
    for (bound, expected) in [
        (&HEADER[..], "without the row key in"),
        (&row_key(INDEX)[..], "without the value header in"),
        (&[][..], "without the row key and the value header in"),
    ] {
        let found = with_row(INDEX, |disks, value| {
            *value = disks.sealed_with(INDEX, STORAGE_KEY, STORAGE_KEY, bound, fresh);
        });
        is(&found, "ENC-OPEN", "binding-incomplete");
        assert!(found.explanation.contains(expected), "{found}");
    }
    let both = with_row(INDEX, |disks, value| {
        *value = disks.sealed_with(INDEX, OLD_KEY, STORAGE_KEY, &HEADER, fresh);
    });
    is(&both, "ENC-OPEN", "sealed-under-another-key");
    let bound = [&HEADER[..], &row_key(INDEX)].concat();
    let found = with_row(INDEX, |disks, value| {
        *value = disks.sealed_with(INDEX, OLD_KEY, STORAGE_KEY, &bound, fresh);
    });
    is(&found, "ENC-OPEN", "sealed-under-another-key");
    assert!(
        found
            .explanation
            .contains(&format!("key material of key {OLD_KEY}")),
        "{found}"
    );
}

#[test]
fn cutover_must_match_reported_index() {
    let disks = Disks::intact();
    let mut subject = disks.subject();
    subject.reported_cutovers.storage = Some(STORAGE_CUTOVER);
    subject.reported_cutovers.raft = Some(RAFT_CUTOVER);
    assert_eq!(audit(&subject).unwrap().verdict, Verdict::Valid);
    subject.reported_cutovers.raft = Some(RAFT_CUTOVER + 1);
    let audit = audit(&subject).unwrap();
    let boundary = audit.invariant("ENC-BOUNDARY").unwrap();
    assert_eq!(boundary.findings.len(), 3, "{audit}");
    assert_eq!(boundary.findings[0].anomaly, "cutover-not-as-answered");
}

#[test]
fn detects_plaintext_value_after_cutover() {
    let disks = Disks::intact();
    let clear = disks.clear_row(INDEX);
    disks.edit_table("n2", |rows| rows.insert(row_key(INDEX), clear).unwrap());
    let audit = disks.audit();
    let plain = audit.invariant("ENC-PLAIN").unwrap();
    let anomalies: Vec<_> = plain.findings.iter().map(|one| &*one.anomaly).collect();
    // The leak is found both in the journal's raw bytes and in the parsed row.
    assert_eq!(anomalies, ["canary-in-the-clear", "clear-value"], "{audit}");
    assert_eq!(audit.total(Place::Tables).forbidden_plaintext, 1);
    let others = audit.invariants.iter().filter(|one| one.id != "ENC-PLAIN");
    assert!(
        others.into_iter().all(|one| one.findings.is_empty()),
        "{audit}"
    );
}

#[test]
fn diagnoses_each_modified_part_of_entry() {
    for (byte, anomaly) in [
        (0, "header-changed"),
        (1, "header-changed"),
        (2, "key-id-changed"),
        (5, "key-id-changed"),
        (6, "nonce-changed"),
        (17, "nonce-changed"),
        (18, "ciphertext-changed"),
    ] {
        for bit in [0, 1, 7] {
            let found = with_payload(INDEX, |disks| {
                let mut payload = sealed(disks, INDEX);
                payload[byte] ^= 1 << bit;
                payload
            });
            is(&found, "ENC-OPEN", anomaly);
        }
    }
    let tag = with_payload(INDEX, |disks| {
        let mut payload = sealed(disks, INDEX);
        *payload.last_mut().unwrap() ^= 1;
        payload
    });
    is(&tag, "ENC-OPEN", "tag-changed");
    let storage = with_payload(INDEX, |disks| {
        let row = disks.sealed_row(INDEX, &row_key(INDEX), nonce(NODE_IDS[1], EPOCH, INDEX));
        row[BODY..].to_vec()
    });
    is(&storage, "ENC-OPEN", "storage-envelope-in-log");
}

#[test]
fn entries_are_encrypted_exactly_after_cutover() {
    let disks = Disks::intact();
    let clear = disks.entry(INDEX, &disks.clear_payload(INDEX));
    disks.edit_log("n2", |rows| rows.insert(log_key(INDEX), clear).unwrap());
    let audit = disks.audit();
    let boundary = audit.invariant("ENC-BOUNDARY").unwrap();
    assert_eq!(boundary.findings.len(), 1, "{audit}");
    assert_eq!(boundary.findings[0].anomaly, "clear-above-cutover");
    let plain = audit.invariant("ENC-PLAIN").unwrap();
    assert_eq!(plain.findings[0].anomaly, "canary-in-the-clear");
    // A plaintext registration entry contains no canary.
    let registration = with_payload(INDEX, |_| [&[3, 1][..], &[0; 14]].concat());
    is(&registration, "ENC-BOUNDARY", "clear-above-cutover");

    for index in [RAFT_CUTOVER - 1, RAFT_CUTOVER] {
        let early = with_payload(index, |disks| sealed(disks, index));
        is(&early, "ENC-BOUNDARY", "envelope-below-cutover");
    }
}

#[test]
fn checks_snapshot_cutover_and_rows() {
    let rows = |disks: &Disks| {
        let sealed: Vec<_> = (31..=VALUES)
            .map(|index| {
                (
                    row_key(index),
                    disks.sealed_row(index, &row_key(index), nonce(NODE_IDS[2], EPOCH, index)),
                )
            })
            .collect();
        sealed.into_iter()
    };
    for (header, anomaly) in [
        (version_1(), "snapshot-loses-cutover"),
        (version_2(0), "snapshot-loses-cutover"),
        (version_2(RAFT_CUTOVER + 1), "cutovers-differ"),
    ] {
        let disks = Disks::intact();
        disks.write_snapshot("n3", &header, rows(&disks));
        let found = only(&disks.audit());
        is(&found, "ENC-BOUNDARY", anomaly);
        assert_eq!(
            (found.location.node.as_deref(), found.location.place),
            (Some("n3"), Some(Place::Snapshots))
        );
    }
    // A flipped bit invalidates both the file's checksum and one value.
    let disks = Disks::intact();
    let path = disks.snapshot_path("n3");
    let mut bytes = fs::read(&path).unwrap();
    let at = bytes.len() - 40;
    bytes[at] ^= 1;
    fs::write(&path, bytes).unwrap();
    let audit = disks.audit();
    let open = audit.invariant("ENC-OPEN").unwrap();
    let anomalies: Vec<_> = open.findings.iter().map(|one| &*one.anomaly).collect();
    assert_eq!(
        anomalies,
        ["ciphertext-changed", "snapshot-damaged"],
        "{audit}"
    );
    let offset = open.findings[0].location.offset.unwrap() as usize;
    assert!(offset < at && at < offset + 100, "{offset} {at}");
}

#[test]
fn detects_nonce_reuse_across_nodes() {
    // n1 and n3 each encrypt a different value with the nonce that n2 used at index 75.
    for node in ["n1", "n3"] {
        let disks = Disks::intact();
        let stolen = nonce(NODE_IDS[1], EPOCH, INDEX);
        let value = disks.sealed_row(80, &row_key(80), stolen);
        disks.edit_table(node, |rows| rows.insert(row_key(80), value).unwrap());
        let found = only(&disks.audit());
        is(&found, "ENC-NONCE", "nonce-reused");
        assert!(found.explanation.contains("count 75"), "{found}");
    }
}

#[test]
fn detects_malformed_nonces() {
    for (bad, anomaly) in [
        (nonce(0x1234, EPOCH, 7000), "node-id-unknown"),
        (nonce(NODE_IDS[1], EPOCH, 0), "count-zero"),
        (nonce(NODE_IDS[1], EPOCH + 1, 7000), "epoch-not-persisted"),
    ] {
        let row = with_row(INDEX, |disks, value| {
            *value = disks.sealed_row(INDEX, &row_key(INDEX), bad);
        });
        is(&row, "ENC-NONCE-FORM", anomaly);
        let entry = with_payload(INDEX, |disks| disks.sealed_payload(b"\x00x", bad));
        is(&entry, "ENC-NONCE-FORM", anomaly);
    }
}

#[test]
fn detects_differing_and_malformed_sidecars() {
    type Change = fn(&mut serde_json::Value);
    let changes: [(Change, &str, &str); 4] = [
        (
            |s| s["active"]["storage"] = json!(OLD_KEY),
            "ENC-AGREE",
            "sidecars-differ",
        ),
        (
            |s| s["storage_envelope_active"] = json!(false),
            "ENC-AGREE",
            "sidecars-differ",
        ),
        (
            |s| {
                s["raft_applied_index"] = json!(69);
                s["raft_envelope_cutover_index"] = json!(RAFT_CUTOVER - 1);
            },
            "ENC-BOUNDARY",
            "cutovers-differ",
        ),
        (
            |s| *s = json!({"version": 2}),
            "ENC-SIDECAR-DURABLE",
            "sidecar-not-whole",
        ),
    ];
    for (change, invariant, anomaly) in changes {
        let disks = Disks::intact();
        // Start from n1's sidecar, so that n3 differs only by the change under test.
        let text = fs::read_to_string(disks.sidecar_path("n1")).unwrap();
        let mut sidecar = serde_json::from_str(&text).unwrap();
        change(&mut sidecar);
        disks.write_sidecar("n3", &sidecar);
        let audit = disks.audit();
        let audited = audit.invariant(invariant).unwrap();
        assert_eq!(audited.findings.len(), 1, "{audit}");
        assert_eq!(audited.findings[0].anomaly, anomaly);
        assert_eq!(audited.findings[0].location.node.as_deref(), Some("n3"));
    }
    // The sidecar of a lagging node does not record the cutover yet, which must not be reported as a disagreement.
    let disks = Disks::intact();
    let mut lagging = disks.sidecar();
    let text = fs::read_to_string(disks.sidecar_path("n1")).unwrap();
    let ahead: serde_json::Value = serde_json::from_str(&text).unwrap();
    lagging["keys"] = ahead["keys"].clone();
    lagging["raft_applied_index"] = json!(40);
    lagging["raft_envelope_cutover_index"] = json!(0);
    disks.write_sidecar("n3", &lagging);
    let audit = disks.audit();
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
}

#[test]
fn distinguishes_locally_missing_key_from_unknown_key() {
    let disks = Disks::intact();
    let text = fs::read_to_string(disks.sidecar_path("n1")).unwrap();
    let mut sidecar: serde_json::Value = serde_json::from_str(&text).unwrap();
    sidecar["keys"]
        .as_object_mut()
        .unwrap()
        .remove(&OLD_KEY.to_string());
    sidecar["raft_applied_index"] = json!(69);
    disks.write_sidecar("n3", &sidecar);
    let audit = disks.audit();
    let open = audit.invariant("ENC-OPEN").unwrap();
    assert!(
        open.findings
            .iter()
            .all(|one| one.anomaly == "key-missing-here"),
        "{audit}"
    );
    assert!(
        open.findings[0].explanation.contains("the sidecar of n1"),
        "{audit}"
    );

    let disks = Disks::intact();
    let other = Disks::intact();
    disks.write_sidecar("n3", &other.sidecar());
    let audit = disks.audit();
    let open = audit.invariant("ENC-OPEN").unwrap();
    let unwraps = open
        .findings
        .iter()
        .filter(|one| one.anomaly == "key-does-not-unwrap");
    assert_eq!(unwraps.count(), 3, "{audit}");
    assert!(audit.findings_total["ENC-AGREE"] > 0);
}

#[test]
fn decrypts_deleted_rows_and_entries() {
    let replace = |disks: &Disks, damages: bool| {
        disks.edit_table("n2", |rows| {
            let value = rows.get(row_key(INDEX)).unwrap().unwrap();
            let mut deleted =
                disks.sealed_row(INDEX, &row_key(INDEX), nonce(NODE_IDS[1], EPOCH, 5000));
            deleted[BODY + 20] ^= u8::from(damages);
            rows.insert(row_key(INDEX), deleted).unwrap();
            rows.insert(row_key(INDEX), &*value).unwrap();
            rows.remove(row_key(INDEX + 1)).unwrap();
            let again = disks.sealed_row(
                INDEX + 1,
                &row_key(INDEX + 1),
                nonce(NODE_IDS[1], EPOCH, 5001),
            );
            rows.insert(row_key(INDEX + 1), again).unwrap();
        });
        disks.edit_log("n2", |rows| {
            let value = rows.get(log_key(INDEX)).unwrap().unwrap();
            let mut deleted = disks.sealed_payload(b"\x00gone", nonce(NODE_IDS[1], EPOCH, 6000));
            deleted[20] ^= u8::from(damages);
            rows.insert(log_key(INDEX), disks.entry(INDEX, &deleted))
                .unwrap();
            rows.insert(log_key(INDEX), &*value).unwrap();
        });
    };
    let disks = Disks::intact();
    replace(&disks, false);
    let intact = disks.audit();
    assert_eq!(intact.verdict, Verdict::Valid, "{intact}");
    let deleted = intact.total(Place::Deleted);
    assert_eq!((deleted.envelopes, deleted.opened), (3, 3), "{intact}");

    let disks = Disks::intact();
    replace(&disks, true);
    let audit = disks.audit();
    let open = audit.invariant("ENC-OPEN").unwrap();
    assert_eq!(audit.findings_total["ENC-OPEN"], 2, "{audit}");
    for found in &open.findings {
        assert_eq!(found.anomaly, "ciphertext-changed");
        assert_eq!(
            (found.location.place, found.location.log_index),
            (Some(Place::Deleted), Some(INDEX))
        );
    }
}

/// Enabling only Raft log encryption does not require values to be encrypted, even if the journals contain deleted
/// encrypted entries.
#[test]
fn deleted_entry_does_not_count_as_row() {
    let disks = Disks::intact();
    let mut sidecar = disks.sidecar();
    sidecar["storage_envelope_active"] = json!(false);
    sidecar["storage_envelope_cutover_index"] = json!(0);
    for node in NODES {
        disks.write_sidecar(node, &sidecar);
        fs::remove_file(disks.snapshot_path(node)).unwrap();
        disks.edit_table(node, |rows| {
            for index in 1..=VALUES {
                rows.insert(row_key(index), disks.clear_row(index)).unwrap();
            }
        });
        disks.rebuild_table(node);
        let deleted = disks.sealed_payload(b"\x00gone", nonce(NODE_IDS[1], EPOCH, 6000));
        disks.edit_log(node, |rows| {
            let value = rows.get(log_key(INDEX)).unwrap().unwrap();
            rows.insert(log_key(INDEX), disks.entry(INDEX, &deleted))
                .unwrap();
            rows.insert(log_key(INDEX), &*value).unwrap();
        });
    }
    let mut subject = disks.subject();
    let mut canaries = Canaries::new(disks.canary.clone());
    for value in 0..VALUES {
        canaries.plant(1, value, ClearAllowed::Anywhere);
        canaries.must_be_there(1, value);
    }
    subject.canaries = Some(canaries);
    let audit = audit(&subject).unwrap();
    assert_eq!(audit.total(Place::Deleted).opened, 3, "{audit}");
    assert!(audit.invariant("ENC-PLAIN").is_none(), "{audit}");
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
}

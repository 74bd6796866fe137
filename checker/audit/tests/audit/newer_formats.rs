//! Tests with envelope versions and log entries that are newer than the audit.

use std::fs;

use keyquake_audit::{Audit, Verdict};

use crate::fixture::{
    Disks, EPOCH, HEADER, NODE_IDS, RAFT_CUTOVER, RAFT_KEY, anomalies_of, log_key, nonce,
};

const INDEX: u64 = 75;
const TIMESTAMP_ENTRY: &[u8] = b"\x07TSOC\x01";

/// Asserts that one message, which names the format, explains every inconclusive invariant. Returns their IDs.
fn unchecked<'a>(audit: &'a Audit, name: &str) -> Vec<&'a str> {
    assert_eq!(audit.verdict, Verdict::Inconclusive, "{audit}");
    assert_eq!(audit.to_string().matches(name).count(), 1, "{audit}");
    let affected = audit
        .invariants
        .iter()
        .filter(|one| one.verdict != Verdict::Valid);
    assert!(
        affected
            .clone()
            .all(|one| Some(&one.reason) == audit.unknown_format.as_ref()),
        "{audit}"
    );
    affected.map(|one| &*one.id).collect()
}

fn with_payload(index: u64, payload: impl FnOnce(&Disks) -> Vec<u8>) -> Audit {
    let disks = Disks::intact();
    let entry = disks.entry(index, &payload(&disks));
    disks.edit_log("n2", |rows| rows.insert(log_key(index), entry).unwrap());
    disks.audit()
}

#[test]
fn unknown_storage_envelope_is_inconclusive() {
    for (form, name) in [
        ([3, 0], "storage envelope version 0x03"),
        ([2, 2], "version 0x02 with flag 0x02"),
    ] {
        let disks = Disks::intact();
        let audit = disks.audit_with_row(INDEX, &disks.row_in_form(form, INDEX, b"new encoding"));
        assert_eq!(
            unchecked(&audit, name),
            [
                "CONV",
                "ENC-NONCE",
                "ENC-NONCE-FORM",
                "ENC-OPEN",
                "SELF-NONEMPTY"
            ]
        );
    }
    // Nothing proves that an envelope with a new layout is encrypted.
    let audit = Disks::intact().audit_with_row(INDEX, &[&HEADER[..], &[4; 30]].concat());
    assert!(unchecked(&audit, "version 0x04").contains(&"ENC-PLAIN"));
}

#[test]
fn unknown_format_hides_neither_leaks_nor_damage() {
    let disks = Disks::intact();
    disks.audit_with_row(INDEX, &disks.row_in_form([3, 0], INDEX, b"new encoding"));
    fs::write(disks.data_dir("n1").join("cache"), disks.text(INDEX)).unwrap();
    let audit = disks.audit_with_row(INDEX + 1, &[&HEADER[..], &[0; 60]].concat());
    assert_eq!(
        anomalies_of(&audit),
        ["canary-in-the-clear", "header-changed"]
    );
}

#[test]
fn unknown_log_payload_is_inconclusive() {
    let early = with_payload(RAFT_CUTOVER - 1, |_| TIMESTAMP_ENTRY.to_vec());
    assert_eq!(unchecked(&early, "log opcode 0x07"), ["CONV"]);
    let encrypted = with_payload(INDEX, |disks| {
        disks.sealed_payload(b"\x0epin", nonce(NODE_IDS[1], EPOCH, 9_000))
    });
    assert_eq!(unchecked(&encrypted, "log opcode 0x0e"), ["CONV"]);
    let opaque = with_payload(INDEX, |_| vec![6; 60]);
    assert!(unchecked(&opaque, "version 0x06").contains(&"ENC-BOUNDARY"));
    // This version is also a known opcode.
    let newer = with_payload(INDEX, |_| {
        [&[2, 1][..], &RAFT_KEY.to_be_bytes(), &[7; 60]].concat()
    });
    assert!(unchecked(&newer, "raft envelope version 0x02").contains(&"ENC-OPEN"));
}

#[test]
fn housekeeping_entries_are_known_but_must_be_encrypted() {
    let entry = |_: &Disks| [&[0x46][..], &[7; 60]].concat();
    let early = with_payload(RAFT_CUTOVER - 1, entry);
    assert_eq!(early.verdict, Verdict::Valid, "{early}");
    assert_eq!(
        anomalies_of(&with_payload(INDEX, entry)),
        ["clear-above-cutover"]
    );
}

#[test]
fn unknown_entry_header_is_inconclusive() {
    let disks = Disks::intact();
    let mut entry = disks.entry(INDEX, b"?");
    let header = entry.len() - 10;
    entry[header] = 4;
    disks.edit_log("n2", |rows| rows.insert(log_key(INDEX), entry).unwrap());
    assert!(unchecked(&disks.audit(), "log entry header 0x04").contains(&"ENC-BOUNDARY"));
}

#[test]
fn plaintext_with_unknown_opcode_is_a_violation() {
    let value = with_payload(INDEX, |disks| {
        [b"\x09", disks.text(INDEX).as_bytes()].concat()
    });
    assert_eq!(
        anomalies_of(&value),
        ["canary-in-the-clear", "clear-above-cutover"]
    );
    let short = with_payload(INDEX, |_| b"\x0epin".to_vec());
    assert_eq!(anomalies_of(&short), ["clear-above-cutover"]);
}

#[test]
fn timestamp_group_and_migration_metadata_need_no_encryption() {
    let disks = Disks::intact();
    let entry = disks.entry(INDEX, TIMESTAMP_ENTRY);
    disks.edit_log("n2/group-0", |rows| {
        rows.insert(log_key(INDEX), entry).unwrap()
    });
    disks.edit_table("n2", |rows| rows.insert("_migack", [1, 0]).unwrap());
    assert_eq!(unchecked(&disks.audit(), "log opcode 0x07"), ["CONV"]);
}

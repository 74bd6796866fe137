//! Tests with V2 envelopes, and with values that are compressed but not encrypted.

use std::fs;
use std::io::Write;

use keyquake_audit::{Place, Verdict};

use crate::fixture::{Disks, HEADER, anomalies_of, row_key};

const INDEX: u64 = 75;

fn compressed(text: &str) -> Vec<u8> {
    snap::raw::Encoder::new()
        .compress_vec(text.as_bytes())
        .unwrap()
}

/// Returns a value whose canary is broken up by compression.
fn repetitive(disks: &Disks) -> String {
    let text = disks.text(INDEX);
    let value = format!("{}{text}{}", &text[14..24], " ".repeat(200));
    assert!(memchr::memmem::find(&compressed(&value), &text.as_bytes()[4..]).is_none());
    value
}

#[test]
fn one_default_value_in_four_is_compressible() {
    let canary = keyquake_audit::Canary::of_seed(1);
    let values = (0..100).map(|value| canary.text(1, value));
    assert_eq!(
        values
            .filter(|text| compressed(text).len() < text.len())
            .count(),
        25
    );
}

#[test]
fn replicas_may_hold_a_row_in_different_forms() {
    for flag in [0, 1] {
        let disks = Disks::intact();
        let text = disks.text(INDEX);
        let content = if flag == 1 {
            compressed(&text)
        } else {
            text.into_bytes()
        };
        let audit = disks.audit_with_row(INDEX, &disks.row_in_form([2, flag], INDEX, &content));
        assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
        assert_eq!(audit.total(Place::Tables).opened_v2, 1);
        assert!(
            audit.to_string().contains("covered 1 V2 envelope "),
            "{audit}"
        );
    }
}

#[test]
fn v2_envelopes_are_compared_and_their_nonces_checked() {
    let disks = Disks::intact();
    let with_other_value = |index| {
        disks.audit_with_row(
            index,
            &disks.row_in_form([2, 1], index, &compressed("other")),
        )
    };
    assert_eq!(anomalies_of(&with_other_value(INDEX)), ["row-differs"]);
    assert_eq!(
        anomalies_of(&with_other_value(INDEX + 1)),
        ["row-differs", "nonce-reused"]
    );
}

#[test]
fn damaged_v2_envelope_is_a_violation() {
    for (byte, anomaly) in [
        (0, "header-changed"),
        (1, "header-changed"),
        (20, "ciphertext-changed"),
    ] {
        let disks = Disks::intact();
        let mut row = disks.row_in_form([2, 1], INDEX, &compressed(&disks.text(INDEX)));
        row[HEADER.len() + byte] ^= 1;
        assert_eq!(anomalies_of(&disks.audit_with_row(INDEX, &row)), [anomaly]);
    }
    let disks = Disks::intact();
    let row = disks.row_in_form([2, 1], INDEX, b"\xff\xff\xff\xff\x0f claims 4 GiB");
    assert_eq!(
        anomalies_of(&disks.audit_with_row(INDEX, &row)),
        ["does-not-decompress"]
    );
}

#[test]
fn compressed_row_without_encryption_is_a_leak() {
    for (version, header_bytes, tag_bytes, also) in [
        (2, 18, 16, "clear-value"),
        (2, 18, 0, "clear-value"),
        (3, 18, 16, "header-changed"),
        (2, 0, 0, "header-changed"),
    ] {
        let disks = Disks::intact();
        let mut row = disks.row_in_form([version, 1], INDEX, b"");
        row.truncate(HEADER.len() + header_bytes);
        row.extend(compressed(&repetitive(&disks)));
        row.resize(row.len() + tag_bytes, 0);
        let audit = disks.audit_with_row(INDEX, &row);
        assert_eq!(
            anomalies_of(&audit),
            ["canary-in-the-clear", also],
            "{audit}"
        );
    }
}

#[test]
fn identical_compressed_rows_are_a_leak_on_each_node() {
    let disks = Disks::intact();
    let row = [&HEADER[..], &compressed(&repetitive(&disks))].concat();
    disks.edit_table("n1", |rows| rows.insert(row_key(INDEX), &row[..]).unwrap());
    let audit = disks.audit_with_row(INDEX, &row);
    let findings = &audit.invariant("ENC-PLAIN").unwrap().findings;
    let leaks = findings
        .iter()
        .filter(|one| one.anomaly == "canary-in-the-clear");
    let nodes = Vec::from_iter(leaks.filter_map(|one| one.location.node.as_deref()));
    assert_eq!(nodes, ["n1", "n2"], "{audit}");
}

#[test]
fn compressed_file_is_a_leak() {
    let disks = Disks::intact();
    let value = repetitive(&disks);
    let mut stream = snap::write::FrameEncoder::new(Vec::new());
    stream.write_all(value.as_bytes()).unwrap();
    for bytes in [compressed(&value), stream.into_inner().unwrap()] {
        fs::write(disks.data_dir("n2").join("cache"), bytes).unwrap();
        assert_eq!(anomalies_of(&disks.audit()), ["canary-in-the-clear"]);
    }
}

//! Tests the comparison of replicas with equal and different states.

use keyquake_audit::{Audit, Verdict};
use keyquake_record::InvariantVerdict;

use crate::fixture::{Disks, EPOCH, HEADER, NODE_IDS, STORAGE_KEY, nonce, row_key};

/// An index after both cutovers.
const INDEX: u64 = 75;

fn converged(audit: &Audit) -> &InvariantVerdict {
    audit.invariant("CONV").expect("CONV has a verdict")
}

#[test]
fn replicas_match_despite_different_nonces() {
    let audit = Disks::intact().audit();
    let complete = converged(&audit);
    assert_eq!(complete.verdict, Verdict::Valid, "{audit}");
    assert!(
        complete
            .reason
            .contains("All 3 replicas match: 91 rows at index 91"),
        "{}",
        complete.reason
    );
}

#[test]
fn detects_missing_row() {
    let disks = Disks::intact();
    disks.edit_table("n2", |rows| rows.remove(row_key(INDEX)).unwrap());
    let audit = disks.audit();
    let found = &converged(&audit).findings[0];
    assert_eq!(found.anomaly, "row-missing", "{audit}");
    assert!(found.explanation.contains("n2"), "{found}");
    assert_eq!(found.location.log_index, Some(INDEX));
}

#[test]
fn detects_different_value() {
    let disks = Disks::intact();
    // Encrypt correctly with a fresh nonce, so that only the value is wrong.
    let bound = [&HEADER[..], &row_key(INDEX)].concat();
    let fresh = nonce(NODE_IDS[1], EPOCH, 9000);
    let value = disks.sealed_with(INDEX - 1, STORAGE_KEY, STORAGE_KEY, &bound, fresh);
    disks.edit_table("n2", |rows| rows.insert(row_key(INDEX), value).unwrap());
    let audit = disks.audit();
    let found = &converged(&audit).findings[0];
    assert_eq!(found.anomaly, "row-differs", "{audit}");
}

#[test]
fn lagging_replica_is_valid() {
    let disks = Disks::intact();
    disks.edit_table("n3", |rows| {
        (INDEX + 1..=90).for_each(|index| rows.remove(row_key(index)).unwrap());
        rows.insert("_meta_applied_index", INDEX.to_le_bytes())
            .unwrap();
    });
    let audit = disks.audit();
    assert_eq!(converged(&audit).verdict, Verdict::Valid, "{audit}");
    // A lagging replica must still have the rows that it has applied.
    disks.edit_table("n3", |rows| rows.remove(row_key(INDEX)).unwrap());
    let audit = disks.audit();
    assert_eq!(converged(&audit).verdict, Verdict::Violated, "{audit}");
}

#[test]
fn skips_rows_that_cannot_be_decrypted() {
    let disks = Disks::intact();
    let mut subject = disks.subject();
    subject.kek = None;
    let audit = keyquake_audit::audit(&subject).unwrap();
    let shut = converged(&audit);
    // Only the 30 plaintext rows written before storage encryption was enabled and one tombstone are comparable.
    assert!(shut.reason.contains("31 rows at index 91"), "{audit}");
    // A state without an applied index cannot be compared.
    for node in ["n1", "n2"] {
        disks.edit_table(node, |rows| rows.remove("_meta_applied_index").unwrap());
    }
    let audit = disks.audit();
    assert_eq!(converged(&audit).verdict, Verdict::Inconclusive, "{audit}");
}

//! Tests with intact disks and with missing disks.

use std::fs;

use keyquake_audit::{AuditError, Canaries, ClearAllowed, Place, Verdict, audit};

use crate::evidence::{anomalies, audited, copy, copy_dir, evidence, registered};
use crate::fixture::{
    Disks, EPOCH, NODE_IDS, NODES, RAFT_CUTOVER, STORAGE_CUTOVER, VALUES, bytes_below, log_key,
    nonce, row_key,
};

#[test]
fn intact_disks_are_valid_and_unmodified() {
    let disks = Disks::intact();
    let before = bytes_below(disks.dir.path());
    let audit = disks.audit();
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    assert!(
        before == bytes_below(disks.dir.path()),
        "the audit modified a file"
    );

    let sealed = VALUES - STORAGE_CUTOVER;
    for place in [Place::Tables, Place::Snapshots] {
        let counts = audit.total(place);
        assert_eq!(
            (counts.envelopes, counts.opened),
            (3 * sealed, 3 * sealed),
            "{place}"
        );
        assert_eq!(
            (counts.allowed_plaintext, counts.forbidden_plaintext),
            (3 * STORAGE_CUTOVER, 0)
        );
    }
    let log = audit.total(Place::Log);
    assert_eq!(log.opened, 3 * (VALUES - RAFT_CUTOVER));
    assert_eq!(log.allowed_plaintext, 3 * (RAFT_CUTOVER - 39));
    assert_eq!(log.bare, 3);
    // Count each nonce once: snapshots hold the same envelopes as the tables, and all logs hold the same entries.
    assert_eq!(audit.nonces, 3 * sealed + (VALUES - RAFT_CUTOVER));

    let canaries = audit.canaries.as_ref().unwrap();
    assert_eq!((canaries.planted, canaries.living_seen), (VALUES, VALUES));
    assert_eq!((canaries.seen_sealed, canaries.seen_by_wrong), (sealed, 0));
    let checked_ids: Vec<_> = audit.invariants.iter().map(|one| &*one.id).collect();
    let all = [
        "CONV",
        "ENC-PLAIN",
        "ENC-NONCE",
        "ENC-NONCE-FORM",
        "ENC-OPEN",
        "ENC-BOUNDARY",
        "ENC-AGREE",
        "ENC-KEYS-SECRET",
        "SELF-NONEMPTY",
    ];
    assert_eq!(checked_ids, all);
    let text = audit.to_string();
    assert!(text.ends_with("valid"), "{text}");
    let json = serde_json::to_value(&audit).unwrap();
    assert_eq!(json["verdict"], "valid");
    assert_eq!(json["invariants"][0]["id"], "CONV");
}

#[test]
fn finds_canaries_in_unencrypted_cluster() {
    let disks = Disks::intact();
    for node in NODES {
        fs::remove_file(disks.sidecar_path(node)).unwrap();
        fs::remove_dir_all(disks.data_dir(node).join("wal")).unwrap();
        fs::remove_file(disks.snapshot_path(node)).unwrap();
        disks.edit_table(node, |rows| {
            (1..=VALUES).for_each(|index| {
                rows.insert(crate::fixture::row_key(index), disks.clear_row(index))
                    .unwrap();
            });
        });
        disks.rebuild_table(node);
    }
    let mut subject = disks.subject();
    subject.kek = None;
    let mut canaries = Canaries::new(disks.canary.clone());
    for value in 0..VALUES {
        canaries.plant(1, value, ClearAllowed::Anywhere);
        canaries.must_be_there(1, value);
    }
    subject.canaries = Some(canaries);
    let seen = audit(&subject).unwrap();
    let checked_ids: Vec<_> = seen.invariants.iter().map(|one| &*one.id).collect();
    assert_eq!(checked_ids, ["CONV", "SELF-NONEMPTY"], "{seen}");
    assert_eq!(seen.verdict, Verdict::Valid, "{seen}");
    assert_eq!(seen.canaries.unwrap().seen_in_bytes, VALUES);

    // If 2% of the expected values are missing, the scan cannot be trusted.
    let mut canaries = Canaries::new(disks.canary.clone());
    for value in 0..VALUES + 2 {
        canaries.plant(1, value, ClearAllowed::Anywhere);
        canaries.must_be_there(1, value);
    }
    subject.canaries = Some(canaries);
    let blind = audit(&subject).unwrap();
    assert_eq!(blind.verdict, Verdict::Inconclusive, "{blind}");
    let reason = &blind.invariant("SELF-NONEMPTY").unwrap().reason;
    assert!(
        reason.contains("90 of 92") && reason.contains("too few"),
        "{reason}"
    );
}

#[test]
fn missing_inputs_are_inconclusive() {
    let disks = Disks::intact();
    let mut subject = disks.subject();
    subject.canaries = None;
    let unknown = audit(&subject).unwrap();
    assert_eq!(unknown.verdict, Verdict::Inconclusive, "{unknown}");
    assert_eq!(
        unknown.invariant("ENC-OPEN").unwrap().verdict,
        Verdict::Valid
    );

    let mut subject = disks.subject();
    subject.kek = None;
    let shut = audit(&subject).unwrap();
    let open = shut.invariant("ENC-OPEN").unwrap();
    assert_eq!(open.verdict, Verdict::Inconclusive, "{shut}");
    assert!(open.reason.contains("no KEK"), "{}", open.reason);

    // A database that the engine cannot open is recorded as unreadable, which prevents a valid verdict.
    let manifest = disks.data_dir("n2").join("fsm.db");
    for (path, _) in bytes_below(&manifest) {
        fs::write(path, "not what it was").unwrap();
    }
    let gap = disks.audit();
    assert_eq!(gap.verdict, Verdict::Inconclusive, "{gap}");
    assert!(
        gap.gaps
            .iter()
            .any(|gap| gap.contains("n2") && gap.contains("fsm.db"))
    );
}

/// A leader crashes with uncommitted entries, and the next leader overwrites them with the cutover.
#[test]
fn allows_uncommitted_plaintext_after_cutover() {
    for (term, expected) in [(1, &[][..]), (2, &["clear-above-cutover"])] {
        let disks = registered();
        let registration = [&[3, 1][..], &[0; 14]].concat();
        let lost = RAFT_CUTOVER..=RAFT_CUTOVER + 1;
        let mut before = Vec::new();
        disks.edit_log("n1", |rows| {
            for index in lost.clone() {
                let key = log_key(index);
                before.push((key.clone(), rows.get(&key).unwrap().unwrap()));
                let entry = disks.entry_of_term(term, index, &registration);
                rows.insert(key, entry).unwrap();
            }
        });
        let mut evidence = evidence();
        evidence.index.collections = vec![copy(&disks, "n1", "1", true)];
        disks.edit_log("n1", |rows| {
            for (key, value) in before {
                rows.insert(key, value).unwrap();
            }
        });
        let audit = audited(&disks, evidence);
        assert_eq!(anomalies(&audit, "ENC-BOUNDARY"), expected, "{audit}");
    }
}

#[test]
fn reports_missing_inputs_as_errors() {
    let disks = Disks::intact();
    let mut subject = disks.subject();
    subject.nodes[1].data_dir.push("elsewhere");
    let error = audit(&subject).unwrap_err();
    assert!(matches!(error, AuditError::DataDir { .. }) && error.to_string().contains("n2"));
    subject.nodes.clear();
    assert!(matches!(audit(&subject), Err(AuditError::NoNodes)));
    let mut subject = disks.subject();
    subject.kek = Some(disks.dir.path().join("no-kek"));
    assert!(matches!(audit(&subject), Err(AuditError::Kek(_))));
}

#[test]
fn partly_removed_old_log_is_not_a_gap() {
    let disks = Disks::intact();
    let wal = disks.data_dir("n1").join("wal");
    let old = wal.join(format!("{:016x}", 3));
    copy_dir(&wal.join(format!("{:016x}", 4)), &old);
    fs::remove_file(old.join("version")).unwrap();
    let audit = disks.audit();
    assert!(audit.gaps.is_empty(), "{audit}");
}

#[test]
fn allows_encrypting_shortly_before_registration() {
    for (index, found) in [(VALUES, false), (VALUES + 500, true)] {
        let disks = registered();
        let mut evidence = evidence();
        evidence.index.collections = vec![copy(&disks, "n1", "1", true)];
        disks.edit_table("n1", |rows| {
            let row = row_key(index);
            let sealed = disks.sealed_row(index, &row, nonce(NODE_IDS[0], EPOCH + 1, 500));
            rows.insert(row, sealed).unwrap();
        });
        let audit = audited(&disks, evidence);
        let expected: &[&str] = if found { &["sealed-unregistered"] } else { &[] };
        assert_eq!(anomalies(&audit, "ENC-EPOCH"), expected, "{audit}");
    }
}

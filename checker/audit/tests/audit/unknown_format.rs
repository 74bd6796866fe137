//! Tests with a store that encrypts its files in a format that the audit does not know.

use std::fs;

use keyquake_audit::{
    Audit, Canaries, Canary, ClearAllowed, NodePaths, ReportedCutovers, Subject, Verdict, audit,
};

const VALUES: u64 = 50;

/// Audits two nodes, each of which has one file containing `bytes`. Values `0..50` of key 1 must be on disk.
pub fn audited(bytes: &[u8]) -> Audit {
    let dir = tempfile::tempdir().unwrap();
    let mut canaries = Canaries::new(Canary::of_seed(3));
    for value in 0..VALUES {
        canaries.plant(1, value, ClearAllowed::Nowhere);
        canaries.must_be_there(1, value);
    }
    let node = |name: &str| {
        let data_dir = dir.path().join(name);
        fs::create_dir_all(data_dir.join("msgs")).unwrap();
        fs::write(data_dir.join("msgs/1.blk"), bytes).unwrap();
        NodePaths {
            name: name.to_owned(),
            data_dir,
            sidecar: None,
            logs: Vec::new(),
        }
    };
    let subject = Subject {
        kek: None,
        nodes: ["n1", "n2"].map(node).into(),
        kms_record: None,
        former_members: Vec::new(),
        reported_cutovers: ReportedCutovers::default(),
        canaries: Some(canaries),
        encrypts_itself: true,
        evidence: None,
    };
    audit(&subject).unwrap()
}

fn verdicts(audit: &Audit) -> Vec<(&str, Verdict)> {
    let verdicts = audit.invariants.iter().filter(|one| one.id != "CONV");
    verdicts.map(|one| (&*one.id, one.verdict)).collect()
}

/// Generates bytes that look like ciphertext.
pub fn sealed(length: usize) -> Vec<u8> {
    let mut state = 1_u64;
    let mut next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 56) as u8
    };
    (0..length).map(|_| next()).collect()
}

#[test]
fn large_enough_encrypted_files_are_valid() {
    let audit = audited(&sealed(4_000));
    let valid = [
        ("ENC-PLAIN", Verdict::Valid),
        ("SELF-NONEMPTY", Verdict::Valid),
    ];
    assert_eq!(verdicts(&audit), valid, "{audit}");
    assert!(audit.gaps.is_empty(), "{audit}");
}

#[test]
fn finds_and_locates_plaintext_value() {
    let text = Canary::of_seed(3).text(1, 17);
    let audit = audited(&[&sealed(4_000), text.as_bytes(), &sealed(100)].concat());
    let plain = audit.invariant("ENC-PLAIN").unwrap();
    assert_eq!(plain.verdict, Verdict::Violated, "{audit}");
    let found = &plain.findings[0];
    assert_eq!(found.anomaly, "canary-in-the-clear");
    assert_eq!(found.location.key, Some(1));
    let file = found.location.file.as_deref().unwrap();
    assert!(file.ends_with("n1/msgs/1.blk"), "{file}");
}

#[test]
fn too_small_files_are_inconclusive() {
    let audit = audited(&sealed(700));
    let open = [
        ("ENC-PLAIN", Verdict::Inconclusive),
        ("SELF-NONEMPTY", Verdict::Inconclusive),
    ];
    assert_eq!(verdicts(&audit), open, "{audit}");
}

//! Tests with the envelope listings, key versions and secrets that a store file provides.

use std::fs;

use keyquake_audit::nonces::{NonceRegistry, NonceSet};
use keyquake_audit::{
    Audit, Canaries, Canary, ClearAllowed, Collection, ConfirmedRotation, NodeCopy, NodePaths,
    ReportedCutovers, RunEvidence, Subject, Verdict, audit,
};
use keyquake_record::{ReportedVersion, StoreKeys, StoredListing};
use tempfile::TempDir;

const SECOND: u64 = 1_000_000_000;
const NODES: [&str; 2] = ["n1", "n2"];
const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

/// A key version, a nonce and a digest.
type Line = (u32, u8, u8);

struct Run {
    dir: TempDir,
    evidence: RunEvidence,
    keys: StoreKeys,
}

fn report(node: &str, pid: u32, version: u32, is_final: bool) -> ReportedVersion {
    ReportedVersion {
        node: node.to_owned(),
        pid,
        version,
        is_final,
        ..ReportedVersion::default()
    }
}

impl Run {
    /// Returns a run that rotates to version 2. The nodes have `baseline` once they have settled, and later also `later`.
    fn new(baseline: [&[Line]; 2], later: [&[Line]; 2]) -> Run {
        let versions =
            [1, 2].map(|version| NODES.map(|node| report(node, 1, version, version == 2)));
        let mut run = Run {
            dir: tempfile::tempdir().unwrap(),
            evidence: RunEvidence::default(),
            keys: StoreKeys {
                secrets: vec![("encryption key 1".to_owned(), KEY.to_owned())],
                versions: Some(versions.concat()),
                ..StoreKeys::default()
            },
        };
        for (collection, disks) in [(Some(0), baseline), (Some(1), later), (None, [&[][..]; 2])] {
            let name =
                collection.map_or("final".to_owned(), |position: usize| position.to_string());
            for (node, lines) in NODES.into_iter().zip(disks) {
                let line = |(key, nonce, digest): &Line| {
                    format!(
                        r#"{{"location":"row {digest}","key_id":{key},"nonce":"{nonce:048x}","digest":"{digest:02x}"}}"#
                    ) + "\n"
                };
                let (dir, file) = (
                    format!("{name}/data/{node}"),
                    format!("{name}-{node}.jsonl"),
                );
                run.write(&file, String::from_iter(lines.iter().map(line)));
                run.write(&format!("{dir}/table"), [0xaa; 200]);
                let node = node.to_owned();
                run.listings().push(StoredListing {
                    node,
                    collection,
                    dir,
                    file,
                    lines: 2,
                    error: None,
                });
            }
            let Some(position) = collection else { continue };
            let copy = |node: &str| NodeCopy {
                node: node.to_owned(),
                raft_id: node.to_owned(),
                folder: name.clone(),
                time_ns: position as u64 * 10 * SECOND,
                pid: Some(1),
                ..NodeCopy::default()
            };
            run.evidence.index.collections.push(Collection {
                nodes: NODES.map(copy).into(),
                key_version: (position == 0).then_some(2),
                ..Collection::default()
            });
        }
        run
    }

    /// Returns a run in which n2 receives an old ciphertext of n1 late, and n1 writes `later`.
    fn writing(later: Line) -> Run {
        Run::new(
            [&[(1, 1, 1), (2, 1, 2)], &[(2, 1, 2)]],
            [&[later], &[(1, 1, 1)]],
        )
    }

    fn clean() -> Run {
        Run::writing((2, 3, 3))
    }

    fn listings(&mut self) -> &mut Vec<StoredListing> {
        self.keys.listings.get_or_insert_default()
    }

    fn write(&self, file: &str, bytes: impl AsRef<[u8]>) {
        let path = self.dir.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    fn audit(&self) -> Audit {
        let mut canaries = Canaries::new(Canary::of_seed(3));
        for key in [1, 2] {
            canaries.plant(key, 7, ClearAllowed::Nowhere);
            canaries.must_be_there(key, 7);
        }
        let mut evidence = self.evidence.clone();
        evidence.dir = self.dir.path().to_owned();
        evidence.index.store_keys = Some(self.keys.clone());
        let node = |name: &str| NodePaths {
            name: name.to_owned(),
            data_dir: self.dir.path().join("final/data").join(name),
            sidecar: None,
            logs: Vec::new(),
        };
        let subject = Subject {
            kek: None,
            kms_record: None,
            nodes: NODES.map(node).into(),
            former_members: Vec::new(),
            reported_cutovers: ReportedCutovers::default(),
            canaries: Some(canaries),
            encrypts_itself: true,
            evidence: Some(evidence),
        };
        audit(&subject).unwrap()
    }

    #[track_caller]
    fn assert_finds(&self, anomalies: &[&str]) {
        let audit = self.audit();
        let found = audit.invariants.iter().flat_map(|one| &one.findings);
        assert_eq!(
            Vec::from_iter(found.map(|one| &*one.anomaly)),
            anomalies,
            "{audit}"
        );
        assert_eq!(
            audit.verdict == Verdict::Valid,
            anomalies.is_empty(),
            "{audit}"
        );
    }

    #[track_caller]
    fn assert_inconclusive(&self, id: &str, reason: &str) {
        let audit = self.audit();
        let result = audit.invariant(id).unwrap();
        assert!(
            result.verdict == Verdict::Inconclusive && result.reason.contains(reason),
            "{audit}"
        );
    }
}

#[test]
fn replicated_ciphertexts_are_neither_reused_nor_new() {
    Run::clean().assert_finds(&[]);
    let audit = Run::clean().audit();
    let counts = audit
        .invariants
        .iter()
        .map(|one| (&*one.id, one.exercised.unwrap()));
    let expected = [
        ("ENC-PLAIN", 2),
        ("ENC-NONCE", 3),
        ("ENC-KEYS-SECRET", 1),
        ("ENC-ROTATE", 1),
        ("SELF-NONEMPTY", 2),
    ];
    assert_eq!(Vec::from_iter(counts), expected);
}

#[test]
fn nonce_reuse_is_a_finding_unless_a_fault_corrupted_data() {
    let mut run = Run::writing((2, 1, 3));
    run.assert_finds(&["nonce-reused"]);
    run.evidence.corrupted_ns = Some(SECOND);
    run.assert_finds(&[]);
    for id in ["ENC-NONCE", "ENC-ROTATE"] {
        assert_eq!(
            run.audit().invariant(id).unwrap().unchecked,
            ["4 of 6 disk copies (a fault had corrupted data)"]
        );
    }
}

#[test]
fn only_a_restarted_node_may_use_an_old_key() {
    let mut run = Run::writing((1, 3, 3));
    run.assert_finds(&["old-key-used"]);
    run.evidence.index.collections[1].nodes[0].pid = Some(2);
    run.assert_finds(&[]);
}

#[test]
fn a_late_flush_differs_from_a_rotation_without_effect() {
    let mut run = Run::new([&[(1, 1, 1)], &[]], [&[(1, 2, 2)], &[]]);
    run.assert_finds(&[]);
    assert!(
        run.audit()
            .invariant("ENC-ROTATE")
            .unwrap()
            .is_unexercised()
    );
    run.evidence.acknowledged_ns = vec![SECOND; 25];
    run.assert_finds(&["old-key-used"]);
}

#[test]
fn the_version_may_decrease_only_briefly_after_a_restart() {
    let regressed = &["key-version-goes-back"][..];
    for (pid, fault_free_ns, anomalies) in [
        (1, 0, regressed),
        (2, SECOND, &[][..]),
        (2, 5 * SECOND, regressed),
    ] {
        let mut run = Run::clean();
        let older = ReportedVersion {
            fault_free_ns,
            ..report("n1", pid, 1, false)
        };
        run.keys.versions.as_mut().unwrap().push(older);
        run.assert_finds(anomalies);
    }
}

#[test]
fn a_confirmed_rotation_must_not_be_lost() {
    let regressed = &["key-version-goes-back"][..];
    for (versions, anomalies) in [
        (vec![2], &[][..]),
        (vec![2, 2], regressed),
        (vec![2, 3], regressed),
    ] {
        let mut run = Run::clean();
        for (time, version) in (0..).zip(versions) {
            let node = "n1".to_owned();
            run.evidence.rotations.push(ConfirmedRotation {
                node,
                started_ns: time,
                confirmed_ns: time,
                version,
            });
        }
        run.assert_finds(anomalies);
    }
}

#[test]
fn finds_keys_and_values_that_only_a_copy_holds() {
    for (bytes, anomaly) in [
        (KEY.as_bytes().to_vec(), "key-in-the-clear"),
        (Vec::from_iter(0..32), "key-in-the-clear"),
        (
            Canary::of_seed(3).text(1, 7).as_bytes().to_vec(),
            "canary-in-the-clear",
        ),
    ] {
        let run = Run::clean();
        run.write("0/data/n2/tmp", bytes);
        run.assert_finds(&[anomaly]);
    }
}

#[test]
fn unusable_listings_are_inconclusive() {
    let check = |reason: &str, damage: fn(&mut Run)| {
        let mut run = Run::clean();
        damage(&mut run);
        run.assert_inconclusive("ENC-NONCE", reason);
        run.assert_inconclusive("ENC-ROTATE", reason);
    };
    check("failed on 0/data/n1: timed out", |run| {
        run.listings()[0].error = Some("timed out".to_owned())
    });
    check("invalid line", |run| run.write("0-n1.jsonl", "Traceback"));
    check("`nonce` must", |run| {
        run.write(
            "0-n1.jsonl",
            r#"{"location":"","key_id":1,"nonce":"","digest":"00"}"#,
        )
    });
    check("too few", |run| {
        run.listings().iter_mut().for_each(|one| one.lines = 1)
    });
    check("ended before", |run| run.listings().clear());
}

#[test]
fn unusable_versions_and_secrets_are_inconclusive() {
    let mut run = Run::clean();
    run.keys.versions = Some(vec![report("n1", 1, 7, true)]);
    run.assert_inconclusive("ENC-ROTATE", "number the keys differently");
    (run.keys.versions, run.keys.version_error) = (Some(Vec::new()), Some("403".to_owned()));
    run.assert_inconclusive("ENC-ROTATE", "403");
    run.keys.secrets[0].1.truncate(20);
    run.assert_inconclusive("ENC-KEYS-SECRET", "too short");
}

#[test]
fn comparing_no_nonces_with_earlier_runs_is_inconclusive() {
    let mut run = Run::clean();
    run.keys.listings = None;
    run.assert_finds(&[]);
    let mut registry = NonceRegistry::open(&run.dir.path().join("nonces")).unwrap();
    let mut audit = run.audit();
    audit
        .add_to(&mut registry, "run", &NonceSet::default())
        .unwrap();
    assert_eq!(audit.verdict, Verdict::Inconclusive, "{audit}");
}

/// The fixture is the state of a throwaway Vault 2.0.1 node after one rotation. A Python script decrypted its keys.
#[test]
fn searches_for_the_keys_that_the_unseal_key_unlocks() {
    const UNSEAL_KEY: &str = "3510edcb9109fd05e6fe1019e49745ccf9959751851fc4e1cb6fc206af57de61";
    let packed: &[u8] = include_bytes!("../fixtures/vault/rotated.db.zst");
    let mut run = Run::clean();
    run.write("final/data/n1/vault.db", zstd::decode_all(packed).unwrap());
    let unchecked = |run: &Run| {
        run.audit()
            .invariant("ENC-KEYS-SECRET")
            .unwrap()
            .unchecked
            .len()
    };
    assert_eq!(unchecked(&run), 1);
    run.keys.secrets[0].1 = UNSEAL_KEY.to_owned();
    assert_eq!(unchecked(&run), 0);
    run.assert_finds(&[]);
    for (name, hex) in [
        (
            "root key",
            "527faf3a8a60a30d5e0c53e17dcf219f06b35f9cf0327ad81c3d5312d5b67d04",
        ),
        (
            "barrier key 2",
            "457d8e80a24bbcb13d4fe1798a2f01c7eed0ea04c8a78efb19934b4c0b6b0f73",
        ),
    ] {
        run.write("final/data/n2/dump", hex);
        run.assert_finds(&["key-in-the-clear"]);
        assert!(run.audit().to_string().contains(name));
    }
}

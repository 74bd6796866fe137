//! Tests the detection of files that were replaced by an older version from the same node.
//!
//! All envelopes and checksums in such a file are valid. The audit must detect it from earlier copies, the log and
//! the engine's manifest, and distinguish it from legal store behavior.

use std::fs;
use std::path::Path;

use keyquake_audit::{Audit, EvidenceIndex, NodeProcess, RunEvidence, Verdict, audit};

use crate::elastickv::{Real, TABLE};
use crate::evidence::{self, anomalies, audited, collected, copy, copy_dir, evidence, registered};
use crate::fixture::{Disks, EPOCH, NODE_IDS, NODES, VALUES, log_key, nonce, row_key};

/// The timestamp of the copies that [`copy`] makes.
const COPIED_NS: u64 = 500_000_000;
const APPLIED: &str = "_meta_applied_index";

fn load(node: &str, started_ns: u64) -> NodeProcess {
    NodeProcess {
        node: node.to_owned(),
        begun_ns: started_ns,
        ..evidence::load()
    }
}

/// Returns the CONV anomalies, after asserting that no other invariant is violated.
fn only(audit: &Audit) -> Vec<String> {
    let mut others = audit.invariants.iter().filter(|one| one.id != "CONV");
    assert!(others.all(|one| one.findings.is_empty()), "{audit}");
    anomalies(audit, "CONV")
}

fn put(from: &Path, to: &Path) {
    if to.is_dir() {
        fs::remove_dir_all(to).unwrap();
    }
    copy_dir(from, to);
}

/// Returns two versions of a row, written at `index` and at 88.
fn versions(disks: &Disks, index: u64) -> [(Vec<u8>, Vec<u8>); 2] {
    [index, 88].map(|at| {
        let user = &row_key(index)[..row_key(index).len() - 8];
        let key = [user, &(!at).to_be_bytes()].concat();
        let value = disks.sealed_row(index, &key, nonce(NODE_IDS[1], EPOCH, 5000 + at));
        (key, value)
    })
}

#[test]
fn detects_state_rollback_unless_node_restarted() {
    for (started_ns, expected) in [
        (0, &["state-went-back"][..]),
        // The new process may not yet have opened its files when they were copied.
        (COPIED_NS - 1, &[]),
        (COPIED_NS + 1, &[]),
    ] {
        let disks = registered();
        let older = disks.dir.path().join("older");
        disks.edit_table("n2", |rows| {
            (81..=VALUES).for_each(|index| rows.remove(row_key(index)).unwrap());
            rows.insert(APPLIED, 80_u64.to_le_bytes()).unwrap();
        });
        let state = disks.data_dir("n2").join("fsm.db");
        put(&state, &older);
        put(&disks.data_dir("n1").join("fsm.db"), &state);
        let mut evidence = evidence();
        // On a slow host, the files can stay those of the old process for any length of time.
        let mut unchanged = copy(&disks, "n2", "2", false);
        unchanged.nodes[0].time_ns = 20 * COPIED_NS;
        evidence.index.collections = vec![copy(&disks, "n2", "1", true), unchanged];
        evidence.index.loads = vec![
            load("n2", 0),
            load("n2", started_ns),
            load("n1", COPIED_NS + 9),
        ];
        put(&older, &state);
        let audit = audited(&disks, evidence.clone());
        assert_eq!(only(&audit), expected, "{audit}");
        // A rollback is not a violation if the plan itself restored the older files.
        evidence.tampered.insert("n2".to_owned(), COPIED_NS + 1);
        let audit = audited(&disks, evidence.clone());
        assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
        // Without process records for the node, a restart cannot be ruled out.
        evidence.tampered.clear();
        evidence.index.loads = vec![load("n1", 0)];
        let audit = audited(&disks, evidence);
        assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    }
}

#[test]
fn detects_row_rollback_even_after_restart() {
    for (before, after, expected) in [
        // A newer version is followed by an older one.
        (Some(1), Some(0), "row-went-back"),
        // A deleted row reappears.
        (None, Some(0), "row-came-back"),
    ] {
        let disks = registered();
        let [old, new] = versions(&disks, 45);
        let set = |version: Option<usize>| {
            for node in NODES {
                disks.edit_table(node, |rows| {
                    rows.remove(&*old.0).unwrap();
                    rows.remove(&*new.0).unwrap();
                    let version = version.map(|at| [&old, &new][at]);
                    if let Some((key, value)) = version {
                        rows.insert(&**key, &**value).unwrap();
                    }
                });
            }
        };
        let mut evidence = evidence();
        set(before);
        evidence.index.collections = vec![copy(&disks, "n2", "1", true)];
        evidence.index.loads = vec![load("n2", COPIED_NS + 7)];
        set(after);
        let audit = audited(&disks, evidence.clone());
        assert_eq!(only(&audit), [expected], "{audit}");
        assert_eq!(
            audit.invariant("CONV").unwrap().findings[0]
                .location
                .node
                .as_deref(),
            Some("n2")
        );
        // The same two versions in the reverse order (older, then newer) are legal.
        set(before);
        let mut forth = evidence.clone();
        put(
            &disks.data_dir("n2").join("fsm.db"),
            &disks.dir.path().join("kept"),
        );
        set(Some(0));
        forth.index.collections = vec![copy(&disks, "n2", "2", true)];
        set(before);
        let audit = audited(&disks, forth);
        assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    }
}

/// Encodes a reference store command as the protobuf `single { set { key, value } }` or `single { del }`.
fn command(op: u8, key: &str) -> Vec<u8> {
    let field = |tag: u8, bytes: &[u8]| [&[tag << 3 | 2, bytes.len() as u8], bytes].concat();
    let mut arguments = field(1, key.as_bytes());
    if op == SET {
        arguments.extend(field(2, b"any"));
    }
    [&[0][..], &field(1, &field(op, &arguments))].concat()
}

const SET: u8 = 4;
const DEL: u8 = 6;

#[test]
fn detects_rollback_on_all_nodes_from_log() {
    let disks = registered();
    let log = |op: u8, first_sent: Option<u64>| {
        for node in NODES {
            disks.edit_log(node, |rows| {
                if let Some(index) = first_sent {
                    // The log is not yet encrypted at this index.
                    let entry = disks.entry(index, &command(op, "k45"));
                    rows.insert(log_key(index), entry).unwrap();
                }
                for index in 85..=VALUES {
                    let of = if index == 88 { 45 } else { index };
                    let payload = command(if index == 88 { op } else { SET }, &format!("k{of}"));
                    let sealed = disks.sealed_payload(
                        &payload,
                        nonce(NODE_IDS[1], EPOCH, 7000 + 100 * u64::from(op) + index),
                    );
                    rows.insert(log_key(index), disks.entry(index, &sealed))
                        .unwrap();
                }
            });
        }
    };
    let state = |version: Option<usize>| {
        let all = versions(&disks, 45);
        for node in NODES {
            disks.edit_table(node, |rows| {
                rows.remove(row_key(88)).unwrap();
                all.iter().for_each(|(key, _)| rows.remove(&**key).unwrap());
                if let Some((key, value)) = version.map(|at| &all[at]) {
                    rows.insert(&**key, &**value).unwrap();
                }
            });
        }
    };
    for (op, version, first_sent, expected) in [
        (SET, Some(1), None, &[][..]),
        (SET, Some(0), None, &["row-not-as-logged"]),
        (SET, None, None, &["row-not-as-logged"]),
        (DEL, None, None, &[]),
        (DEL, Some(0), None, &["row-not-as-logged"]),
        // The command was retried and deduplicated, so the row from its first attempt is correct.
        (SET, Some(0), Some(45), &[]),
        // A row written between the first attempt and the deduplicated retry is correct too.
        (SET, Some(0), Some(40), &[]),
        (SET, None, Some(45), &["row-not-as-logged"]),
    ] {
        log(op, first_sent);
        state(version);
        let mut subject = disks.subject();
        // The values in this log are not canaries.
        subject.canaries = None;
        let audit = audit(&subject).unwrap();
        assert_eq!(only(&audit), expected, "{op} {version:?}: {audit}");
        let found = audit
            .findings_total
            .get("CONV")
            .copied()
            .unwrap_or_default();
        assert_eq!(found, 3 * expected.len() as u64, "{audit}");
    }
}

#[test]
fn detects_log_rollback() {
    let disks = registered();
    let mut evidence = evidence();
    evidence.index.collections = vec![copy(&disks, "n3", "1", true)];
    evidence.index.loads = vec![load("n3", COPIED_NS + 7)];
    disks.edit_log("n3", |rows| {
        (VALUES - 9..=VALUES + 1).for_each(|index| rows.remove(log_key(index)).unwrap());
    });
    let audit = audited(&disks, evidence.clone());
    assert_eq!(only(&audit), ["log-went-back"], "{audit}");
    // If the state is rolled back too, only the earlier copy reveals the rollback.
    disks.edit_table("n3", |rows| {
        (70..=VALUES).for_each(|index| rows.remove(row_key(index)).unwrap());
        rows.insert(APPLIED, 69_u64.to_le_bytes()).unwrap();
    });
    let both = audited(&disks, evidence);
    assert_eq!(only(&both), ["log-went-back"], "{both}");
    assert_eq!(disks.audit().verdict, Verdict::Valid);
}

#[test]
fn running_node_may_install_snapshot_before_updating_log() {
    for (is_down, expected) in [(false, &[][..]), (true, &["log-went-back"])] {
        let disks = registered();
        disks.edit_log("n3", |rows| {
            (VALUES - 9..=VALUES + 1).for_each(|index| rows.remove(log_key(index)).unwrap());
        });
        disks.edit_table("n3", |rows| {
            rows.insert(APPLIED, VALUES.to_le_bytes()).unwrap()
        });
        let mut evidence = evidence();
        evidence.index.collections = vec![copy(&disks, "n3", "1", is_down)];
        for dir in ["wal", "fsm.db"] {
            put(
                &disks.data_dir("n1").join(dir),
                &disks.data_dir("n3").join(dir),
            );
        }
        assert_eq!(anomalies(&audited(&disks, evidence), "CONV"), expected);
    }
}

/// Copies the real node's disk, applies `change`, and audits the result with the earlier copy as evidence.
fn of_real(real: &Real, change: impl FnOnce(&Real), started_ns: u64) -> Audit {
    let mut subject = real.subject();
    let dir = real.dir.path().join("copy");
    copy_dir(&real.path(""), &dir.join("data/n1"));
    let sidecar = dir.join("keys/sidecar.json");
    fs::create_dir_all(dir.join("keys")).unwrap();
    fs::copy(real.dir.path().join("sidecar.json"), sidecar).unwrap();
    subject.evidence = Some(RunEvidence {
        index: EvidenceIndex {
            collections: vec![collected("n1", &dir, true)],
            loads: vec![load("n1", started_ns)],
            ..EvidenceIndex::default()
        },
        ..RunEvidence::default()
    });
    change(real);
    audit(&subject).unwrap()
}

const OTHER_TABLE: &str = "fsm.db/000014.sst";
const MARKER: &str = "fsm.db/marker.manifest.000006.MANIFEST-000025";

#[test]
fn detects_swapped_table_from_manifest() {
    let intact = of_real(&Real::intact(), |_| {}, 0);
    assert!(anomalies(&intact, "CONV").is_empty(), "{intact}");
    // Overwrite each table with the other. The resulting file is intact, but does not match the manifest.
    for (from, to) in [(OTHER_TABLE, TABLE), (TABLE, OTHER_TABLE)] {
        let real = Real::intact();
        fs::copy(real.path(from), real.path(to)).unwrap();
        let audit = audit(&real.subject()).unwrap();
        let found = anomalies(&audit, "CONV");
        assert_eq!(found, ["table-not-as-listed"], "{to}: {audit}");
        let open = anomalies(&audit, "ENC-OPEN");
        assert!(open.is_empty(), "{audit}");
    }
}

#[test]
fn detects_manifest_rollback() {
    let older = |real: &Real| {
        let marker = real.path("fsm.db/marker.manifest.000005.MANIFEST-000021");
        fs::rename(real.path(MARKER), marker).unwrap();
    };
    let audit = of_real(&Real::intact(), older, 0);
    let found = anomalies(&audit, "CONV");
    println!("{found:?}");
    assert!(found.contains(&"manifest-went-back".to_owned()), "{audit}");
}

#[test]
fn older_table_log_is_state_rollback() {
    let shorter = |real: &Real| {
        real.edit("fsm.db/000026.log", |bytes| bytes.truncate(bytes.len() / 2));
    };
    for (started_ns, expected) in [(0, &["state-went-back"][..]), (COPIED_NS + 1, &[])] {
        let audit = of_real(&Real::intact(), shorter, started_ns);
        assert_eq!(anomalies(&audit, "CONV"), expected, "{audit}");
    }
}

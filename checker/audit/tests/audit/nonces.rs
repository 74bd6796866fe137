//! Tests what the nonce registry retains and which files it rejects.

use std::fs;
use std::path::Path;

use keyquake_audit::nonces::{KeyFingerprint, NonceRegistry, NonceSet, Pair, RegistryError};
use keyquake_audit::{Audit, Location, Place, Verdict, audit_with_nonces};

use crate::fixture::{Disks, EPOCH, NODE_IDS, STORAGE_KEY, nonce, row_key};

fn location(node: &str) -> Location {
    let path = format!("{node}/fsm.db");
    Location::new(node, Place::Tables, Path::new(&path)).index(7)
}

fn pair(key: &KeyFingerprint, count: u64) -> Pair {
    Pair {
        key: *key,
        key_id: 7,
        nonce: nonce(NODE_IDS[0], EPOCH, count),
    }
}

/// Returns a nonce set with one nonce for each counter value in `counts`. All have the same key and GCM tag.
fn set(key: &KeyFingerprint, counts: impl IntoIterator<Item = u64>, tag: u8) -> NonceSet {
    let mut set = NonceSet::default();
    for count in counts {
        assert_eq!(
            set.see(pair(key, count), [tag; 16], || location("n1")),
            None
        );
    }
    set
}

fn key(byte: u8) -> KeyFingerprint {
    KeyFingerprint::of(&[byte; 32])
}

/// Opens the registry again after it was closed.
fn reopened(path: &Path) -> NonceRegistry {
    NonceRegistry::open(path).unwrap()
}

#[test]
fn detects_reuse_across_runs() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nonces");
    let (ours, other) = (key(1), key(2));
    let first = reopened(&path)
        .add("monday", &set(&ours, 1..=100, 1))
        .unwrap();
    assert_eq!((first.new, first.known, first.reuses.len()), (100, 0, 0));

    // Another cluster has a different key with the same ID, so its nonces are not reuses.
    let second = reopened(&path)
        .add("tuesday", &set(&other, 1..=100, 2))
        .unwrap();
    assert_eq!((second.new, second.reuses.len()), (100, 0));
    // Simulate the first cluster after a restore from backup. It has the same envelopes as before and some new ones,
    // and it reuses one nonce.
    let mut restored = set(&ours, 51..=140, 1);
    restored.see(pair(&ours, 33), [9; 16], || location("n3"));
    let mut registry = reopened(&path);
    let third = registry.add("wednesday", &restored).unwrap();
    assert_eq!((third.new, third.known), (40, 50));
    let [reuse] = &third.reuses[..] else {
        panic!("{third:?}");
    };
    assert_eq!(reuse.pair, pair(&ours, 33));
    let seen: Vec<_> = reuse.seen.iter().map(ToString::to_string).collect();
    let expected = [
        "run monday, n1 tables, n1/fsm.db",
        "run wednesday, n3 tables, n3/fsm.db",
    ];
    assert_eq!(seen, expected);
    assert_eq!(registry.pairs().unwrap(), 240);
    drop(registry);

    // After reopening, the registry reports the reuse only for the affected key, and adding the same set again changes
    // nothing.
    let mut registry = reopened(&path);
    assert_eq!(registry.reuses_under([ours]).unwrap(), third.reuses);
    assert_eq!(registry.reuses_under([other, key(3)]).unwrap(), []);
    assert_eq!(registry.reuses().unwrap(), third.reuses);
    let again = registry.add("wednesday", &restored).unwrap();
    assert_eq!(
        (again.new, again.known, registry.pairs().unwrap()),
        (0, 91, 240)
    );
    assert_eq!(registry.reuses().unwrap(), third.reuses);
}

#[test]
fn records_all_occurrences_of_reuse_within_run() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nonces");
    let ours = key(1);
    let mut worn = set(&ours, 1..=3, 1);
    for (tag, node) in [(4, "n2"), (5, "n3"), (4, "n3")] {
        let reuse = worn.see(pair(&ours, 2), [tag; 16], || location(node));
        let expected = (tag, node) != (4, "n3");
        assert_eq!(reuse.is_some(), expected, "{tag} {node}");
    }
    assert_eq!((worn.len(), worn.reuses().len()), (3, 2));
    let mut registry = reopened(&path);
    let added = registry.add("one", &worn).unwrap();
    assert_eq!((added.new, added.reuses.len()), (3, 1));
    let nodes: Vec<_> = added.reuses[0].seen.iter().map(|seen| &seen.node).collect();
    assert_eq!(nodes, ["n1", "n2", "n3"]);
    // Simulate a store that never increments its counter. The number of recorded tags stays bounded.
    let mut stuck = NonceSet::default();
    for tag in 10..200 {
        stuck.see(pair(&ours, 2), [tag; 16], || location("n1"));
    }
    registry.add("two", &stuck).unwrap();
    assert_eq!(registry.reuses().unwrap()[0].seen.len(), 8);
}

#[test]
fn rejects_concurrent_open_and_foreign_files() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nonces");
    let registry = reopened(&path);
    let Err(error) = NonceRegistry::open(&path) else {
        panic!("opened twice");
    };
    assert!(matches!(error, RegistryError::Locked { .. }), "{error}");
    assert!(
        error.to_string().contains("in use by another process"),
        "{error}"
    );
    drop(registry);
    reopened(&path);

    let wrong = dir.path().join("wrong");
    for bytes in [&b"a letter"[..], &[0; 5000], &[0xff; 100_000]] {
        fs::write(&wrong, bytes).unwrap();
        let error = NonceRegistry::open(&wrong).err().unwrap();
        assert!(
            matches!(error, RegistryError::NotARegistry { .. }),
            "{error}"
        );
        assert!(fs::read(&wrong).unwrap() == bytes, "the file was modified");
    }
    fs::remove_file(&wrong).unwrap();
    let table = redb::TableDefinition::<u64, u64>::new("accounts");
    let other = redb::Database::create(&wrong).unwrap();
    let writing = other.begin_write().unwrap();
    writing.open_table(table).unwrap().insert(1, 1).unwrap();
    writing.commit().unwrap();
    drop(other);
    for (path, text) in [
        (wrong.as_path(), "its tables are accounts"),
        (dir.path(), "a directory"),
    ] {
        let error = NonceRegistry::open(path).err().unwrap();
        assert!(
            matches!(error, RegistryError::NotARegistry { .. }),
            "{error}"
        );
        assert!(error.to_string().contains(text), "{error}");
    }
    let error = NonceRegistry::open(&dir.path().join("no/such"))
        .err()
        .unwrap();
    assert!(matches!(error, RegistryError::Open { .. }), "{error}");
}

/// Adds `set` to the registry at `path`, and returns the audit with its updated ENC-NONCE verdict.
fn check_with_registry(mut audit: Audit, path: &Path, run: &str, set: &NonceSet) -> Audit {
    let mut registry = reopened(path);
    audit.add_to(&mut registry, run, set).unwrap();
    audit
}

#[test]
fn checks_nonces_across_audits_of_one_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("nonces");
    let disks = Disks::intact();
    let run_audit = |set: &mut NonceSet| audit_with_nonces(&disks.subject(), set).unwrap();
    let mut early = NonceSet::default();
    let audit = check_with_registry(run_audit(&mut early), &path, "early", &early);
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    let reason = &audit.invariant("ENC-NONCE").unwrap().reason;
    assert!(reason.contains("earlier run"), "{reason}");

    // Overwrite a value while reusing its nonce, so that the original envelope disappears.
    let index = 80;
    let reused = disks.sealed_row(index + 1, &row_key(index), nonce(NODE_IDS[1], EPOCH, index));
    fs::remove_file(disks.snapshot_path("n2")).unwrap();
    disks.edit_table("n2", |rows| {
        rows.insert(row_key(index), reused).unwrap();
    });
    let journal = run_audit(&mut NonceSet::default());
    let verdict = journal.invariant("ENC-NONCE").unwrap().verdict;
    assert_eq!(
        verdict,
        Verdict::Violated,
        "the journal has both: {journal}"
    );
    disks.rebuild_table("n2");
    let alone = run_audit(&mut NonceSet::default());
    assert_eq!(
        alone.invariant("ENC-NONCE").unwrap().verdict,
        Verdict::Valid,
        "a single audit cannot see the reuse: {alone}"
    );

    // Audits that share a nonce set with the earlier audit detect the reuse, and every later audit reports it again.
    let remembered = [run_audit(&mut early), run_audit(&mut early)];
    // The registry detects the reuse even if the two audits have separate nonce sets.
    let mut late = NonceSet::default();
    let audit = run_audit(&mut late);
    let late_audit = check_with_registry(audit, &path, "late", &late);
    let mut later = NonceSet::default();
    let audit = run_audit(&mut later);
    let again = check_with_registry(audit, &path, "late", &later);
    for audit in remembered.iter().chain([&late_audit, &again]) {
        let nonces = audit.invariant("ENC-NONCE").unwrap();
        assert_eq!(nonces.verdict, Verdict::Violated, "{audit}");
        assert_eq!(audit.findings_total["ENC-NONCE"], 1, "{audit}");
        assert_eq!(nonces.findings[0].anomaly, "nonce-reused");
        assert_eq!(audit.verdict, Verdict::Violated);
        let message = nonces.findings[0].to_string();
        assert!(
            message.contains("n2") && message.contains("count 80"),
            "{message}"
        );
        assert!(message.contains(&format!("key {STORAGE_KEY}")), "{message}");
    }
    let message = late_audit.to_string();
    assert!(
        message.contains("run early") && message.contains("run late"),
        "{message}"
    );
}

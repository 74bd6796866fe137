//! Tests with the disk of a real single-node elastickv (commit d9a031d0) from `fixtures/elastickv`, both intact and
//! corrupted.
//!
//! The node went through plaintext writes, phase 1, a rotation, a kill, phase 2, another rotation, another kill, and
//! a snapshot after both cutovers.

use std::fs;
use std::path::{Path, PathBuf};

use elle_rs::history::file::load;
use keyquake_audit::{
    Audit, Canaries, Canary, ClearAllowed, NodePaths, Place, ReportedCutovers, Subject, Verdict,
    Violation, audit,
};
use tempfile::TempDir;

use crate::fixture::bytes_below;

pub const TABLE: &str = "fsm.db/000020.sst";
const TABLE_LOG: &str = "fsm.db/000026.log";
const MANIFEST: &str = "fsm.db/MANIFEST-000025";
const LOG: &str = "wal/0000000000000000-0000000000000000.wal";
const SNAPSHOT: &str = "fsm-snap/000000000000006f.fsm";
const POINTER: &str = "snap/0000000000000004-000000000000006f.snap";
/// The seed of the recorded run.
const SEED: u64 = 7;
const STORAGE_CUTOVER: u64 = 58;
const RAFT_CUTOVER: u64 = 99;

pub struct Real {
    pub dir: TempDir,
}

impl Real {
    pub fn intact() -> Real {
        Real::unpack("elastickv")
    }

    pub fn unpack(fixture: &str) -> Real {
        let dir = tempfile::tempdir().unwrap();
        let packed = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/fixtures")
            .join(fixture);
        for (path, bytes) in bytes_below(&packed) {
            let below = path.strip_prefix(&packed).unwrap().with_extension("");
            let target = dir.path().join(below);
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::write(&target, zstd::stream::decode_all(&bytes[..]).unwrap()).unwrap();
        }
        let kek = dir.path().join("kek");
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        fs::set_permissions(kek, mode).unwrap();
        Real { dir }
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join("n1").join(file)
    }

    pub fn edit(&self, file: &str, edit: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(self.path(file)).unwrap();
        edit(&mut bytes);
        fs::write(self.path(file), bytes).unwrap();
    }

    /// Returns the values that the run wrote. Values written after Raft log encryption was enabled must not appear in
    /// plaintext anywhere.
    fn canaries(&self) -> Canaries {
        let (events, torn) = load(&self.dir.path().join("history.kqh")).unwrap();
        assert_eq!(torn, None);
        let effective = |name: &str| {
            let is_it = |event: &&elle_rs::history::Event| {
                matches!(event, elle_rs::history::Event::Fault(fault)
                    if fault.evidence.contains(name)
                        && fault.step == elle_rs::history::FaultStep::Effective)
            };
            events.iter().find(is_it).unwrap().index()
        };
        let storage = effective("enable-storage-envelope");
        let raft = effective("enable-raft-envelope");
        Canaries::of_history(Canary::of_seed(SEED), &events, |op| {
            match (op.index > storage, op.index > raft) {
                (_, true) => ClearAllowed::Nowhere,
                (true, false) => ClearAllowed::InLog,
                (false, false) => ClearAllowed::Anywhere,
            }
        })
    }

    pub fn subject(&self) -> Subject {
        Subject {
            canaries: Some(self.canaries()),
            ..self.subject_without_history(STORAGE_CUTOVER, RAFT_CUTOVER)
        }
    }

    /// Takes the log indexes of both cutovers.
    pub fn subject_without_history(&self, storage: u64, raft: u64) -> Subject {
        Subject {
            kek: Some(self.dir.path().join("kek")),
            nodes: vec![NodePaths {
                name: "n1".to_owned(),
                data_dir: self.dir.path().join("n1"),
                sidecar: Some(self.dir.path().join("sidecar.json")),
                logs: Vec::new(),
            }],
            kms_record: None,
            former_members: Vec::new(),
            reported_cutovers: ReportedCutovers {
                storage: Some(storage),
                raft: Some(raft),
            },
            canaries: None,
            encrypts_itself: false,
            evidence: None,
        }
    }

    fn audit(&self) -> Audit {
        audit(&self.subject()).unwrap()
    }
}

pub fn findings(audit: &Audit) -> Vec<&Violation> {
    let all = audit.invariants.iter();
    all.flat_map(|one| &one.findings).collect()
}

#[test]
fn decrypts_all_envelopes_and_finds_all_canaries() {
    let real = Real::intact();
    let before = bytes_below(real.dir.path());
    let audit = real.audit();
    assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
    assert!(audit.gaps.is_empty() && audit.cuts.is_empty(), "{audit}");
    assert!(
        before == bytes_below(real.dir.path()),
        "the audit modified a file"
    );
    for place in [
        Place::Tables,
        Place::TableLogs,
        Place::Log,
        Place::Snapshots,
    ] {
        let counts = audit.total(place);
        assert!(
            counts.envelopes > 0 && counts.opened == counts.envelopes,
            "{place}: {counts:?}"
        );
        assert_eq!(counts.forbidden_plaintext, 0, "{place}");
    }
    let canaries = audit.canaries.as_ref().unwrap();
    assert!(
        canaries.living > 50 && canaries.living_seen == canaries.living,
        "{audit}"
    );
    assert!(
        canaries.seen_sealed > 50 && canaries.seen_in_bytes > 50,
        "{audit}"
    );
}

#[test]
fn classifies_bit_flip_in_each_file_type() {
    for (file, anomaly) in [
        (TABLE, "table-damaged"),
        (MANIFEST, "table-damaged"),
        (TABLE_LOG, "table-log-damaged"),
        (LOG, "log-damaged"),
        (SNAPSHOT, "snapshot-damaged"),
        (POINTER, "snapshot-damaged"),
    ] {
        let real = Real::intact();
        let length = fs::metadata(real.path(file)).unwrap().len() as usize;
        // The log ends in preallocated zeros, so stay within its used part.
        let at = if file == LOG { length / 3 } else { length / 2 };
        real.edit(file, |bytes| bytes[at] ^= 0x04);
        let audit = real.audit();
        assert_eq!(audit.verdict, Verdict::Violated, "{file}: {audit}");
        let of_file =
            |found: &&&Violation| found.location.file.as_deref() == real.path(file).to_str();
        let found = findings(&audit);
        let damage: Vec<_> = found.iter().filter(of_file).collect();
        assert!(
            damage.iter().any(|found| found.anomaly == anomaly),
            "{file}: {audit}"
        );
        let mut others = audit.invariants.iter().filter(|one| one.id != "ENC-OPEN");
        assert!(others.all(|one| one.findings.is_empty()), "{file}: {audit}");
    }
}

#[test]
fn reports_missing_table_and_empty_manifest() {
    let real = Real::intact();
    fs::remove_file(real.path(TABLE)).unwrap();
    let audit = real.audit();
    let found = findings(&audit);
    let named = |found: &&Violation| {
        found
            .explanation
            .contains("000020.sst, but the file is missing")
    };
    assert!(found.iter().any(named), "{audit}");
    real.edit(MANIFEST, Vec::clear);
    let audit = real.audit();
    let found = findings(&audit);
    let named = |found: &&Violation| found.explanation.contains("manifest is empty");
    assert!(found.iter().any(named), "{audit}");
}

/// If the checksum is recomputed after a change, only the envelope's tag reveals the change.
#[test]
fn detects_change_with_recomputed_checksum() {
    let real = Real::intact();
    let audit = real.audit();
    assert!(findings(&audit).is_empty());
    let sidecar = fs::read(real.dir.path().join("sidecar.json")).unwrap();
    let sidecar: serde_json::Value = serde_json::from_slice(&sidecar).unwrap();
    let key = sidecar["active"]["storage"].as_u64().unwrap() as u32;
    let prefix = [&[1, 0], &key.to_be_bytes()[..]].concat();
    real.edit(SNAPSHOT, |bytes| {
        let at = bytes.windows(prefix.len()).rposition(|at| at == prefix);
        // The value is empty, so the tag directly follows the nonce.
        let tag = at.unwrap() + 18;
        bytes[tag] ^= 1;
        let end = bytes.len() - 4;
        let crc = crc32c::crc32c(&bytes[..end]);
        bytes[end..].copy_from_slice(&crc.to_be_bytes());
    });
    let audit = real.audit();
    let found = findings(&audit);
    let anomalies: Vec<_> = found.iter().map(|found| &*found.anomaly).collect();
    // The snapshot pointer still has the old checksum.
    assert_eq!(anomalies, ["snapshot-damaged", "tag-changed"], "{audit}");
}

#[test]
fn torn_tails_are_reported_but_not_findings() {
    let real = Real::intact();
    real.edit(TABLE_LOG, |bytes| bytes.truncate(bytes.len() - 3));
    real.edit(LOG, |bytes| {
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
        bytes.truncate(used - 40);
    });
    let half = real.path("fsm-snap/1234.fsm.tmp");
    let original = fs::read(real.path(SNAPSHOT)).unwrap();
    fs::write(&half, &original[..original.len() / 2]).unwrap();
    fs::write(real.path("fsm.db/000099.sst"), &original[..100]).unwrap();
    let audit = real.audit();
    assert!(findings(&audit).is_empty(), "{audit}");
    for file in [TABLE_LOG, LOG, "fsm-snap/1234.fsm.tmp", "fsm.db/000099.sst"] {
        assert!(
            audit.cuts.iter().any(|cut| cut.contains(file)),
            "{file}: {audit}"
        );
    }
    let intact_opened = Real::intact().audit().total(Place::Snapshots).opened;
    let opened = audit.total(Place::Snapshots).opened;
    assert!(
        opened > intact_opened,
        "the rows of the unfinished snapshot are decrypted too"
    );
}

fn assert_unfinished(real: &Real, file: &str) {
    let audit = real.audit();
    assert!(!has_finding_in(&audit, &real.path(file)), "{audit}");
    assert!(audit.cuts.iter().any(|cut| cut.contains(file)), "{audit}");
}

fn has_finding_in(audit: &Audit, file: &Path) -> bool {
    let mut found = findings(audit).into_iter();
    found.any(|found| found.location.file.as_deref() == file.to_str())
}

#[test]
fn partial_pointer_is_corrupt_only_if_log_records_its_snapshot() {
    const NEXT: &str = "snap/0000000000000004-0000000000000070.snap";
    let real = Real::intact();
    let pointer = fs::read(real.path(POINTER)).unwrap();
    for partial in [&[], &pointer[..20], &vec![0; pointer.len()]] {
        fs::write(real.path(NEXT), partial).unwrap();
        fs::write(real.path(POINTER), partial).unwrap();
        assert_unfinished(&real, NEXT);
        assert!(has_finding_in(&real.audit(), &real.path(POINTER)));
    }
}

#[test]
fn partial_table_is_corrupt_only_if_torn_manifest_lists_it() {
    const NEXT: &str = "fsm.db/000099.sst";
    let real = Real::intact();
    real.edit(MANIFEST, |bytes| bytes.extend_from_within(..10));
    real.edit(TABLE, |bytes| bytes.truncate(100));
    fs::copy(real.path(TABLE), real.path(NEXT)).unwrap();
    assert_unfinished(&real, MANIFEST);
    assert_unfinished(&real, NEXT);
    assert!(has_finding_in(&real.audit(), &real.path(TABLE)));
}

#[test]
fn empty_manifest_of_new_database_is_not_corrupt() {
    const FIRST: &str = "fsm.db/MANIFEST-000001";
    let real = Real::intact();
    let table = fs::read(real.path(TABLE)).unwrap();
    fs::remove_dir_all(real.path("fsm.db")).unwrap();
    fs::create_dir(real.path("fsm.db")).unwrap();
    fs::write(real.path(FIRST), []).unwrap();
    assert_unfinished(&real, FIRST);
    fs::write(real.path(TABLE), table).unwrap();
    assert!(has_finding_in(&real.audit(), &real.path(FIRST)));
}

#[test]
fn corrupt_files_never_abort_audit() {
    for (turn, file) in [TABLE, TABLE_LOG, MANIFEST, LOG, SNAPSHOT, POINTER]
        .iter()
        .enumerate()
    {
        let real = Real::intact();
        let length = fs::metadata(real.path(file)).unwrap().len() as usize;
        for step in 0..6 {
            let at = (length / 6 * step + turn * 31 + step * 7) % length;
            real.edit(file, |bytes| {
                bytes[at..]
                    .iter_mut()
                    .take(9)
                    .for_each(|byte| *byte ^= 0xa5)
            });
        }
        let audit = real.audit();
        assert_ne!(audit.verdict, Verdict::Valid, "{file}: {audit}");
        real.edit(file, |bytes| bytes.truncate(length / 2));
        let cut = real.audit();
        assert!(
            cut.verdict != Verdict::Valid || !cut.cuts.is_empty(),
            "{file}: {cut}"
        );
    }
}

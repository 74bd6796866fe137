//! Tests that plaintext values and keys are found at any offset in any file.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keyquake_audit::{Audit, Place, Verdict, audit};

use crate::fixture::{Disks, RAFT_CUTOVER, RAFT_KEY, STORAGE_CUTOVER};

fn leak(path: &Path, bytes: &[u8]) -> u64 {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    let at = file.metadata().unwrap().len();
    file.write_all(bytes).unwrap();
    at
}

/// Returns the place and byte offset of each violation of an invariant.
fn places(audit: &Audit, invariant: &str) -> Vec<(Place, Option<u64>)> {
    let audited = audit.invariant(invariant).unwrap();
    audited
        .findings
        .iter()
        .map(|one| (one.location.place.unwrap(), one.location.offset))
        .collect()
}

#[test]
fn allowed_plaintext_locations_depend_on_write_time() {
    let disks = Disks::intact();
    let data = disks.data_dir("n2");
    let locations = [
        (Place::Tables, data.join("fsm.db").join("left-over")),
        (Place::Log, data.join("wal").join("old.tmp").join("0.jnl")),
        (
            Place::Snapshots,
            data.join("fsm-snap").join("1.fsm.abc.tmp"),
        ),
        (Place::Other, data.join("core")),
        (
            Place::Sidecar,
            disks.sidecar_path("n2").with_extension("tmp"),
        ),
    ];
    for (index, forbidden) in [
        (STORAGE_CUTOVER, &[][..]),
        (
            RAFT_CUTOVER,
            &[
                Place::Tables,
                Place::Snapshots,
                Place::Other,
                Place::Sidecar,
            ],
        ),
        (
            RAFT_CUTOVER + 1,
            &[
                Place::Tables,
                Place::Log,
                Place::Snapshots,
                Place::Other,
                Place::Sidecar,
            ],
        ),
    ] {
        let mut expected = Vec::new();
        for (place, path) in &locations {
            let _ = fs::remove_file(path);
            let before = leak(path, b"\x00around");
            let at = leak(path, disks.text(index).as_bytes());
            assert!(at > before);
            // The canary starts after a prefix such as "v59.".
            let number = (index - 1).to_string().len() as u64 + 2;
            if forbidden.contains(place) {
                expected.push((*place, Some(at + number)));
            }
        }
        let audit = disks.audit();
        if expected.is_empty() {
            assert_eq!(audit.verdict, Verdict::Valid, "{audit}");
        } else {
            let mut found = places(&audit, "ENC-PLAIN");
            found.sort();
            expected.sort();
            assert_eq!(found, expected, "{audit}");
            assert_eq!(audit.canaries.unwrap().seen_by_wrong, 1);
        }
    }
}

#[test]
fn finds_and_names_each_canary_encoding() {
    let disks = Disks::intact();
    let text = disks.text(RAFT_CUTOVER + 1);
    let hex: String = text.bytes().map(|byte| format!("{byte:02X}")).collect();
    let escapes: String = text.bytes().map(|byte| format!("\\u{byte:04x}")).collect();
    let core = disks.data_dir("n3").join("core");
    for spelled in [&STANDARD.encode(&text), &hex, &escapes] {
        leak(&core, format!(" {spelled} ").as_bytes());
    }
    let audit = disks.audit();
    let audited = audit.invariant("ENC-PLAIN").unwrap();
    let messages: Vec<_> = audited
        .findings
        .iter()
        .map(|one| &one.explanation)
        .collect();
    assert_eq!(messages.len(), 3, "{audit}");
    for (messages, how) in messages.iter().zip(["base64", "hex", "JSON escapes"]) {
        let expected =
            format!("value {RAFT_CUTOVER} of key 1 appears in plaintext, encoded as {how}");
        assert_eq!(**messages, expected);
    }
}

#[test]
fn finds_unwrapped_keys_in_each_encoding() {
    let disks = Disks::intact();
    let key = disks.dek(RAFT_KEY).expose().to_vec();
    let kek = disks.kek.expose().to_vec();
    let hex: String = key.iter().map(|byte| format!("{byte:02x}")).collect();
    let log = disks.dir.path().join("logs").join("n1.log");
    let data = disks.data_dir("n1");
    let leaks: [(&Path, Vec<u8>, Place, &str); 4] = [
        (
            &data.join("tmp"),
            key.clone(),
            Place::Other,
            "raft DEK 9 is exposed in this file (encoding: raw)",
        ),
        (
            &data.join("fsm.db").join("x"),
            hex.into_bytes(),
            Place::Tables,
            "raft DEK 9 is exposed in this file (encoding: hex)",
        ),
        (
            &log,
            format!("kek={}", STANDARD.encode(&kek)).into_bytes(),
            Place::ProcessLog,
            "KEK is exposed in this file (encoding: base64)",
        ),
        (
            &disks.sidecar_path("n1").with_extension("json.tmp"),
            kek,
            Place::Sidecar,
            "KEK is exposed in this file (encoding: raw)",
        ),
    ];
    for (path, bytes, place, text) in leaks {
        leak(path, &bytes);
        let mut subject = disks.subject();
        subject.nodes[0].logs = vec![log.clone()];
        leak(&log, b"");
        let audit = audit(&subject).unwrap();
        let audited = audit.invariant("ENC-KEYS-SECRET").unwrap();
        assert_eq!(audit.findings_total["ENC-KEYS-SECRET"], 1, "{audit}");
        let violation = &audited.findings[0];
        assert_eq!(violation.location.place, Some(place));
        assert!(violation.explanation.contains(text), "{violation}");
        fs::remove_file(path).unwrap();
    }
    // The KEK file itself may be in a sidecar's directory.
    let mut subject = disks.subject();
    let kek_path = disks.sidecar_path("n1").with_file_name("kek");
    fs::rename(subject.kek.as_ref().unwrap(), &kek_path).unwrap();
    subject.kek = Some(kek_path);
    assert_eq!(audit(&subject).unwrap().verdict, Verdict::Valid);
}

#[test]
fn each_log_statement_that_leaks_is_a_finding() {
    let (disks, dir) = (Disks::intact(), tempfile::tempdir().unwrap());
    let (log, value) = (dir.path().join("n1.log"), disks.text(RAFT_CUTOVER + 1));
    for message in ["applied entry 7", "slow command", "applied entry 8"] {
        leak(
            &log,
            format!("INFO became leader\nINFO {message}: {value}\n").as_bytes(),
        );
    }
    let mut subject = disks.subject();
    subject.nodes[0].logs = vec![log];
    let audit = audit(&subject).unwrap();
    let found = audit.invariant("ENC-PLAIN").unwrap().findings.iter();
    assert_eq!(
        Vec::from_iter(found.map(|one| (one.mechanism.as_deref(), one.places))),
        [
            (Some("applied entry"), Some(2)),
            (Some("slow command"), Some(1))
        ]
    );
}

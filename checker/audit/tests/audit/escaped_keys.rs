//! Tests with the disk of a real single-node elastickv (commit 1b8cafce), which escapes its row keys.
//!
//! The node enabled both kinds of encryption before the first write, and took a snapshot.

use keyquake_audit::{Audit, Place, Verdict, audit};

use crate::elastickv::{Real, findings};

fn audited(real: &Real) -> Audit {
    audit(&real.subject_without_history(5, 6)).unwrap()
}

#[test]
fn decrypts_every_row_and_entry() {
    let audit = audited(&Real::unpack("elastickv-escaped-keys"));
    assert!(
        findings(&audit).is_empty() && audit.gaps.is_empty(),
        "{audit}"
    );
    assert!(!audit.to_string().contains("cannot read"), "{audit}");
    for place in [Place::TableLogs, Place::Log, Place::Snapshots] {
        let counts = audit.total(place);
        assert!(
            counts.envelopes > 0 && counts.opened == counts.envelopes,
            "{place}: {counts:?}"
        );
    }
}

#[test]
fn unknown_key_format_is_inconclusive() {
    let real = Real::unpack("elastickv-escaped-keys");
    real.edit("fsm.db/MANIFEST-000005", |bytes| {
        let name = b"memcomparable.v2";
        let at = bytes.windows(name.len()).position(|at| at == name).unwrap();
        bytes[at + name.len() - 1] = b'3';
        // The name is in the first record, which is `masked checksum ‖ length LE16 ‖ type ‖ payload`.
        let end = 7 + usize::from(u16::from_le_bytes([bytes[4], bytes[5]]));
        let crc = crc32c::crc32c(&bytes[6..end])
            .rotate_right(15)
            .wrapping_add(0xa282_ead8);
        bytes[..4].copy_from_slice(&crc.to_le_bytes());
    });
    let audit = audited(&real);
    assert_eq!(audit.verdict, Verdict::Inconclusive, "{audit}");
    assert!(
        audit
            .to_string()
            .contains("memcomparable.v3` is not supported"),
        "{audit}"
    );
}

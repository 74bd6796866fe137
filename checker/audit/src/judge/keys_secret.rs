//! Checks ENC-KEYS-SECRET: neither the KEK nor any unwrapped DEK appears in any file.

use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered, InvariantChecker, some};
use crate::finding::Findings;
use crate::look::{Need, Needle, Occurrence};
use crate::wording::count;

const ID: Invariant = Invariant::EncKeysSecret;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    judge: |_, _| Box::new(KeysSecret),
};

struct KeysSecret;

impl InvariantChecker for KeysSecret {
    fn occurs(&mut self, found: &Occurrence<'_>, findings: &mut Findings) {
        if let Needle::Key(secret) = found.needle {
            let (name, location) = (&secret.name, found.location.clone());
            let text = format!(
                "the {name} is exposed {} (encoding: {})",
                found.whereabouts, secret.spelling
            );
            // One leak usually writes a key to many locations, so merge them.
            let cause = format!("{name}, {}", found.place);
            findings.add_by_cause(ID, Anomaly::KeyInTheClear, cause, location, text);
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let scanned = &all.tally.scanned;
        (all.known.has_kek || all.tally.missing.has_no_kek()).then(|| {
            some(scanned.bytes, "There were no bytes to scan", || {
                format!(
                    "No KEK or DEK exposed: scanned {} in {}",
                    count(scanned.bytes, "byte"),
                    count(scanned.files, "file")
                )
            })
        })
    }
}

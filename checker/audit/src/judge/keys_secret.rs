//! ENC-KEYS-SECRET: neither the KEK nor a key that it opens stands anywhere.

use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered, Judge, some};
use crate::finding::Findings;
use crate::look::{Need, Needle, Occurrence};

const ID: Invariant = Invariant::EncKeysSecret;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    judge: |_, _| Box::new(KeysSecret),
};

struct KeysSecret;

impl Judge for KeysSecret {
    fn occurs(&mut self, found: &Occurrence<'_>, findings: &mut Findings) {
        if let Needle::Key(secret) = found.needle {
            let (name, location) = (&secret.name, found.location.clone());
            let text = format!(
                "the {name} stands {}, {}",
                found.whereabouts, secret.spelling
            );
            // One leak writes a key to many places.
            let cause = format!("{name}, {}", found.place);
            findings.add_by_cause(ID, Anomaly::KeyInTheClear, cause, location, text);
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let scanned = &all.tally.scanned;
        (all.known.has_kek || all.tally.missing.has_no_kek()).then(|| {
            some(scanned.bytes, "there is not one byte", || {
                format!(
                    "neither the KEK nor a key that it opens stands in {} bytes of {} files",
                    scanned.bytes, scanned.files
                )
            })
        })
    }
}

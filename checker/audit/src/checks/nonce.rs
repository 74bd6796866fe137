//! Checks ENC-NONCE: no (key, nonce) pair is used for two different encryptions.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::finding::Findings;
use crate::inspect::{Content, DiskSnapshot, Need};
use crate::nonces::SetReuse;

pub(crate) const ID: Invariant = Invariant::EncNonce;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    new_checker: |known, findings| {
        for reuse in &known.earlier_reuses {
            report(reuse.clone(), findings);
        }
        Box::new(Nonce)
    },
};

struct Nonce;

impl InvariantChecker for Nonce {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Findings) {
        for item in &disk.items {
            if let Content::Opened(opened) = &item.content
                && let Some(reuse) = &opened.reuse
            {
                let again = disk.location(item);
                report(
                    SetReuse {
                        again,
                        ..(**reuse).clone()
                    },
                    findings,
                );
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let (_, opened) = all.envelopes();
        all.is_encrypting().then(|| {
            Basis::required(
                opened,
                "No envelope was decrypted",
                format!(
                    "No nonce reused: checked {} and {}",
                    counted(opened, "envelope"),
                    counted(all.nonces, "distinct nonce")
                ),
            )
        })
    }
}

fn report(reuse: SetReuse, findings: &mut Findings) {
    let (pair, first) = (reuse.pair, reuse.first);
    let text = format!(
        "key {} encrypted two different messages with the same nonce ({}); the other message is at {first}",
        pair.key_id,
        pair.nonce()
    );
    findings.add_by_cause(ID, Anomaly::NonceReused, pair.cause(), reuse.again, text);
}

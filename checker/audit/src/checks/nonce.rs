//! Checks ENC-NONCE: no (key, nonce) pair is used for two different encryptions.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{Content, DiskSnapshot, ListedRound, Need};
use crate::nonces::SetReuse;
use crate::violation::Violations;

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
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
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

    fn listed(&mut self, round: &ListedRound<'_>, findings: &mut Violations) {
        for disk in &round.disks {
            for (envelope, first) in &disk.envelopes {
                if let Some(first) = first {
                    let text = explanation(envelope.key_id, &envelope.nonce, first);
                    findings.add_by_cause(
                        ID,
                        Anomaly::NonceReused,
                        envelope.key_id,
                        disk.location(envelope),
                        text,
                    );
                }
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        if let Some(result) = all.check_listings() {
            let listings = &all.tally.listings;
            let mut summary = format!(
                "No nonce reused: checked {} under {} in {}",
                counted(all.nonces, "distinct ciphertext"),
                counted(listings.key_ids.len(), "key version"),
                counted(listings.disks, "listing")
            );
            if listings.ignored > 0 {
                summary += &format!(
                    "; ignored {} after a fault corrupted data",
                    counted(listings.ignored, "listing")
                );
            }
            return Some(
                Basis::new(all.nonces, result.map(|()| summary)).except(listings.unchecked()),
            );
        }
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

fn report(reuse: SetReuse, findings: &mut Violations) {
    let (pair, first) = (reuse.pair, reuse.first);
    let text = explanation(pair.key_id, &pair.nonce().to_string(), &first);
    findings.add_by_cause(ID, Anomaly::NonceReused, pair.cause(), reuse.again, text);
}

fn explanation(key_id: u32, nonce: &str, first: &Location) -> String {
    format!(
        "key {key_id} encrypted two different messages with the same nonce ({nonce}); the other message is at {first}"
    )
}

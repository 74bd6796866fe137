//! ENC-NONCE: no key and nonce seal two different things.

use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered, Judge, some};
use crate::finding::Findings;
use crate::look::{Content, Look, Need};
use crate::nonces::SetReuse;

pub(crate) const ID: Invariant = Invariant::EncNonce;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    judge: |known, findings| {
        for reuse in &known.earlier_reuses {
            report(reuse.clone(), findings);
        }
        Box::new(Nonce)
    },
};

struct Nonce;

impl Judge for Nonce {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        for item in &look.items {
            if let Content::Opened(opened) = &item.content
                && let Some(reuse) = &opened.reuse
            {
                let again = look.location(item);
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

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let (_, opened) = all.envelopes();
        all.is_sealing().then(|| {
            some(opened, "no envelope was opened", || {
                format!(
                    "{opened} envelopes here, {} different nonces known",
                    all.nonces
                )
            })
        })
    }
}

fn report(reuse: SetReuse, findings: &mut Findings) {
    let (pair, first) = (reuse.pair, reuse.first);
    let text = format!(
        "key {} sealed two different things under one nonce ({}): here, and {first}",
        pair.key_id,
        pair.nonce()
    );
    findings.add_by_cause(ID, Anomaly::NonceReused, pair.cause(), reuse.again, text);
}

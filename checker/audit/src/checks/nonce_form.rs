//! Checks ENC-NONCE-FORM: a nonce consists of the encrypting node's 16-bit ID, an epoch that the node has persisted,
//! and a counter that starts at 1.

use std::collections::BTreeMap;

use keyquake_formats::node_id::{full_node_id, node_id};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{Content, DiskSnapshot, Known, Need};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncNonceForm;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    new_checker: |known, _| Box::new(NonceForm::new(known)),
};

struct NonceForm {
    /// Maps the 16-bit node IDs used in nonces to member names.
    members: BTreeMap<u16, String>,
    /// Maps each node ID and key ID to the highest epoch in that member's sidecar.
    persisted: BTreeMap<(u16, u32), u16>,
}

impl NonceForm {
    fn new(known: &Known<'_>) -> NonceForm {
        let mut members = known.members();
        let former = known.subject.former_members.iter();
        members.extend(former.map(|name| (node_id(full_node_id(name)), name.clone())));
        let mut persisted = BTreeMap::new();
        let at_the_end = known
            .sidecars()
            .map(|(node, sidecar)| (&*node.name, sidecar));
        for (member, sidecar) in at_the_end.chain(known.states.all()) {
            for (key_id, key) in &sidecar.keys {
                let slot = (node_id(full_node_id(member)), *key_id);
                let last = persisted.entry(slot).or_default();
                *last = key.local_epoch.max(*last);
            }
        }
        // A node keeps advancing its epoch after the plan has tampered with its files, and may lose that sidecar too.
        for state in &known.states.tampered {
            let node = node_id(full_node_id(
                state.location.node.as_deref().unwrap_or_default(),
            ));
            for (key_id, key) in &state.sidecar.keys {
                persisted
                    .entry((node, *key_id))
                    .and_modify(|last| *last = key.local_epoch.max(*last));
            }
        }
        NonceForm { members, persisted }
    }
}

impl InvariantChecker for NonceForm {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        for item in &disk.items {
            let (Content::Opened(opened), Some(key_id)) = (&item.content, item.key_id) else {
                continue;
            };
            let nonce = opened.nonce;
            let mut add = |anomaly, text| {
                // A process that builds one malformed nonce builds many, so report one violation per process.
                let cause = format!("{key_id} {} {}", nonce.node_id(), nonce.epoch());
                findings.add_by_cause(ID, anomaly, cause, disk.location(item), text);
            };
            if nonce.count() == 0 {
                add(
                    Anomaly::CountZero,
                    format!("a nonce has count 0 ({nonce}), but the counter must start at 1"),
                );
            }
            let Some(member) = self.members.get(&nonce.node_id()) else {
                let text =
                    format!("the node ID in a nonce ({nonce}) does not belong to any member");
                add(Anomaly::NodeIdUnknown, text);
                continue;
            };
            let persisted = self.persisted.get(&(nonce.node_id(), key_id));
            if let Some(last) = persisted.filter(|last| nonce.epoch() > **last) {
                let text = format!(
                    "{member} encrypted with an epoch that it never persisted: its sidecar has epoch {last} for \
                     key {key_id}, but the nonce has {nonce}"
                );
                add(Anomaly::EpochNotPersisted, text);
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
                    "All nonces are well-formed: checked {}",
                    counted(opened, "envelope")
                ),
            )
        })
    }
}

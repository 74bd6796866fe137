//! ENC-NONCE-FORM: a nonce is the 16-bit id of the node that sealed, an epoch that this node has persisted, and a
//! count from 1.

use std::collections::BTreeMap;

use keyquake_formats::node_id::{full_node_id, node_id};
use keyquake_invariants::{Anomaly, Invariant};

use super::{Basis, DiskInvariant, Gathered, Judge, some};
use crate::finding::Findings;
use crate::look::{Content, Known, Look, Need};

const ID: Invariant = Invariant::EncNonceForm;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Kek],
    judge: |known, _| Box::new(NonceForm::new(known)),
};

struct NonceForm {
    /// Names of the members by the 16 bits of their ids that are in nonces.
    members: BTreeMap<u16, String>,
    /// The last epoch that a member has in its sidecar, by member and key.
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
        NonceForm { members, persisted }
    }
}

impl Judge for NonceForm {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        for item in &look.items {
            let (Content::Opened(opened), Some(key_id)) = (&item.content, item.key_id) else {
                continue;
            };
            let nonce = opened.nonce;
            let mut add = |anomaly, text| {
                // All nonces of a process are made in the same way.
                let cause = format!("{key_id} {} {}", nonce.node_id(), nonce.epoch());
                findings.add_by_cause(ID, anomaly, cause, look.location(item), text);
            };
            let Some(member) = self.members.get(&nonce.node_id()) else {
                let text = format!("no member has the node id in this nonce ({nonce})");
                add(Anomaly::NodeIdUnknown, text);
                continue;
            };
            if nonce.count() == 0 {
                add(
                    Anomaly::CountZero,
                    format!("the count begins at 1 ({nonce})"),
                );
            }
            let persisted = self.persisted.get(&(nonce.node_id(), key_id));
            if let Some(last) = persisted.filter(|last| nonce.epoch() > **last) {
                let text = format!(
                    "{member} sealed this under an epoch that it has not persisted: its sidecar \
                     is at {last} for key {key_id} ({nonce})"
                );
                add(Anomaly::EpochNotPersisted, text);
            }
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let (_, opened) = all.envelopes();
        all.is_sealing().then(|| {
            some(opened, "no envelope was opened", || {
                format!("the {opened} nonces are of members, of persisted epochs, and count from 1")
            })
        })
    }
}

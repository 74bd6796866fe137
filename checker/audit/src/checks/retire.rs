//! Checks ENC-RETIRE: no key is removed while data is still encrypted with it.

use std::collections::BTreeSet;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::counted;

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{AT_THE_END, Content, DiskSnapshot, Need};
use crate::violation::Violations;

const ID: Invariant = Invariant::EncRetire;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Copies, Need::Disks, Need::Kek],
    new_checker: |_, _| Box::new(Retired),
};

struct Retired;

impl InvariantChecker for Retired {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        for item in &disk.items {
            let is_sealed = item.sealed().is_some()
                || matches!(
                    item.content,
                    Content::Undecryptable {
                        is_key_unknown: true
                    }
                );
            let dropped = item
                .key_id
                .filter(|key_id| disk.node.dropped.contains(key_id));
            if let Some(key_id) = dropped.filter(|_| is_sealed) {
                let text = format!(
                    "key {key_id} was removed from this node's sidecar, but data is still encrypted with it"
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::DroppedKeyInUse,
                    key_id,
                    disk.location(item),
                    text,
                );
            }
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        all.known.evidence()?;
        let states = &all.known.states;
        let dropped = states
            .by_node
            .keys()
            .flat_map(|node| states.dropped(node, AT_THE_END));
        let removed = BTreeSet::from_iter(dropped.chain(states.retired.keys().copied()));
        let keys = states.keys_max();
        (keys > 2 || all.may_have_missed_sidecars()).then(|| {
            Basis::optional(
                removed.len() as u64,
                "No key was retired or removed",
                format!(
                    "No key was removed while in use: checked {}",
                    counted(removed.len(), "removed key")
                ),
            )
        })
    }
}

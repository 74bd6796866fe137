//! ROL-BARRIER: a write that waited for phase 2's cutover is proposed once.

use keyquake_invariants::{Anomaly, Invariant};
use rustc_hash::FxHashMap;

use super::{Basis, DiskInvariant, Gathered, Judge};
use crate::disk::key_entry;
use crate::finding::Findings;
use crate::look::Look;

/// This many entries behind phase 2's cutover are searched for proposals that occur twice: about as
/// many as writes may have waited for it. LIN and SSER find later duplicates.
const BEHIND_CUTOVER: u64 = 256;

const ID: Invariant = Invariant::RolBarrier;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[],
    judge: |_, _| Box::new(Barrier::default()),
};

#[derive(Default)]
struct Barrier {
    /// Clients' proposals right behind the cutover, each with its index.
    proposals: FxHashMap<Vec<u8>, u64>,
}

impl Judge for Barrier {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        // No write has waited for a cutover that came before the clients.
        if look.known.subject.answered.raft.is_some() {
            return;
        }
        let cutover = look.known.raft_cutover;
        let behind = cutover + 1..=cutover + BEHIND_CUTOVER;
        let entries = look.entries().filter(|(_, entry)| {
            cutover != 0 && !entry.overwritten && behind.contains(&entry.index)
        });
        for (item, entry) in entries.filter(|(item, _)| item.canary.is_some()) {
            let payload = item
                .payload()
                .filter(|payload| key_entry::parse(payload).is_none());
            let Some(payload) = payload else { continue };
            let first = *self
                .proposals
                .entry(payload.to_vec())
                .or_insert(entry.index);
            if first != entry.index {
                let text = format!(
                    "one write of a client stands in the log twice behind the cutover at {cutover}: at \
                     index {first}, and here"
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::ProposedTwice,
                    cutover,
                    look.location(item),
                    text,
                );
            }
        }
    }

    fn verdict(&mut self, _: &mut Gathered<'_>) -> Basis {
        None
    }
}

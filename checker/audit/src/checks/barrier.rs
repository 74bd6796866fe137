//! Checks ROL-BARRIER: a write that was blocked while Raft log encryption was being enabled is proposed only once.
//!
//! A follower may forward a write again after an error, which also leaves two entries in the log. The check therefore
//! skips writes that were not acknowledged, and those that started after both cutovers. LIN and SSER detect whether
//! such a write took effect twice.

use keyquake_invariants::{Anomaly, Invariant};
use rustc_hash::FxHashMap;

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::canaries::ClearAllowed;
use crate::disk::key_entry;
use crate::inspect::DiskSnapshot;
use crate::violation::Violations;

/// The number of entries that are searched for duplicates after Raft log encryption was enabled (the cutover). It is
/// roughly the number of writes that the cutover may have blocked. LIN and SSER detect later duplicates.
const ENTRIES_AFTER_CUTOVER: u64 = 256;

const ID: Invariant = Invariant::RolBarrier;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[],
    new_checker: |_, _| Box::new(Barrier::default()),
};

#[derive(Default)]
struct Barrier {
    /// Maps each client proposal logged shortly after the cutover to the index at which it first appears.
    proposals: FxHashMap<Vec<u8>, u64>,
}

impl InvariantChecker for Barrier {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        // A cutover that happened before the clients started cannot have blocked a write.
        if disk.known.subject.reported_cutovers.raft.is_some() {
            return;
        }
        let cutover = disk.known.raft_cutover;
        let after_cutover = cutover + 1..=cutover + ENTRIES_AFTER_CUTOVER;
        let entries = disk.entries().filter(|(_, entry)| {
            cutover != 0 && !entry.overwritten && after_cutover.contains(&entry.index)
        });
        let is_checked = |canary: usize| {
            let write = &disk.known.planted()[canary];
            !write.unacknowledged && write.clear_allowed != ClearAllowed::Nowhere
        };
        for (item, entry) in
            entries.filter(|(item, _)| disk.unique_write(item).is_some_and(is_checked))
        {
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
                    "a client write appears twice in the log, at indexes {first} and {}, after log encryption was \
                     enabled at index {cutover}",
                    entry.index
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::ProposedTwice,
                    cutover,
                    disk.location(item),
                    text,
                );
            }
        }
    }

    fn verdict(&mut self, _: &mut AuditState<'_>) -> Option<Basis> {
        None
    }
}

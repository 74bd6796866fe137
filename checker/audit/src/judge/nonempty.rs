//! SELF-NONEMPTY: the audit sees the values that must be on the disks, or its silence proves nothing.

use keyquake_invariants::Invariant;

use super::{Basis, DiskInvariant, Gathered};

/// The part of the values that must be on the disks, in percent, that the audit has to find.
const SEEN_PERCENT_MIN: u64 = 99;

pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: Invariant::SelfNonempty,
    // It is about the disks that are there.
    needs: &[],
    judge: |_, _| Box::new(verdict),
};

fn verdict(all: &mut Gathered<'_>) -> Basis {
    if all.known.subject.canaries.is_none() {
        return Some(Err("which values were written is not known".to_owned()));
    }
    if all.known.subject.encrypts_itself {
        return Some(all.room_for_values());
    }
    let canaries = all.tally.canary_counts(all.known);
    let (living, seen) = (canaries.living, canaries.living_seen);
    let text = format!("{seen} of {living} values that must be on the disks were seen");
    Some(if living == 0 {
        Err("no value is known to be on the disks: the scan proves nothing".to_owned())
    } else if seen * 100 >= living * SEEN_PERCENT_MIN {
        Ok(text)
    } else {
        Err(format!("{text}: the scan is void"))
    })
}

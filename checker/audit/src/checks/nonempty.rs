//! Checks SELF-NONEMPTY: the audit finds the values that must be on disk. If it misses them, it could miss a plaintext
//! leak too, so the absence of violations would prove nothing.

use keyquake_invariants::Invariant;
use keyquake_record::{counted, grouped};

use super::{AuditState, Basis, DiskInvariant};

/// The percentage of the expected values that the audit must find.
const SEEN_PERCENT_MIN: u64 = 99;

pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: Invariant::SelfNonempty,
    // A missing disk or sidecar does not make this check inconclusive, because it tests only whether the audit finds
    // the values on the disks that are present.
    needs: &[],
    new_checker: |_, _| Box::new(verdict),
};

fn verdict(all: &mut AuditState<'_>) -> Option<Basis> {
    let expected = all.tally.canary_counts(all.known).living;
    Some(Basis::new(expected, check_scan(all)))
}

fn check_scan(all: &AuditState<'_>) -> Result<String, String> {
    if all.known.subject.canaries.is_none() {
        return Err(
            "The written values are unknown, so there is no way to confirm that the disk scan finds them"
                .to_owned(),
        );
    }
    if all.tally.missing.nodes() == all.known.subject.nodes.len() {
        return Err("The final disk of every node is missing".to_owned());
    }
    if all.known.subject.encrypts_itself {
        return all
            .check_size_for_values()
            .map(|text| format!("Plausible size: {text}"));
    }
    let canaries = all.tally.canary_counts(all.known);
    let (living, seen) = (canaries.living, canaries.living_seen);
    let text = format!(
        "Found {} of {} on disk",
        grouped(seen),
        counted(living, "expected value")
    );
    if living == 0 {
        Err("No value is known to be on disk, so the scan proves nothing".to_owned())
    } else if seen * 100 >= living * SEEN_PERCENT_MIN {
        Ok(text)
    } else {
        Err(format!("{text}, too few to trust the scan"))
    }
}

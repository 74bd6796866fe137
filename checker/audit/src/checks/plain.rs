//! Checks ENC-PLAIN: no value is stored in plaintext if it was written after storage encryption was enabled.

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Place, Skip, counted};

use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::canaries::ClearAllowed;
use crate::evidence::RunEvidence;
use crate::inspect::{Content, DiskSnapshot, Need, Needle, Occurrence, Source, shown};
use crate::violation::{Violations, violation};

const ID: Invariant = Invariant::EncPlain;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks],
    new_checker: |_, _| Box::new(Plain),
};

struct Plain;

impl InvariantChecker for Plain {
    fn see(&mut self, disk: &DiskSnapshot<'_>, findings: &mut Violations) {
        let cutover = disk.known.storage_cutover;
        for item in disk.items.iter().filter(|item| item.flaw.is_none()) {
            if matches!(item.content, Content::Clear { is_late: true }) {
                let key = match item.source {
                    Source::Row(row) => shown(&row.key),
                    Source::Deleted { .. } => "a deleted row".to_owned(),
                    Source::Entry(_) => continue,
                };
                let how = if item.key_id.is_some() {
                    "compressed without encryption"
                } else {
                    "stored in plaintext"
                };
                let text = format!(
                    "the value of {key} is {how}, but was written after storage encryption was enabled at index {cutover}"
                );
                findings.add_by_cause(
                    ID,
                    Anomaly::ClearValue,
                    item.place,
                    disk.location(item),
                    text,
                );
            }
        }
    }

    fn occurs(&mut self, found: &Occurrence<'_>, findings: &mut Violations) {
        if let Needle::Value(planted, spelling) = found.needle {
            let (key, value) = (planted.key, planted.value);
            let (location, spelled) = (found.location.clone(), spelling.message_suffix());
            let text = format!("value {value} of key {key} appears in plaintext{spelled}");
            // Leaks in different encodings come from different code paths in the store, so report them separately.
            let cause = format!("{}{spelled}", found.file_kind());
            let mut leak = violation(Anomaly::CanaryInTheClear, location, text);
            leak.mechanism.clone_from(&found.statement);
            findings.push_by_cause(ID, Anomaly::CanaryInTheClear, cause, leak);
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let totals =
            [Place::Tables, Place::Snapshots, Place::TableLogs].map(|place| all.tally.total(place));
        let is_about = all.known.storage_cutover > 0
            || totals.iter().any(|counts| counts.envelopes > 0)
            || all
                .known
                .planted()
                .iter()
                .any(|one| is_late(one.clear_allowed));
        let rows = totals
            .iter()
            .map(|counts| counts.envelopes + counts.forbidden_plaintext)
            .sum();
        let unsearched = all
            .known
            .subject
            .canaries
            .as_ref()
            .map_or(&[][..], |canaries| &canaries.unsearched);
        is_about.then(|| {
            let mut basis = scanned(
                all,
                rows,
                totals.iter().map(|counts| counts.allowed_plaintext).sum(),
            );
            if let Ok(reason) = &mut basis.reason
                && !unsearched.is_empty()
            {
                *reason += &format!("; did not search for {}", unsearched.join(" or "));
            }
            let evidence = all.known.evidence();
            basis
                .except(unsearched.to_vec())
                .except(evidence.map_or(Vec::new(), unscanned))
        })
    }
}

/// Describes what the scan could not see.
fn unscanned(evidence: &RunEvidence) -> Vec<String> {
    let mut skips = evidence.index.removed_files.clone().unwrap_or_default();
    let tampered = evidence.index.copies().count() - evidence.copies().count();
    skips.add(Skip::TamperedCopy, tampered as u64);
    let unseen = match evidence.index.removed_files {
        Some(_) => {
            "data that was overwritten between two disk copies, and files outside the directories that a node is given"
        }
        None => "temporary files, and data that was overwritten or removed between two disk copies",
    };
    skips.describe().chain([unseen.to_owned()]).collect()
}

/// Describes the scan. `rows` is the number of rows that had to be encrypted, and `early_rows` counts the others.
fn scanned(all: &AuditState<'_>, rows: u64, early_rows: u64) -> Basis {
    if all.known.subject.canaries.is_none() {
        let reason = "The written values are unknown, so the disks were not scanned for them";
        return Basis::new(rows, Err(reason.to_owned()));
    }
    if all.known.subject.encrypts_itself {
        let planted = counted(all.known.planted().len(), "canary");
        let copies = counted(all.tally.evidence.copies, "disk copy");
        let none = |text| {
            format!("No plaintext leak: scanned the final disks and {copies} for {planted}; {text}")
        };
        return Basis::new(
            all.known.planted().len() as u64,
            all.check_size_for_values().map(none),
        );
    }
    if all.known.storage_cutover == 0 {
        let reason = "No sidecar records that storage encryption was enabled";
        return Basis::new(rows, Err(reason.to_owned()));
    }
    // Overwritten values have no row on the final disks, and the rows of objects may have no canary.
    let canaries = all.known.planted().iter().zip(&all.tally.canary_presence);
    let stored = canaries
        .filter(|(one, seen)| is_late(one.clear_allowed) && seen.as_version)
        .count();
    Basis::optional(
        rows.max(stored as u64),
        "No value was stored after storage encryption was enabled",
        format!(
            "No plaintext leak: scanned for {}; ignored {} written before encryption was enabled",
            counted(all.known.planted().len(), "canary"),
            counted(early_rows, "plaintext value")
        ),
    )
}

fn is_late(clear_allowed: ClearAllowed) -> bool {
    clear_allowed > ClearAllowed::Anywhere
}

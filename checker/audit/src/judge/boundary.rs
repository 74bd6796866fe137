//! ENC-BOUNDARY: entries of the Raft log are envelopes above the cutover, and only there.

use std::collections::BTreeMap;

use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Location, Place};

use super::{Basis, DiskInvariant, Gathered, Judge, some};
use crate::disk::Snapshot;
use crate::finding::Findings;
use crate::look::{Content, Known, Look, Need, sidecar_location};

const ID: Invariant = Invariant::EncBoundary;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks],
    judge: |known, findings| {
        compare_sidecars(known, findings);
        Box::new(Boundary::default())
    },
};

#[derive(Default)]
struct Boundary {
    /// Snapshots with a header that names the cutover that the sidecars name.
    headers: u64,
    /// The term of the cutover's own entry, if a log has it.
    term: Option<u64>,
    /// Entries in the clear above the cutover: those of copies first, by node, index and term.
    clear: BTreeMap<(bool, String, u64, u64), ClearEntry>,
}

struct ClearEntry {
    overwritten: bool,
    location: Location,
}

impl Judge for Boundary {
    fn see(&mut self, look: &Look<'_>, findings: &mut Findings) {
        let cutover = look.known.raft_cutover;
        for snapshot in &look.found.snapshots {
            self.headers += u64::from(snapshot.cutover != 0 && snapshot.cutover == cutover);
            compare_header(look, snapshot, findings);
        }
        for (item, entry) in look.entries() {
            if entry.index == cutover && !entry.overwritten {
                self.term = self.term.max(Some(entry.term));
            }
            match item.content {
                Content::Opened(_) if !look.known.is_above_raft_cutover(entry.index) => {
                    let text = format!("it is an envelope, and the cutover is at {cutover}");
                    let location = look.location(item);
                    findings.add_by_cause(ID, Anomaly::EnvelopeBelowCutover, "", location, text);
                }
                Content::Clear { is_late: true } => {
                    let (is_final, node) = (look.node.is_final(), look.node.name.to_owned());
                    let same = (is_final, node, entry.index, entry.term);
                    self.clear.entry(same).or_insert_with(|| ClearEntry {
                        overwritten: entry.overwritten,
                        location: look.location(item),
                    });
                }
                _ => {}
            }
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let cutover = all.known.raft_cutover;
        for ((is_final, node, _, term), entry) in std::mem::take(&mut self.clear) {
            // A leader that did not know of the cutover proposed it, and it was never committed: within a log no term
            // is lower than that of an entry before it.
            let was_lost = self
                .term
                .map_or(entry.overwritten, |cutover| term < cutover);
            if is_final {
                let counts = all.tally.end.counts(&node, Place::Log);
                counts.clear_by_right += u64::from(was_lost);
                counts.clear_by_wrong += u64::from(!was_lost);
            }
            if !was_lost {
                let text = format!("it is in the clear, above the cutover at {cutover}");
                let anomaly = Anomaly::ClearAboveCutover;
                all.findings
                    .add_by_cause(ID, anomaly, "", entry.location, text);
            }
        }
        let log = all.tally.total(Place::Log);
        (cutover > 0 || log.envelopes > 0).then(|| {
            if cutover == 0 {
                return Err("no sidecar names phase 2's cutover".to_owned());
            }
            // If the log was just cut, the snapshot before it still names the cutover.
            let nothing = "neither an entry above the cutover nor a snapshot past it is left";
            some(log.envelopes + self.headers, nothing, || {
                format!(
                    "cutover at {cutover}: {} envelopes above it, {} entries in the clear at or below, \
                     {} snapshots name it",
                    log.envelopes, log.clear_by_right, self.headers
                )
            })
        })
    }
}

/// The sidecars name one cutover, at the indexes that the store answered.
fn compare_sidecars(known: &Known<'_>, findings: &mut Findings) {
    let answered = known.subject.answered;
    for (node, sidecar) in known.own_sidecars() {
        let (storage, raft) = (
            sidecar.storage_envelope_cutover_index,
            sidecar.raft_envelope_cutover_index,
        );
        for (what, answered, named) in [
            ("storage", answered.storage, storage),
            ("raft", answered.raft, raft),
        ] {
            if let Some(index) = answered.filter(|index| named != 0 && *index != named) {
                let text = format!(
                    "it names {named} as the {what} cutover, and the store answered {index}"
                );
                findings.add(
                    ID,
                    Anomaly::CutoverNotAsAnswered,
                    sidecar_location(node),
                    text,
                );
            }
        }
    }
    let index = |one: &Sidecar| one.raft_envelope_cutover_index;
    cutovers_differ(known, "raft", index, ID, findings);
}

/// All sidecars that name a cutover name the same. That of a node that is behind names none.
pub(super) fn cutovers_differ(
    known: &Known<'_>,
    what: &str,
    index: fn(&Sidecar) -> u64,
    id: Invariant,
    findings: &mut Findings,
) {
    let own = known.own_sidecars();
    let named = own.iter().map(|(node, sidecar)| (node, index(sidecar)));
    let mut named = named.filter(|(_, index)| *index != 0);
    let Some((_, first)) = named.next() else {
        return;
    };
    for (node, index) in named.filter(|(_, index)| *index != first) {
        let text = format!("it names {index} as the {what} cutover, and others {first}");
        findings.add(id, Anomaly::CutoversDiffer, sidecar_location(node), text);
    }
}

/// A snapshot past the cutover names it in its header.
fn compare_header(look: &Look<'_>, snapshot: &Snapshot, findings: &mut Findings) {
    let (index, header, cutover) = (snapshot.index, snapshot.cutover, look.known.raft_cutover);
    let (anomaly, text) = if header != 0 && header != cutover {
        let text =
            format!("its header names the cutover {header}, and the sidecars name {cutover}");
        (Anomaly::CutoversDiffer, text)
    } else if cutover != 0 && index >= cutover && header == 0 {
        let text = format!(
            "it stands for index {index}, past the cutover at {cutover}, and its header (version {}) does not name it",
            snapshot.version
        );
        (Anomaly::SnapshotLosesCutover, text)
    } else {
        return;
    };
    let location = look.file(Place::Snapshots, &snapshot.table.path);
    findings.add(ID, anomaly, location, text);
}

//! Accumulates counts of envelopes, canaries and files, and tracks the files that could not be read.

use std::collections::BTreeMap;
use std::fmt::Display;

use keyquake_record::{Place, counted};

use super::listings::ListingTally;
use super::missing::Missing;
use super::unknown_formats::UnknownFormats;
use super::{Known, Need, Node};
use crate::disk::DiskContents;
use crate::report::{
    CanaryCounts, EnvelopeCounts, EvidenceCounts, NeverStored, NodeAudit, Scanned, total,
};

#[derive(Clone, Copy, Default)]
pub(crate) struct CanaryPresence {
    pub(crate) in_bytes: bool,
    pub(crate) in_rows: bool,
    pub(crate) sealed: bool,
    /// Whether the canary is in any version of a row, including a deleted or overwritten one.
    pub(crate) as_version: bool,
    pub(crate) by_wrong: bool,
}

#[derive(Default)]
pub(crate) struct Counted {
    pub(crate) nodes: Vec<NodeAudit>,
    /// Files that could not be read.
    pub(crate) gaps: Vec<String>,
    /// Descriptions of plaintext rows that no log entry places before or after the cutover.
    pub(super) unplaced: Vec<String>,
    /// Descriptions of files that end in a torn record.
    pub(crate) cuts: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) missing: Missing,
    pub(crate) unknown_formats: UnknownFormats,
    /// The counts for the final disks.
    pub(crate) end: Counted,
    pub(crate) copies: Counted,
    pub(crate) evidence: EvidenceCounts,
    pub(crate) listings: ListingTally,
    pub(crate) scanned: Scanned,
    /// The size of the final data directories in bytes, excluding holes.
    pub(crate) data_bytes: u64,
    /// Where each canary was found, in the order of `Canaries::planted`.
    pub(crate) canary_presence: Vec<CanaryPresence>,
    /// The time since which every node retains all versions of its rows, or `None` if some node does not.
    versions_since_ms: Option<u64>,
}

impl Tally {
    pub(crate) fn new(known: &Known<'_>, missing: Missing) -> Tally {
        Tally {
            missing,
            canary_presence: vec![CanaryPresence::default(); known.planted().len()],
            versions_since_ms: (!known.subject.encrypts_itself).then_some(0),
            ..Tally::default()
        }
    }

    pub(super) fn start_node(&mut self, node: &Node<'_>, found: &DiskContents) {
        if node.is_default_group() {
            let (node, places) = (node.name.to_owned(), BTreeMap::new());
            self.end.nodes.push(NodeAudit { node, places });
        }
        let since = self.versions_since_ms.zip(found.versions_since_ms());
        self.versions_since_ms = since.map(|(all, one)| all.max(one));
    }

    pub(crate) fn of(&mut self, node: &Node<'_>) -> &mut Counted {
        if node.is_final() {
            &mut self.end
        } else {
            &mut self.copies
        }
    }

    pub(crate) fn counts(&mut self, node: &Node<'_>, place: Place) -> &mut EnvelopeCounts {
        self.of(node).counts(node.name, place)
    }

    pub(crate) fn gap(&mut self, node: &Node<'_>, error: impl Display) {
        let gap = format!("{}: {error}", node.name);
        self.of(node).gaps.push(gap);
    }

    /// Reports the unplaced rows as gaps, unless an unknown log format explains them. Call it after all logs are read.
    pub(crate) fn settle_unplaced(&mut self) {
        for counted in [&mut self.end, &mut self.copies] {
            if self.unknown_formats.are_in_log() {
                self.unknown_formats.hide_write_times |= !counted.unplaced.is_empty();
            } else {
                counted.gaps.append(&mut counted.unplaced);
            }
        }
    }

    /// Returns the counts for one [`Place`] across all final disks.
    pub(crate) fn total(&self, place: Place) -> EnvelopeCounts {
        total(&self.end.nodes, place)
    }

    /// Describes the inputs that could not be inspected and that prevent a valid verdict for an invariant with these
    /// `needs`. Returns `None` if there are none.
    pub(crate) fn coverage_gap(&self, needs: &[Need]) -> Option<String> {
        let lost = &self.copies.gaps;
        if let Some(first) = lost.first().filter(|_| needs.contains(&Need::Copies)) {
            let all = counted(lost.len(), "gap");
            return Some(format!(
                "The evidence collected during the run has {all}. First missing or unreadable item: {first}"
            ));
        }
        let gaps = [self.missing.of(needs), self.end.gaps.iter().collect()].concat();
        let first = gaps.first()?;
        Some(match gaps.len() {
            1 => (*first).clone(),
            all => format!("{all} inputs could not be inspected. First error: {first}"),
        })
    }

    pub(crate) fn in_copies(&self) -> EnvelopeCounts {
        let mut all = EnvelopeCounts::default();
        for counts in self
            .copies
            .nodes
            .iter()
            .flat_map(|node| node.places.values())
        {
            all.add(counts);
        }
        all
    }

    pub(crate) fn canary_counts(&self, known: &Known<'_>) -> CanaryCounts {
        let mut counts = CanaryCounts {
            planted: self.canary_presence.len() as u64,
            ..CanaryCounts::default()
        };
        for (planted, seen) in known.planted().iter().zip(&self.canary_presence) {
            let anywhere = seen.in_bytes || seen.in_rows || seen.sealed;
            counts.living += u64::from(planted.living);
            counts.living_seen += u64::from(planted.living && anywhere);
            counts.seen_in_bytes += u64::from(seen.in_bytes);
            counts.seen_in_rows += u64::from(seen.in_rows);
            counts.seen_sealed += u64::from(seen.sealed);
            counts.seen_by_wrong += u64::from(seen.by_wrong);
        }
        counts
    }

    /// Returns the values that do not appear in any row version on any disk. Returns `None` unless all disks retain old
    /// versions and were readable.
    pub(crate) fn never_stored(&self, known: &Known<'_>) -> Option<NeverStored> {
        let is_complete = self.end.gaps.is_empty()
            && self.missing.all().next().is_none()
            && !self.unknown_formats.are_in_rows();
        let since_ms = self.versions_since_ms.filter(|_| is_complete)?;
        let unseen = known
            .planted()
            .iter()
            .zip(&self.canary_presence)
            .filter(|(planted, seen)| planted.is_written_once() && !seen.as_version);
        let values = unseen.map(|(planted, _)| (planted.key, planted.value));
        Some(NeverStored {
            since_ms,
            values: values.collect(),
        })
    }
}

impl Counted {
    pub(crate) fn counts(&mut self, node: &str, place: Place) -> &mut EnvelopeCounts {
        // Search from the end, because the current node was usually added last.
        let at = match self.nodes.iter().rposition(|audit| audit.node == node) {
            Some(at) => at,
            None => {
                self.nodes.push(NodeAudit {
                    node: node.to_owned(),
                    places: BTreeMap::new(),
                });
                self.nodes.len() - 1
            }
        };
        self.nodes[at].places.entry(place).or_default()
    }
}

#[cfg(test)]
mod tests {
    use keyquake_invariants::Invariant;

    use super::super::unknown_formats::UnknownFormat;
    use super::*;

    #[test]
    fn unknown_log_format_explains_unplaced_rows() {
        for is_unknown in [false, true] {
            let mut tally = Tally::default();
            tally.end.unplaced.push("5 rows".to_owned());
            if is_unknown {
                tally.unknown_formats.add(UnknownFormat::Opcode(9));
            }
            tally.settle_unplaced();
            assert_eq!(tally.coverage_gap(&[]).is_none(), is_unknown);
            assert_eq!(
                tally.unknown_formats.affect(Invariant::EncPlain),
                is_unknown
            );
        }
    }
}

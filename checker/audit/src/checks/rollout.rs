//! Checks the ROL-* invariants that are visible on disk.
//!
//! Every committed key change must come from an accepted or indeterminate admin request, or from a node that is
//! configured to rotate on startup.

use std::collections::BTreeMap;

use keyquake_formats::Purpose;
use keyquake_formats::node_id::node_id;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place, counted};

use super::{AuditState, Basis, DiskInvariant};
use crate::disk::key_entry::KeyEntry;
use crate::evidence::{CallKind, KeyCall, RunEvidence};
use crate::inspect::Need;

pub(super) const GATE: DiskInvariant = DiskInvariant {
    id: Invariant::RolGate,
    needs: &[],
    new_checker: |_, _| Box::new(gate),
};
pub(super) const INERT: DiskInvariant = DiskInvariant {
    id: Invariant::RolInert,
    new_checker: |_, _| Box::new(inert),
    ..GATE
};
pub(super) const IDEMPOTENT: DiskInvariant = DiskInvariant {
    id: Invariant::RolIdempotent,
    new_checker: |_, _| Box::new(idempotent),
    ..GATE
};
pub(super) const STARTUP_ROTATE: DiskInvariant = DiskInvariant {
    id: Invariant::RolStartupRotate,
    needs: &[Need::Copies, Need::Disks],
    new_checker: |_, _| Box::new(startup_rotate),
};

/// A committed encryption entry.
pub(super) struct Committed {
    term: u64,
    pub(super) entry: KeyEntry,
    /// The entry's location in the log of one node.
    location: Location,
    pub(super) index: u64,
}

/// Committed key rotations whose log index appears in no response to an admin request.
struct Unexplained<'a> {
    rotations: Vec<&'a Committed>,
    /// The number of these rotations that may have been caused by indeterminate requests.
    may_be_of_calls: u32,
}

/// Adds a violation for every committed key change. Used when no node was ever able to propose one.
fn impossible(all: &mut AuditState<'_>, id: Invariant, anomaly: Anomaly) {
    for one in committed(all) {
        let text = format!(
            "a key change was committed at log index {}, but no node was ever able to propose it",
            one.index
        );
        all.findings.add(id, anomaly, one.location, text);
    }
}

fn gate(all: &mut AuditState<'_>) -> Option<Basis> {
    let evidence = all.known.evidence()?;
    if !evidence.could_change_keys() {
        // If every node runs release 6a or earlier, ROL-6A-INERT reports the committed key changes instead.
        let mut loads = evidence.index.loads.iter();
        if loads.any(|load| !load.is_of_inert_release()) {
            impossible(all, GATE.id, Anomaly::EntryPastClosedGates);
        }
        return None;
    }
    let committed = committed(all);
    let mut kinds = vec![
        CallKind::Bootstrap,
        CallKind::EnableStorage,
        CallKind::EnableRaft,
    ];
    if !evidence.rotates_on_startup() {
        kinds.extend([CallKind::RotateStorage, CallKind::RotateRaft]);
    }
    for kind in kinds {
        let may = evidence.max_requested_entries(kind);
        let refused: Vec<&Committed> = match kind {
            CallKind::RotateStorage | CallKind::RotateRaft => {
                let unexplained = evidence.unexplained(&committed, kind);
                let may_be = unexplained.may_be_of_calls as usize;
                unexplained.rotations.into_iter().skip(may_be).collect()
            }
            _ => {
                let created = committed.iter().filter(|one| one.kind() == Some(kind));
                created.skip(may as usize).collect()
            }
        };
        for one in refused {
            let text = format!(
                "a key change was committed at log index {}, but the accepted and indeterminate admin requests \
                 explain at most {may} of the changes of this kind in the log",
                one.index
            );
            let (anomaly, location) = (Anomaly::CommittedThoughRefused, one.location.clone());
            all.findings.add(GATE.id, anomaly, location, text);
        }
    }
    None
}

fn inert(all: &mut AuditState<'_>) -> Option<Basis> {
    let loads = &all.known.evidence()?.index.loads;
    if !loads.is_empty() && loads.iter().all(|load| load.is_of_inert_release()) {
        impossible(all, INERT.id, Anomaly::EntryInAnInertCluster);
    }
    None
}

/// Checks that repeating a request to enable encryption does not change the log index at which it was enabled.
fn idempotent(all: &mut AuditState<'_>) -> Option<Basis> {
    let states = &all.known.states;
    states.report(IDEMPOTENT.id, &[Anomaly::CutoverMoved], &mut all.findings);
    None
}

/// Checks that only the leader rotates a key because of rotate-on-startup, and at most once per term.
fn startup_rotate(all: &mut AuditState<'_>) -> Option<Basis> {
    let evidence = all
        .known
        .evidence()
        .filter(|evidence| evidence.rotates_on_startup())?;
    let committed = committed(all);
    let (mut rotations, mut attributed) = (0, 0);
    for kind in [CallKind::RotateStorage, CallKind::RotateRaft] {
        let unexplained = evidence.unexplained(&committed, kind);
        let may_be_of_calls = unexplained.may_be_of_calls;
        let mut by_leadership: BTreeMap<(u64, u64), u32> = BTreeMap::new();
        for one in unexplained.rotations {
            let KeyEntry::Rotate { proposer, .. } = one.entry else {
                continue;
            };
            rotations += 1;
            let times = by_leadership.entry((proposer, one.term)).or_default();
            *times += 1;
            let (proposer, term) = (node_id(proposer), one.term);
            let leader = all.facts.leaders.get(&term);
            attributed += usize::from(leader.is_some() && may_be_of_calls == 0);
            let (anomaly, text) = match leader.filter(|leader| **leader != proposer) {
                Some(leader) if may_be_of_calls == 0 => (
                    Anomaly::FollowerRotated,
                    format!(
                        "node {proposer:04x} proposed a key rotation without an admin request, although node \
                         {leader:04x} was the leader in term {term}"
                    ),
                ),
                _ if *times > 1 + may_be_of_calls => (
                    Anomaly::RotatedAgain,
                    format!(
                        "node {proposer:04x} rotated a key {times} times as the leader of term {term} without a \
                         rotation request"
                    ),
                ),
                _ => continue,
            };
            all.findings
                .add(STARTUP_ROTATE.id, anomaly, one.location.clone(), text);
        }
    }
    let summary = format!(
        "No node rotated a key on startup twice in one term: checked {}, of which {attributed} could be attributed \
         to the term's leader",
        counted(rotations, "rotation")
    );
    let absent = "No rotation on startup was found in the Raft logs";
    Some(Basis::optional(rotations, absent, summary))
}

/// Returns the encryption entries that appeared in the logs of a majority of nodes.
pub(super) fn committed(all: &AuditState<'_>) -> Vec<Committed> {
    let nodes = &all.known.subject.nodes;
    let majority = nodes.len() / 2 + 1;
    let entries = all.facts.key_entries.iter();
    let committed = entries
        .filter(|(_, (_, having))| having.len() >= majority)
        .map(|((index, term), (entry, having))| {
            let node = having.first().map_or("", String::as_str);
            let paths = nodes.iter().find(|one| one.name == node);
            let dir = paths.map(|node| node.data_dir.clone()).unwrap_or_default();
            Committed {
                term: *term,
                entry: *entry,
                location: Location::new(node, Place::Log, &dir).index(*index),
                index: *index,
            }
        });
    committed.collect()
}

impl Committed {
    fn kind(&self) -> Option<CallKind> {
        Some(match self.entry {
            KeyEntry::Bootstrap { .. } => CallKind::Bootstrap,
            KeyEntry::EnableStorage => CallKind::EnableStorage,
            KeyEntry::EnableRaft => CallKind::EnableRaft,
            KeyEntry::Rotate {
                purpose: Purpose::Storage,
                ..
            } => CallKind::RotateStorage,
            KeyEntry::Rotate {
                purpose: Purpose::Raft,
                ..
            } => CallKind::RotateRaft,
            KeyEntry::Register { .. } | KeyEntry::Other => return None,
        })
    }
}

impl RunEvidence {
    /// Returns whether any node was ever able to propose a key change.
    fn could_change_keys(&self) -> bool {
        self.index.loads.iter().any(|load| load.can_change_keys())
    }

    fn rotates_on_startup(&self) -> bool {
        self.index.loads.iter().any(|load| load.rotates_on_startup)
    }

    /// Returns the maximum number of entries of this kind that admin requests may have created.
    fn max_requested_entries(&self, kind: CallKind) -> u32 {
        let may_create = |call: &&KeyCall| {
            // A request to enable storage encryption also commits a bootstrap entry if there are no keys yet.
            call.kind == kind
                || (kind == CallKind::Bootstrap && call.kind == CallKind::EnableStorage)
        };
        let calls = self.calls.iter().filter(may_create);
        calls.map(|call| call.entries_max).sum()
    }

    fn unexplained<'a>(&self, committed: &'a [Committed], kind: CallKind) -> Unexplained<'a> {
        let calls = self.calls.iter().filter(|call| call.kind == kind);
        let reported_indexes: Vec<u64> = calls.filter_map(|call| call.index).collect();
        let of_kind = committed.iter().filter(|one| one.kind() == Some(kind));
        Unexplained {
            rotations: of_kind
                .filter(|one| !reported_indexes.contains(&one.index))
                .collect(),
            may_be_of_calls: self
                .max_requested_entries(kind)
                .saturating_sub(reported_indexes.len() as u32),
        }
    }
}

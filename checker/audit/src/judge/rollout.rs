//! ROL-*: each committed change of keys comes from a call that was accepted, or has an unknown outcome, or from a
//! start of a node that has to rotate then.

use std::collections::BTreeMap;

use keyquake_formats::Purpose;
use keyquake_formats::node_id::node_id;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::{Location, Place};

use super::{Basis, DiskInvariant, Gathered};
use crate::disk::key_entry::KeyEntry;
use crate::evidence::{CallKind, KeyCall, RunEvidence};
use crate::look::Need;

pub(super) const GATE: DiskInvariant = DiskInvariant {
    id: Invariant::RolGate,
    needs: &[],
    judge: |_, _| Box::new(gate),
};
pub(super) const INERT: DiskInvariant = DiskInvariant {
    id: Invariant::RolInert,
    judge: |_, _| Box::new(inert),
    ..GATE
};
pub(super) const IDEMPOTENT: DiskInvariant = DiskInvariant {
    id: Invariant::RolIdempotent,
    judge: |_, _| Box::new(idempotent),
    ..GATE
};
pub(super) const STARTUP_ROTATE: DiskInvariant = DiskInvariant {
    id: Invariant::RolStartupRotate,
    needs: &[Need::Copies, Need::Disks],
    judge: |_, _| Box::new(startup_rotate),
};

/// A committed encryption entry.
pub(super) struct Committed {
    term: u64,
    pub(super) entry: KeyEntry,
    /// The entry in the log of one of the nodes.
    location: Location,
    pub(super) index: u64,
}

/// Committed rotations that no answer names.
struct Unexplained<'a> {
    rotations: Vec<&'a Committed>,
    /// The number of them that calls with an unknown outcome may have made.
    may_be_of_calls: u32,
}

/// Adds all committed changes of keys, where no node was ever able to make one.
fn impossible(all: &mut Gathered<'_>, id: Invariant, anomaly: Anomaly) {
    for one in committed(all) {
        let entry = one.entry;
        let text = format!("{entry:?} was committed, and no node was ever able to make it");
        all.findings.add(id, anomaly, one.location, text);
    }
}

fn gate(all: &mut Gathered<'_>) -> Basis {
    let evidence = all.known.evidence()?;
    if !evidence.could_change_keys() {
        // Where all nodes are of an inert release, it is a finding of ROL-6A-INERT.
        let mut loads = evidence.index.loads.iter();
        if loads.any(|load| !load.is_of_inert_release()) {
            impossible(all, GATE.id, Anomaly::EntryBehindShutGates);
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
        let may = evidence.may_have_made(kind);
        let refused: Vec<&Committed> = match kind {
            CallKind::RotateStorage | CallKind::RotateRaft => {
                let unexplained = evidence.unexplained(&committed, kind);
                let may_be = unexplained.may_be_of_calls as usize;
                unexplained.rotations.into_iter().skip(may_be).collect()
            }
            _ => {
                let made = committed.iter().filter(|one| one.kind() == Some(kind));
                made.skip(may as usize).collect()
            }
        };
        for one in refused {
            let text = format!(
                "{:?} was committed; calls that were accepted, or had an unknown outcome, can have made \
                 {may} of its kind",
                one.entry
            );
            let (anomaly, location) = (Anomaly::CommittedThoughRefused, one.location.clone());
            all.findings.add(GATE.id, anomaly, location, text);
        }
    }
    None
}

fn inert(all: &mut Gathered<'_>) -> Basis {
    let loads = &all.known.evidence()?.index.loads;
    if !loads.is_empty() && loads.iter().all(|load| load.is_of_inert_release()) {
        impossible(all, INERT.id, Anomaly::EntryInAnInertCluster);
    }
    None
}

/// A cutover that is asked for again stays where it is.
fn idempotent(all: &mut Gathered<'_>) -> Basis {
    let states = &all.known.states;
    states.report(IDEMPOTENT.id, &[Anomaly::CutoverMoved], &mut all.findings);
    None
}

/// A node that has to rotate at its start does so as the leader, once in its leadership.
fn startup_rotate(all: &mut Gathered<'_>) -> Basis {
    let evidence = all
        .known
        .evidence()
        .filter(|evidence| evidence.rotates_on_startup())?;
    let committed = committed(all);
    let mut rotations = 0;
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
            let (anomaly, text) = match leader.filter(|leader| **leader != proposer) {
                Some(leader) if may_be_of_calls == 0 => (
                    Anomaly::FollowerRotated,
                    format!(
                        "a rotation that no call asked for was proposed by {proposer:04x}, and {leader:04x} led in \
                         term {term}"
                    ),
                ),
                _ if *times > 1 + may_be_of_calls => (
                    Anomaly::RotatedAgain,
                    format!(
                        "{proposer:04x} rotated {times} times in its leadership of term {term}, and no call asked for \
                         it"
                    ),
                ),
                _ => continue,
            };
            all.findings
                .add(STARTUP_ROTATE.id, anomaly, one.location.clone(), text);
        }
    }
    Some(Ok(format!(
        "{rotations} rotations at starts, each of a leader, once in its leadership"
    )))
}

/// The encryption entries that a majority of the nodes had in their logs.
pub(super) fn committed(all: &Gathered<'_>) -> Vec<Committed> {
    let nodes = &all.known.subject.nodes;
    let majority = nodes.len() / 2 + 1;
    let entries = all.facts.key_entries.iter();
    let committed = entries.filter(|(_, (_, having))| having.len() >= majority);
    let committed = committed.map(|((index, term), (entry, having))| {
        let node = having.first().map_or("", String::as_str);
        let paths = nodes.iter().find(|one| one.name == node);
        let folder = paths.map(|node| node.data_dir.clone()).unwrap_or_default();
        Committed {
            term: *term,
            entry: *entry,
            location: Location::new(node, Place::Log, &folder).index(*index),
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
    /// Whether any node was ever able to propose a change of keys.
    fn could_change_keys(&self) -> bool {
        self.index.loads.iter().any(|load| load.can_change_keys())
    }

    fn rotates_on_startup(&self) -> bool {
        self.index.loads.iter().any(|load| load.rotates_on_startup)
    }

    /// The number of entries of a kind that its calls may have made.
    fn may_have_made(&self, kind: CallKind) -> u32 {
        let made_by = |call: &&KeyCall| {
            // Phase 1's cutover makes the first keys, if there are none.
            call.kind == kind
                || (kind == CallKind::Bootstrap && call.kind == CallKind::EnableStorage)
        };
        let calls = self.calls.iter().filter(made_by);
        calls.map(|call| call.entries_max).sum()
    }

    fn unexplained<'a>(&self, committed: &'a [Committed], kind: CallKind) -> Unexplained<'a> {
        let calls = self.calls.iter().filter(|call| call.kind == kind);
        let answered: Vec<u64> = calls.filter_map(|call| call.index).collect();
        let of_kind = committed.iter().filter(|one| one.kind() == Some(kind));
        Unexplained {
            rotations: of_kind
                .filter(|one| !answered.contains(&one.index))
                .collect(),
            may_be_of_calls: self
                .may_have_made(kind)
                .saturating_sub(answered.len() as u32),
        }
    }
}

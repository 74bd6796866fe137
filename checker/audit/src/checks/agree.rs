//! Checks ENC-AGREE: nodes that have applied the same log have the same sidecar.

use std::collections::BTreeMap;

use keyquake_formats::Purpose;
use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, counted};

use super::boundary::cutovers_differ;
use super::{AuditState, Basis, DiskInvariant, InvariantChecker};
use crate::inspect::{DiskSnapshot, FinalSidecar, Known, Need, sidecar_location};
use crate::subject::NodePaths;
use crate::violation::Violations;
use crate::wording::list;

const ID: Invariant = Invariant::EncAgree;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Sidecars],
    new_checker: |_, _| Box::new(Agreement::default()),
};

#[derive(Default)]
struct Agreement {
    /// Maps each node to the applied index of its final state.
    applied: BTreeMap<String, u64>,
}

impl InvariantChecker for Agreement {
    fn see(&mut self, disk: &DiskSnapshot<'_>, _: &mut Violations) {
        if !disk.node.is_default_group() {
            return;
        }
        if let Some(Ok(state)) = &disk.final_state {
            self.applied
                .insert(disk.node.name.to_owned(), state.applied);
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let (known, findings) = (all.known, &mut all.findings);
        let (own, recovered) = (known.own_sidecars(), known.recovered_sidecars());
        let at_the_end = own
            .iter()
            .map(|(node, sidecar)| (sidecar_location(node), *sidecar));
        same_at_same_index(at_the_end, findings);
        keys_agree(known, &own, findings);
        let index = |sidecar: &Sidecar| sidecar.storage_envelope_cutover_index;
        cutovers_differ(known, "storage", index, ID, findings);
        let states = known
            .states
            .by_node
            .values()
            .flatten()
            .map(|state| (state.location.clone(), &state.sidecar));
        same_at_same_index(states, findings);
        let applied = |node: &str| self.applied.get(node).copied();
        let lagging = active_agree(&own, applied, findings);
        let evidence = known.evidence();
        let is_past = |node: &str, index: u64| {
            let has_all = evidence.is_some_and(|evidence| evidence.has_applied_all(node));
            // Some releases do not record the index of the last key change.
            has_all || (index != 0 && applied(node) >= Some(index))
        };
        keys_complete(known, &own, &recovered, is_past, findings);
        let sidecars = known.sidecars().count();
        let compared = || own.iter().chain(&recovered);
        let with_keys = compared().filter(|(_, one)| !one.keys.is_empty()).count() as u64;
        let comparisons = with_keys.saturating_sub(1);
        let absent = "Fewer than two nodes ended the run with keys in an untampered sidecar";
        (sidecars > 1).then(
            || match summarize(known, compared().count(), sidecars, lagging) {
                Ok(summary) => Basis::optional(comparisons, absent, summary),
                unknown => Basis::new(comparisons, unknown),
            },
        )
    }
}

/// Returns the reason for the verdict. `sidecars` is the total number of sidecars, and `compared` is the number that
/// were compared. `lagging` lists the nodes whose active keys differ from those of the most up-to-date sidecar, each
/// with a description of the difference.
fn summarize(
    known: &Known<'_>,
    compared: usize,
    sidecars: usize,
    lagging: Vec<(String, String)>,
) -> Result<String, String> {
    let mut reason = format!(
        "Compared {}: all have the same keys, and those at the same applied index have the same contents",
        counted(compared, "sidecar")
    );
    if compared < sidecars {
        let others = sidecars - compared;
        reason += &format!("; skipped {others} more because of tampering by the plan");
    }
    for (node, text) in lagging {
        match known
            .evidence()
            .and_then(|evidence| evidence.excused(&node))
        {
            Some(why) => reason += &format!("; {text}, which is allowed because {why}"),
            None => {
                return Err(format!(
                    "{text}; {node} may not have applied the last key change yet"
                ));
            }
        }
    }
    Ok(reason)
}

/// Checks that sidecars with the same applied index have the same contents.
fn same_at_same_index<'a>(
    sidecars: impl Iterator<Item = (Location, &'a Sidecar)>,
    findings: &mut Violations,
) {
    let mut first_at: BTreeMap<u64, (Location, Agreed)> = BTreeMap::new();
    // Skip sidecars with an applied index of 0, because some releases never update that field.
    for (location, sidecar) in sidecars.filter(|(_, one)| one.raft_applied_index != 0) {
        let (index, agreed) = (sidecar.raft_applied_index, Agreed::of(sidecar));
        let first = first_at.entry(index);
        let (first, expected) = first.or_insert_with(|| (location.clone(), agreed.clone()));
        if let Some(difference) = expected.difference(&agreed) {
            let text = format!(
                "the sidecar's {difference} at applied index {index} differ from those in {first}"
            );
            findings.add(ID, Anomaly::SidecarsDiffer, location, text);
        }
    }
}

/// Checks that every node whose state is past the last key change uses the same active keys, regardless of the index
/// in its sidecar.
///
/// Returns the nodes whose active keys differ but that are not known to have applied that change.
fn active_agree(
    sidecars: &[FinalSidecar<'_>],
    applied: impl Fn(&str) -> Option<u64>,
    findings: &mut Violations,
) -> Vec<(String, String)> {
    let furthest = sidecars
        .iter()
        .max_by_key(|(_, sidecar)| sidecar.raft_applied_index);
    let Some((first, last)) = furthest else {
        return Vec::new();
    };
    let mut lagging = Vec::new();
    for (node, sidecar) in sidecars {
        let purposes = [
            ("storage", sidecar.active.storage, last.active.storage),
            ("raft", sidecar.active.raft, last.active.raft),
        ];
        let (name, index) = (&node.name, last.raft_applied_index);
        // `same_at_same_index` already reports differences between sidecars with the same applied index.
        let others = purposes.iter().filter(|(_, uses, others)| uses != others);
        for (what, uses, others) in others.filter(|_| sidecar.raft_applied_index != index) {
            let has = if sidecar.keys.contains_key(others) {
                ""
            } else {
                ", which is missing from this node's sidecar"
            };
            let text = format!(
                "{name} uses {what} key {uses}, but {} uses key {others}{has}",
                first.name
            );
            match applied(name) {
                Some(applied) if applied >= index => {
                    let text = format!(
                        "{text}, although the node has applied index {applied} and the last key change is at index \
                         {index}"
                    );
                    let location = sidecar_location(node).key_id(*uses);
                    findings.add(ID, Anomaly::SidecarsDiffer, location, text);
                }
                _ => lagging.push((name.clone(), text)),
            }
        }
    }
    lagging
}

/// Checks that a node that has applied all key changes has every key that any other node has, active or not.
///
/// `recovered` lists the nodes that have caught up since the plan modified their files. `is_past` returns whether a
/// node's state has reached a log index.
fn keys_complete(
    known: &Known<'_>,
    own: &[FinalSidecar<'_>],
    recovered: &[FinalSidecar<'_>],
    is_past: impl Fn(&str, u64) -> bool,
    findings: &mut Violations,
) {
    let furthest = own.iter().map(|(_, sidecar)| *sidecar);
    let Some(last) = furthest.max_by_key(|sidecar| sidecar.raft_applied_index) else {
        return;
    };
    let (index, active) = (
        last.raft_applied_index,
        [last.active.storage, last.active.raft],
    );
    let mut compare = |node: &NodePaths, sidecar: &Sidecar, is_known: &dyn Fn(u32) -> bool| {
        let mut missing: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
        for (other, other_sidecar) in own {
            let is_missing = |id: &&u32| {
                !sidecar.keys.contains_key(id) && !is_known(**id) && !known.is_retired(**id)
            };
            for id in other_sidecar.keys.keys().filter(is_missing) {
                missing.entry(*id).or_default().push(&other.name);
            }
        }
        for (id, others) in missing {
            let text = format!(
                "{} has applied all key changes but is missing key {id}, which is present on {}",
                node.name,
                list(&others)
            );
            let location = sidecar_location(node).key_id(id);
            findings.add(ID, Anomaly::SidecarsDiffer, location, text);
        }
    };
    for (node, sidecar) in own {
        // Skip what other checks cover: `same_at_same_index` compares sidecars with the same applied index, and
        // `active_agree` compares the active keys.
        let is_compared = index != 0 && sidecar.raft_applied_index == index;
        if !is_compared && is_past(&node.name, index) {
            compare(node, sidecar, &|id| index != 0 && active.contains(&id));
        }
    }
    for (node, sidecar) in recovered {
        compare(node, sidecar, &|_| false);
    }
}

/// Checks that each key ID has the same wrapped bytes on every node, unless only some nodes have applied a rewrap.
fn keys_agree(known: &Known<'_>, sidecars: &[FinalSidecar<'_>], findings: &mut Violations) {
    let mut first_of = BTreeMap::new();
    for (node, sidecar) in sidecars {
        for (id, key) in &sidecar.keys {
            let index = sidecar.raft_applied_index;
            let (first, expected, first_index) =
                *first_of
                    .entry(*id)
                    .or_insert((&node.name, &key.wrapped, index));
            let is_rewrapped =
                || index != first_index && known.is_same_key(expected, &key.wrapped) == Some(true);
            if *expected != key.wrapped && !is_rewrapped() {
                let text = format!("the wrapped bytes of key {id} differ from those on {first}");
                let location = sidecar_location(node).key_id(*id);
                findings.add(ID, Anomaly::KeysDiffer, location, text);
            }
        }
    }
}

/// The parts of a sidecar that depend only on the applied index.
#[derive(Clone, PartialEq, Eq)]
struct Agreed {
    active: (u32, u32),
    storage_active: bool,
    cutovers: (u64, u64),
    keys: BTreeMap<u32, (&'static str, Vec<u8>)>,
}

impl Agreed {
    fn of(sidecar: &Sidecar) -> Agreed {
        let purpose = |purpose| match purpose {
            Purpose::Storage => "storage",
            Purpose::Raft => "raft",
        };
        Agreed {
            active: (sidecar.active.storage, sidecar.active.raft),
            storage_active: sidecar.storage_envelope_active,
            cutovers: (
                sidecar.storage_envelope_cutover_index,
                sidecar.raft_envelope_cutover_index,
            ),
            keys: sidecar
                .keys
                .iter()
                .map(|(id, key)| (*id, (purpose(key.purpose), key.wrapped.as_bytes().to_vec())))
                .collect(),
        }
    }

    fn difference(&self, other: &Agreed) -> Option<&'static str> {
        [
            (self.active != other.active, "active keys"),
            (
                self.storage_active != other.storage_active,
                "encryption flags (`storage_envelope_active`)",
            ),
            (self.cutovers != other.cutovers, "cutover indexes"),
            (self.keys != other.keys, "keys"),
        ]
        .into_iter()
        .find_map(|(differs, what)| differs.then_some(what))
    }
}

//! ENC-AGREE: the sidecars of nodes that have applied the same log are the same.

use std::collections::BTreeMap;

use keyquake_formats::Purpose;
use keyquake_formats::sidecar::Sidecar;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_judge::Location;

use super::boundary::cutovers_differ;
use super::{Basis, DiskInvariant, Gathered, Judge};
use crate::finding::Findings;
use crate::look::{FinalSidecar, Known, Look, Need, sidecar_location};
use crate::subject::NodePaths;

const ID: Invariant = Invariant::EncAgree;
pub(super) const INVARIANT: DiskInvariant = DiskInvariant {
    id: ID,
    needs: &[Need::Disks, Need::Sidecars],
    judge: |_, _| Box::new(Agreement::default()),
};

#[derive(Default)]
struct Agreement {
    /// By node: the index that its state has applied at the end.
    applied: BTreeMap<String, u64>,
}

impl Judge for Agreement {
    fn see(&mut self, look: &Look<'_>, _: &mut Findings) {
        if !look.node.is_default_group() {
            return;
        }
        if let Some(Ok(state)) = &look.final_state {
            self.applied
                .insert(look.node.name.to_owned(), state.applied);
        }
    }

    fn verdict(&mut self, all: &mut Gathered<'_>) -> Basis {
        let (known, findings) = (all.known, &mut all.findings);
        let (own, recovered) = (known.own_sidecars(), known.recovered_sidecars());
        let at_the_end = own
            .iter()
            .map(|(node, sidecar)| (sidecar_location(node), *sidecar));
        same_at_same_index(at_the_end, findings);
        keys_agree(&own, findings);
        let index = |sidecar: &Sidecar| sidecar.storage_envelope_cutover_index;
        cutovers_differ(known, "storage", index, ID, findings);
        let states = known.states.by_node.values().flatten();
        let states = states.map(|state| (state.location.clone(), &state.sidecar));
        same_at_same_index(states, findings);
        let applied = |node: &str| self.applied.get(node).copied();
        let behind = active_agree(&own, applied, findings);
        let evidence = known.evidence();
        let is_past = |node: &str, index: u64| {
            let has_all = evidence.is_some_and(|evidence| evidence.has_applied_all(node));
            // Some releases name no index of the last change.
            has_all || (index != 0 && applied(node) >= Some(index))
        };
        keys_complete(&own, &recovered, is_past, findings);
        let sidecars = known.sidecars().count();
        (sidecars > 1).then(|| rests_on(known, own.len() + recovered.len(), sidecars, behind))
    }
}

/// The verdict on `compared` of all sidecars; `behind` are the nodes with other keys, and which they are.
fn rests_on(
    known: &Known<'_>,
    compared: usize,
    sidecars: usize,
    behind: Vec<(String, String)>,
) -> Result<String, String> {
    let mut reason =
        format!("{compared} sidecars have the same keys, and say the same at the same index");
    if compared < sidecars {
        let others = sidecars - compared;
        reason += &format!("; {others} more prove nothing, as the plan had changed them");
    }
    for (node, text) in behind {
        match known
            .evidence()
            .and_then(|evidence| evidence.excused(&node))
        {
            Some(why) => reason += &format!("; {text}, as it may: {why}"),
            None => return Err(format!("{text}, and may not have come so far")),
        }
    }
    Ok(reason)
}

/// At the same applied index all sidecars say the same.
fn same_at_same_index<'a>(
    sidecars: impl Iterator<Item = (Location, &'a Sidecar)>,
    findings: &mut Findings,
) {
    let mut first_at: BTreeMap<u64, (Location, Agreed)> = BTreeMap::new();
    // Some releases leave the index at 0.
    for (location, sidecar) in sidecars.filter(|(_, one)| one.raft_applied_index != 0) {
        let (index, agreed) = (sidecar.raft_applied_index, Agreed::of(sidecar));
        let first = first_at.entry(index);
        let (first, expected) = first.or_insert_with(|| (location.clone(), agreed.clone()));
        if let Some(difference) = expected.difference(&agreed) {
            let text =
                format!("at applied index {index} its {difference} are others than in {first}");
            findings.add(ID, Anomaly::SidecarsDiffer, location, text);
        }
    }
}

/// Compares the active keys: a node with a state past the last change of keys uses the keys of
/// the others, whatever index its sidecar names. Gives the nodes with other keys that have not come
/// so far, or of which that is not known.
fn active_agree(
    sidecars: &[FinalSidecar<'_>],
    applied: impl Fn(&str) -> Option<u64>,
    findings: &mut Findings,
) -> Vec<(String, String)> {
    let furthest = sidecars.iter();
    let furthest = furthest.max_by_key(|(_, sidecar)| sidecar.raft_applied_index);
    let Some((first, last)) = furthest else {
        return Vec::new();
    };
    let mut behind = Vec::new();
    for (node, sidecar) in sidecars {
        let purposes = [
            ("storage", sidecar.active.storage, last.active.storage),
            ("raft", sidecar.active.raft, last.active.raft),
        ];
        let (name, index) = (&node.name, last.raft_applied_index);
        // At the same index, this is a difference that was found already.
        let others = purposes.iter().filter(|(_, uses, others)| uses != others);
        for (what, uses, others) in others.filter(|_| sidecar.raft_applied_index != index) {
            let has = match sidecar.keys.contains_key(others) {
                true => "",
                false => ", which it has not",
            };
            let text = format!(
                "{name} uses the {what} key {uses}, and {} uses {others}{has}",
                first.name
            );
            match applied(name) {
                Some(applied) if applied >= index => {
                    let text = format!(
                        "{text}: its state is at applied index {applied}, past the last change of keys at {index}"
                    );
                    let location = sidecar_location(node).key_id(*uses);
                    findings.add(ID, Anomaly::SidecarsDiffer, location, text);
                }
                _ => behind.push((name.clone(), text)),
            }
        }
    }
    behind
}

/// Compares the lists of keys: a node that has applied all changes of keys has every key that any node has, used or
/// not. `recovered` are the nodes that have done so since the plan changed their files; `is_past` says whether a node's
/// state is past a log index.
fn keys_complete(
    own: &[FinalSidecar<'_>],
    recovered: &[FinalSidecar<'_>],
    is_past: impl Fn(&str, u64) -> bool,
    findings: &mut Findings,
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
        for (other, theirs) in own {
            let lacks = |id: &&u32| !sidecar.keys.contains_key(id) && !is_known(**id);
            for id in theirs.keys.keys().filter(lacks) {
                missing.entry(*id).or_default().push(&other.name);
            }
        }
        for (id, others) in missing {
            let text = format!(
                "{} has applied all changes of keys, and lacks key {id}, which {} have",
                node.name,
                others.join(" and ")
            );
            let location = sidecar_location(node).key_id(id);
            findings.add(ID, Anomaly::SidecarsDiffer, location, text);
        }
    };
    for (node, sidecar) in own {
        // At the same index all was compared, and the active keys were everywhere.
        let is_compared = index != 0 && sidecar.raft_applied_index == index;
        if !is_compared && is_past(&node.name, index) {
            compare(node, sidecar, &|id| index != 0 && active.contains(&id));
        }
    }
    for (node, sidecar) in recovered {
        compare(node, sidecar, &|_| false);
    }
}

/// A key id has the same wrapped bytes on every node.
fn keys_agree(sidecars: &[FinalSidecar<'_>], findings: &mut Findings) {
    let mut first_of: BTreeMap<u32, (&str, &[u8])> = BTreeMap::new();
    for (node, sidecar) in sidecars {
        for (id, key) in &sidecar.keys {
            let bytes = key.wrapped.as_bytes();
            let (first, expected) = *first_of.entry(*id).or_insert((&node.name, bytes));
            if expected != bytes {
                let text = format!("key {id} has other wrapped bytes than on {first}");
                let location = sidecar_location(node).key_id(*id);
                findings.add(ID, Anomaly::KeysDiffer, location, text);
            }
        }
    }
}

/// The parts of a sidecar that depend on the applied index alone.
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
            (self.storage_active != other.storage_active, "flags"),
            (self.cutovers != other.cutovers, "cutover indexes"),
            (self.keys != other.keys, "keys"),
        ]
        .into_iter()
        .find_map(|(differs, what)| differs.then_some(what))
    }
}

//! The keys and cutovers of a cluster, read from its sidecars and KEK before any disk is read.
//!
//! A node's envelopes are decrypted with the keys of its own sidecar. If that sidecar is missing or was tampered
//! with, the node's earlier keys or the other nodes' keys are used.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use keyquake_formats::keys::{Kek, WrappedDek};
use keyquake_formats::node_id::{full_node_id, node_id};
use keyquake_formats::sidecar::{Sidecar, SidecarError};
use keyquake_record::{Location, Place, StoreKeys};

use super::missing::Missing;
use super::sidecar_states::SidecarStates;
use super::{AT_THE_END, Node};
use crate::canaries::Planted;
use crate::disk::{DEFAULT_GROUP, vault_keys};
use crate::evidence::RunEvidence;
use crate::keyring::Keyring;
use crate::nonces::SetReuse;
use crate::scan::SHORTEST_BYTES;
use crate::secrets::{self, Secret};
use crate::subject::{NodePaths, Subject};

/// A node and its sidecar at the end of the run.
pub(crate) type FinalSidecar<'a> = (&'a NodePaths, &'a Sidecar);

pub(crate) struct Known<'a> {
    pub(crate) subject: &'a Subject,
    pub(crate) kek: Option<&'a Kek>,
    /// The final sidecar of each node, in the order of `Subject::nodes`.
    sidecars: Vec<Option<Sidecar>>,
    pub(crate) states: SidecarStates,
    /// The malformed final sidecars, each with its parse error.
    pub(crate) malformed_sidecars: Vec<(Location, String)>,
    /// The keys in final sidecars that the KEK fails to unwrap.
    pub(crate) unwrap_failures: Vec<Location>,
    /// The log index at which storage encryption was enabled, or 0 if it is not enabled.
    pub(crate) storage_cutover: u64,
    /// The log index at which Raft log encryption was enabled, or 0 if it is not enabled.
    pub(crate) raft_cutover: u64,
    /// The lowest such index that a sidecar recorded during the run. It differs only if the store moved the cutover.
    pub(crate) first_raft_cutover: u64,
    rings: Vec<Keyring>,
    /// Every key that appeared in any sidecar during the run.
    pub(crate) ever: Keyring,
    /// The name and text of each key that a store file's secrets unlock on the final disks.
    pub(crate) recovered_keys: BTreeSet<(String, String)>,
    /// The reused nonces found by earlier audits of this cluster.
    pub(crate) earlier_reuses: Vec<SetReuse>,
    /// The nodes that presumably had a sidecar, but whose sidecar is missing.
    without_sidecar: BTreeSet<&'a str>,
}

impl<'a> Known<'a> {
    /// Reads all sidecars. Any that should exist but do not are recorded in `missing`.
    pub(crate) fn read(subject: &'a Subject, kek: Option<&'a Kek>, missing: &mut Missing) -> Self {
        let mut known = Known {
            subject,
            kek,
            sidecars: Vec::new(),
            states: subject
                .evidence
                .as_ref()
                .map(SidecarStates::read)
                .unwrap_or_default(),
            malformed_sidecars: Vec::new(),
            unwrap_failures: Vec::new(),
            storage_cutover: 0,
            raft_cutover: 0,
            first_raft_cutover: 0,
            rings: Vec::new(),
            ever: Keyring::default(),
            recovered_keys: BTreeSet::new(),
            earlier_reuses: Vec::new(),
            without_sidecar: BTreeSet::new(),
        };
        for node in &subject.nodes {
            let sidecar = known.final_sidecar(node, missing);
            let mut ring = Keyring::default();
            if let (Some(sidecar), Some(kek)) = (&sidecar, kek) {
                let failed = ring.add(sidecar, kek).into_iter();
                let location = sidecar_location(node);
                known
                    .unwrap_failures
                    .extend(failed.map(|id| location.clone().key_id(id)));
            }
            known.sidecars.push(sidecar);
            known.rings.push(ring);
        }
        if let Some(kek) = kek {
            for (_, sidecar) in known.states.all() {
                known.ever.add(sidecar, kek);
            }
        }
        known.recovered_keys = known.recover_keys();
        known.complete_rings(missing);
        let reported_cutovers = subject.reported_cutovers;
        let own = known.own_sidecars();
        // If there is no untampered sidecar, use the index that the store returned when encryption was enabled.
        let cutover = |index: fn(&Sidecar) -> u64, reported_cutovers: Option<u64>| {
            if own.is_empty() {
                reported_cutovers.unwrap_or_default()
            } else {
                named(&own, index)
            }
        };
        let storage = cutover(
            |one| one.storage_envelope_cutover_index,
            reported_cutovers.storage,
        );
        let raft = cutover(
            |one| one.raft_envelope_cutover_index,
            reported_cutovers.raft,
        );
        (known.storage_cutover, known.raft_cutover) = (storage, raft);
        known.first_raft_cutover = known
            .states
            .all()
            .map(|(_, one)| one.raft_envelope_cutover_index)
            .filter(|index| *index != 0)
            .fold(raft, u64::min);
        known
    }

    /// Reads a node's final sidecar. Returns `None` if it is missing or malformed.
    fn final_sidecar(&mut self, node: &NodePaths, missing: &mut Missing) -> Option<Sidecar> {
        match Sidecar::read(node.sidecar.as_deref()?) {
            Ok(sidecar) => return Some(sidecar),
            Err(SidecarError::Read { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(error @ SidecarError::Read { .. }) => missing.unreadable_sidecar(node, &error),
            Err(_) if self.is_tampered(node) => {}
            Err(error) => {
                let location = sidecar_location(node);
                self.malformed_sidecars.push((location, error.to_string()));
            }
        }
        None
    }

    /// Adds fallback keys to the keyrings of nodes whose sidecar is missing or was tampered with.
    fn complete_rings(&mut self, missing: &mut Missing) {
        // Without sidecar copies from the run, it is unknown whether a node with no final sidecar had one earlier, so
        // assume that it did.
        let may_have_had = self
            .evidence()
            .is_none_or(|one| one.index.sidecars.is_empty() && !one.index.lost.is_empty());
        for (at, node) in self.subject.nodes.iter().enumerate() {
            let is_tampered = self.is_tampered(node);
            let is_missing = self.sidecars[at].is_none() && !is_tampered;
            let is_lost = is_missing && self.states.had_sidecar(&node.name);
            if is_lost {
                missing.sidecar(node);
            }
            let needs_others = is_missing && (is_lost || may_have_had);
            if needs_others {
                self.without_sidecar.insert(&node.name);
            }
            // The plan may tamper with a node again, and destroy keys that it has received since the first time.
            let since_tampering = self
                .states
                .tampered
                .iter()
                .filter(|state| state.location.node.as_ref() == Some(&node.name))
                .map(|state| &state.sidecar);
            let had = self
                .states
                .of(&node.name)
                .chain(since_tampering)
                .filter(|_| is_lost || is_tampered);
            let others = self.sidecars.iter().flatten().filter(|_| needs_others);
            if let Some(kek) = self.kek {
                for keys in had.chain(others) {
                    self.rings[at].add(keys, kek);
                }
                // Add the retired keys too. Data encrypted with them already violates RET-GONE, and should not also be
                // reported as undecryptable.
                for (_, sidecar) in self.states.all() {
                    self.rings[at].add_if(sidecar, kek, |id| self.states.retired.contains_key(&id));
                }
            }
        }
    }

    pub(crate) fn evidence(&self) -> Option<&'a RunEvidence> {
        self.subject.evidence.as_ref()
    }

    pub(crate) fn store_keys(&self) -> Option<&'a StoreKeys> {
        self.evidence()?.index.store_keys.as_ref()
    }

    pub(crate) fn is_retired(&self, key_id: u32) -> bool {
        self.states.retired.contains_key(&key_id)
    }

    /// Returns whether two wrapped keys contain the same key, or `None` if either cannot be unwrapped.
    pub(crate) fn is_same_key(&self, one: &WrappedDek, other: &WrappedDek) -> Option<bool> {
        Some(self.kek?.unwrap(one).ok()? == self.kek?.unwrap(other).ok()?)
    }

    /// Returns the member names, keyed by the node IDs used in nonces. A nonce cannot distinguish nodes whose IDs
    /// collide, so their entry names all of them.
    pub(crate) fn members(&self) -> BTreeMap<u16, String> {
        let mut members = BTreeMap::<u16, String>::new();
        for node in &self.subject.nodes {
            members
                .entry(node_id(full_node_id(&node.name)))
                .and_modify(|names| *names = format!("{names} or {}", node.name))
                .or_insert_with(|| node.name.clone());
        }
        members
    }

    /// Returns whether the log entry at `index` must be encrypted. Moving the cutover does not excuse an entry.
    pub(crate) fn is_above_raft_cutover(&self, index: u64) -> bool {
        self.first_raft_cutover != 0 && index > self.first_raft_cutover
    }

    /// Returns the client values that may be on disk.
    pub(crate) fn planted(&self) -> &'a [Planted] {
        let canaries = self.subject.canaries.as_ref();
        canaries.map_or(&[], |canaries| canaries.planted())
    }

    /// Returns whether the plan tampered with a node's files, in which case the store cannot be blamed for their
    /// contents.
    fn is_tampered(&self, node: &NodePaths) -> bool {
        let evidence = self.evidence();
        evidence.is_some_and(|evidence| evidence.is_tampered(&node.name, AT_THE_END))
    }

    pub(crate) fn sidecars(&self) -> impl Iterator<Item = FinalSidecar<'_>> {
        let nodes = self.subject.nodes.iter().zip(&self.sidecars);
        nodes.filter_map(|(node, sidecar)| Some((node, sidecar.as_ref()?)))
    }

    /// Returns the final sidecars that the plan did not tamper with.
    pub(crate) fn own_sidecars(&self) -> Vec<FinalSidecar<'_>> {
        self.sidecars()
            .filter(|(node, _)| !self.is_tampered(node))
            .collect()
    }

    /// Returns the final sidecars of nodes that the plan tampered with and that have since recovered.
    pub(crate) fn recovered_sidecars(&self) -> Vec<FinalSidecar<'_>> {
        let has_recovered = |node: &NodePaths| {
            let evidence = self.evidence();
            evidence.is_some_and(|evidence| evidence.has_recovered(&node.name))
        };
        let tampered = self.sidecars().filter(|(node, _)| self.is_tampered(node));
        tampered.filter(|(node, _)| has_recovered(node)).collect()
    }

    /// Returns the node at index `position` as of the end of the run, with the keys of its own sidecar.
    pub(crate) fn final_node(&self, position: usize) -> Node<'_> {
        let nodes = &self.subject.nodes;
        let others = nodes
            .iter()
            .zip(&self.rings)
            .enumerate()
            .filter(|(other, _)| *other != position);
        let paths = &nodes[position];
        Node {
            ring: &self.rings[position],
            others: others
                .map(|(_, (node, ring))| (&*node.name, ring))
                .collect(),
            without_sidecar: self.without_sidecar.contains(&*paths.name),
            never_had_sidecar: self.sidecars[position].is_none(),
            ..self.node_during_run(paths, AT_THE_END, false)
        }
    }

    /// Returns a node as it was at some point during the run, with every key seen in the run.
    pub(crate) fn node_during_run<'n>(
        &'n self,
        paths: &'n NodePaths,
        time_ns: u64,
        is_down: bool,
    ) -> Node<'n> {
        Node {
            name: &paths.name,
            paths,
            group: DEFAULT_GROUP,
            ring: &self.ever,
            others: Vec::new(),
            dropped: self.states.dropped(&paths.name, time_ns),
            without_sidecar: false,
            never_had_sidecar: false,
            time_ns,
            is_down,
        }
    }

    /// Returns the byte strings that must not appear on any disk, which are the encodings of the KEK, of every
    /// DEK, and of the keys of a store file.
    pub(crate) fn secrets(&self) -> Vec<Secret> {
        let mut names = BTreeMap::new();
        let rings = self.rings.iter().chain([&self.ever]);
        for (id, key) in rings.flat_map(Keyring::keys) {
            // If a key ID has different bytes on different nodes, search for all of them.
            names.insert((id, *key.dek.expose()), format!("{} DEK {id}", key.purpose));
        }
        let keys = names
            .iter()
            .flat_map(|((_, key), name)| secrets::spellings(name, key));
        let kek = self.kek.into_iter();
        let texts = self
            .store_keys()
            .into_iter()
            .flat_map(|keys| &keys.secrets)
            .chain(&self.recovered_keys)
            .filter(|(_, text)| text.len() >= SHORTEST_BYTES);
        keys.chain(kek.flat_map(|kek| secrets::spellings("KEK", kek.expose())))
            .chain(texts.flat_map(|(name, text)| secrets::spellings_of_text(name, text)))
            .collect()
    }

    fn recover_keys(&self) -> BTreeSet<(String, String)> {
        let mut recovered = BTreeSet::new();
        for (_, secret) in self.store_keys().into_iter().flat_map(|keys| &keys.secrets) {
            for node in &self.subject.nodes {
                recovered.extend(vault_keys::recover(&node.data_dir, secret).unwrap_or_default());
            }
        }
        recovered
    }
}

/// Returns the first cutover index that a sidecar records, or 0. A lagging node's sidecar records none.
fn named(sidecars: &[FinalSidecar<'_>], index: fn(&Sidecar) -> u64) -> u64 {
    let mut indexes = sidecars.iter().map(|(_, sidecar)| index(sidecar));
    indexes.find(|index| *index != 0).unwrap_or_default()
}

pub(crate) fn sidecar_location(node: &NodePaths) -> Location {
    let path = node.sidecar.as_deref().unwrap_or(Path::new(""));
    Location::new(&node.name, Place::Sidecar, path)
}

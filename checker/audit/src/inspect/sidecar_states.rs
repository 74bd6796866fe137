//! Tracks each node's sidecar over time, and finds illegal transitions between consecutive states.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use keyquake_formats::sidecar::{Sidecar, SidecarError};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Place};

use crate::evidence::{CallKind, RunEvidence};
use crate::subject::NodePaths;
use crate::violation::Violations;

/// The age after which a sidecar must be durable. Stores sync their sidecar immediately, so this is long enough even on
/// a busy host.
pub(crate) const SYNCED_AFTER_NS: u64 = 2_000_000_000;

/// A sidecar at one point in time.
pub(crate) struct SidecarState {
    pub(crate) time_ns: u64,
    /// When the previous state was last observed, or 0 if unknown.
    pub(crate) not_yet_ns: u64,
    pub(crate) sidecar: Sidecar,
    pub(crate) path: PathBuf,
    pub(crate) location: Location,
    /// If the node lost power between the previous state and this one, how old the previous state was at that time.
    pub(crate) power_lost_after_ns: Option<u64>,
    pub(crate) contradictions: Vec<Contradiction>,
}

/// An illegal change from a sidecar's previous state.
pub(crate) struct Contradiction {
    anomaly: Anomaly,
    explanation: String,
    key_id: Option<u32>,
}

#[derive(Default)]
pub(crate) struct SidecarStates {
    /// The states of each node, oldest first.
    pub(crate) by_node: BTreeMap<String, Vec<SidecarState>>,
    /// The states observed after the plan modified a node's files. They are never evidence of a violation, but they can
    /// show that a key change was written before it was acknowledged.
    pub(crate) tampered: Vec<SidecarState>,
    /// The last known locations of sidecars that disappeared.
    pub(crate) disappeared: Vec<Location>,
    /// The malformed sidecars, each with its parse error.
    pub(crate) malformed_sidecars: Vec<(Location, String)>,
    /// Maps each retired key to a log index at or after the entry that retired it.
    pub(crate) retired: BTreeMap<u32, u64>,
    /// The nodes that had no sidecar when they were last polled.
    absent: BTreeSet<String>,
}

impl SidecarStates {
    /// Reads every sidecar that was collected.
    pub(crate) fn read(evidence: &RunEvidence) -> SidecarStates {
        let mut all = SidecarStates::default();
        for copy in &evidence.index.sidecars {
            let file = copy.file.as_ref().map(|file| evidence.dir.join(file));
            let times = (copy.time_ns, copy.not_yet_ns);
            if evidence.is_tampered(&copy.node, copy.time_ns) {
                let state = file.and_then(|file| state_of(&copy.node, &file, times).ok());
                all.tampered.extend(state);
            } else if let Some(file) = file {
                all.absent.remove(&copy.node);
                all.add(&copy.node, &file, times);
            } else {
                all.absent.insert(copy.node.clone());
                let states = all.by_node.get(&copy.node).map_or(&[][..], |states| states);
                let lost = age_at_power_loss(evidence, &copy.node, states, copy.time_ns);
                let last = states.last().map(|last| last.location.clone());
                let is_synced = lost.is_none_or(|age_ns| age_ns >= SYNCED_AFTER_NS);
                all.disappeared.extend(last.filter(|_| is_synced));
            }
        }
        // The copies of the nodes' files provide additional states.
        for copy in evidence.copies() {
            let paths = NodePaths::of_copy(evidence, copy);
            if let Some(file) = paths.sidecar.filter(|file| file.exists()) {
                all.add(&paths.name, &file, (copy.time_ns, 0));
            }
        }
        for (node, states) in &mut all.by_node {
            states.sort_by_key(|state| state.time_ns);
            for next in 1..states.len() {
                let (until, after) = states.split_at_mut(next);
                let (before, after) = (&until[next - 1], &mut after[0]);
                after.contradictions = contradictions(before, &after.sidecar, evidence);
                after.power_lost_after_ns = age_at_power_loss(evidence, node, until, after.time_ns);
            }
        }
        all.retired = all.retirements(evidence);
        all
    }

    /// Finds the retired keys. An indeterminate request has retired its key if the key disappeared from a sidecar.
    fn retirements(&self, evidence: &RunEvidence) -> BTreeMap<u32, u64> {
        let mut retired = BTreeMap::new();
        for call in evidence.calls.iter().filter(|call| call.entries_max > 0) {
            let CallKind::Retire { key_id } = call.kind else {
                continue;
            };
            let has_key = |sidecar: &Sidecar| sidecar.keys.contains_key(&key_id);
            let indexes = |is_present| {
                self.all()
                    .filter(move |(_, one)| has_key(one) == is_present)
                    .map(|(_, one)| one.raft_applied_index)
            };
            let created = indexes(true).min().unwrap_or(u64::MAX);
            let known = indexes(false)
                .filter(|index| *index > created)
                .chain(call.index)
                .chain(retired.get(&key_id).copied());
            retired.extend(known.min().map(|index| (key_id, index)));
        }
        retired
    }

    fn add(&mut self, node: &str, file: &Path, times: (u64, u64)) {
        match state_of(node, file, times) {
            Ok(state) => self.by_node.entry(node.to_owned()).or_default().push(state),
            // An unreadable copy of the sidecar is not the store's fault, so skip it.
            Err(SidecarError::Read { .. }) => {}
            Err(error) => {
                let location = Location::new(node, Place::Sidecar, file);
                self.malformed_sidecars.push((location, error.to_string()));
            }
        }
    }

    /// Returns whether a node had a sidecar when it was last polled.
    pub(crate) fn had_sidecar(&self, node: &str) -> bool {
        !self.absent.contains(node) && self.of(node).next().is_some()
    }

    /// Returns the states of a node's sidecar, oldest first.
    pub(crate) fn of(&self, node: &str) -> impl Iterator<Item = &Sidecar> {
        let states = self.by_node.get(node).into_iter().flatten();
        states.map(|state| &state.sidecar)
    }

    /// Returns every observed sidecar state with its node's name.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &Sidecar)> {
        self.by_node.iter().flat_map(|(node, states)| {
            let sidecars = states.iter().map(|state| &state.sidecar);
            sidecars.map(move |sidecar| (node.as_str(), sidecar))
        })
    }

    /// Returns each sidecar state that a node replaced with different contents.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = &Sidecar> {
        let pairs = self.by_node.values().flat_map(|states| states.windows(2));
        pairs
            .filter(|pair| pair[0].sidecar != pair[1].sidecar)
            .map(|pair| &pair[0].sidecar)
    }

    pub(crate) fn count(&self) -> usize {
        self.by_node.values().map(Vec::len).sum()
    }

    /// Returns the largest number of keys in any sidecar.
    pub(crate) fn keys_max(&self) -> usize {
        let keys = self.all().map(|(_, sidecar)| sidecar.keys.len());
        keys.max().unwrap_or_default()
    }

    /// Returns the keys that had been removed from a node's sidecar by `time_ns`, other than retired keys.
    pub(crate) fn dropped(&self, node: &str, time_ns: u64) -> BTreeSet<u32> {
        let states = self.by_node.get(node).map_or(&[][..], |states| states);
        let until = &states[..states.partition_point(|state| state.time_ns <= time_ns)];
        let mut ever = BTreeSet::new();
        for state in until {
            // A key lost in a power loss does not count as removed. ENC-SIDECAR-DURABLE checks such losses.
            if state.power_lost_after_ns.is_some() {
                ever.clear();
            }
            ever.extend(state.sidecar.keys.keys().copied());
        }
        if let Some(now) = until.last() {
            ever.retain(|id| !now.sidecar.keys.contains_key(id) && !self.retired.contains_key(id));
        }
        ever
    }

    /// Adds a violation for each illegal change that is one of `anomalies`, unless a power loss explains it.
    pub(crate) fn report(
        &self,
        invariant: Invariant,
        anomalies: &[Anomaly],
        findings: &mut Violations,
    ) {
        let states = self.by_node.values().flatten();
        for state in states.filter(|state| state.power_lost_after_ns.is_none()) {
            let named = state.contradictions.iter();
            for one in named.filter(|one| anomalies.contains(&one.anomaly)) {
                let key_id = one.key_id;
                let location = Location {
                    key_id,
                    ..state.location.clone()
                };
                findings.add(invariant, one.anomaly, location, &*one.explanation);
            }
        }
    }
}

fn state_of(
    node: &str,
    file: &Path,
    (time_ns, not_yet_ns): (u64, u64),
) -> Result<SidecarState, SidecarError> {
    Ok(SidecarState {
        time_ns,
        not_yet_ns,
        sidecar: Sidecar::read(file)?,
        path: file.to_owned(),
        location: Location::new(node, Place::Sidecar, file),
        power_lost_after_ns: None,
        contradictions: Vec::new(),
    })
}

/// Returns how old the last of `states` was when its node lost power, or `None` if there was no power loss between that
/// state and `time_ns`.
fn age_at_power_loss(
    evidence: &RunEvidence,
    node: &str,
    states: &[SidecarState],
    time_ns: u64,
) -> Option<u64> {
    let last = states.last()?;
    let mut losses = evidence.power_losses.get(node)?.iter();
    let (loss_start, _) =
        losses.find(|(loss_start, over)| last.time_ns < *over && time_ns > *loss_start)?;
    let alike = states
        .iter()
        .rev()
        .take_while(|state| state.sidecar == last.sidecar);
    let written = alike.last().map_or(last.time_ns, |first| first.time_ns);
    Some(loss_start.saturating_sub(written))
}

/// Returns the illegal changes between a sidecar and its previous state.
fn contradictions(
    before: &SidecarState,
    is: &Sidecar,
    evidence: &RunEvidence,
) -> Vec<Contradiction> {
    let was = &before.sidecar;
    let mut all = Vec::new();
    let mut add = |anomaly, key_id, text: String| {
        let explanation = format!("{text} (previous state: {})", before.path.display());
        all.push(Contradiction {
            anomaly,
            explanation,
            key_id,
        });
    };
    let indexes = (was.raft_applied_index, is.raft_applied_index);
    if indexes.1 < indexes.0 {
        let text = format!(
            "raft_applied_index decreased from {} to {}",
            indexes.0, indexes.1
        );
        add(Anomaly::AppliedIndexRegressed, None, text);
    }
    if was.storage_envelope_active && !is.storage_envelope_active {
        add(
            Anomaly::Phase1Off,
            None,
            "storage_envelope_active changed from true to false".to_owned(),
        );
    }
    let cutovers = |one: &Sidecar| {
        [
            one.storage_envelope_cutover_index,
            one.raft_envelope_cutover_index,
        ]
    };
    let cutovers = cutovers(was).into_iter().zip(cutovers(is));
    for (what, (was, is)) in ["storage", "raft"].into_iter().zip(cutovers) {
        if was == 0 || was == is {
            continue;
        }
        let text =
            format!("the index at which {what} encryption was enabled changed from {was} to {is}");
        let anomaly = if is == 0 {
            Anomaly::CutoverOff
        } else {
            Anomaly::CutoverMoved
        };
        add(anomaly, None, text.clone());
        if is < was {
            add(Anomaly::CutoverRegressed, None, text);
        }
    }
    let has_kept = was.keys.keys().any(|id| is.keys.contains_key(id));
    let must_keep = was.keys.keys().any(|id| !evidence.may_have_retired(*id));
    if !has_kept && must_keep && !is.keys.is_empty() {
        let (had, has) = (was.keys.keys(), is.keys.keys());
        let text =
            format!("all keys in the sidecar ({had:?}) were replaced by different keys ({has:?})");
        add(Anomaly::KeysReplaced, None, text);
        return all;
    }
    for (id, key) in &was.keys {
        match is.keys.get(id).map(|now| now.local_epoch) {
            None if evidence.may_have_retired(*id) => {}
            None => add(
                Anomaly::KeyMissing,
                Some(*id),
                format!("key {id} disappeared from the sidecar"),
            ),
            Some(now) if now < key.local_epoch => {
                let text = format!(
                    "the epoch of key {id} decreased from {} to {now}",
                    key.local_epoch
                );
                add(Anomaly::EpochRegressed, Some(*id), text);
            }
            Some(_) => {}
        }
    }
    all
}

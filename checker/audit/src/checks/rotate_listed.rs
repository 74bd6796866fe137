//! Checks ENC-ROTATE for a store whose encryption a store file describes.
//!
//! A listing does not show when a ciphertext was written. The runner therefore copies all disks once the nodes have
//! settled on a new key version. A ciphertext that is in none of the copies up to this *baseline* is newer than the
//! rotation. One that replication or compaction merely moves keeps its nonce and digest, so it is not new.

use std::collections::{BTreeMap, BTreeSet};

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Collection, Location, Place, Violation, counted};
use rustc_hash::FxHashSet;

use super::{AuditState, Basis, InvariantChecker, key_versions};
use crate::inspect::{ListedDisk, ListedRound};
use crate::violation::{Violations, violation};
use crate::wording::{list, seconds};

/// The number of acknowledged writes after which a node that has the new key must have used it.
const WRITES_MIN: usize = 25;

#[derive(Default)]
pub(super) struct ListedRotations {
    /// The identities of the ciphertexts in all earlier rounds.
    seen: FxHashSet<(u32, [u8; 12], [u8; 16])>,
    /// The highest key version in each node's listings.
    newest: BTreeMap<String, u32>,
    baselines: BTreeMap<String, Baseline>,
    /// The ciphertexts that are newer than a baseline, but use an older key.
    late: Vec<(Baseline, Violation)>,
    /// The number of distinct ciphertexts that had to use a rotated key.
    checked: u64,
    /// When each node's latest listed copy was taken, ignoring the copies of a node that was down.
    running_ns: BTreeMap<String, u64>,
    has_gap: bool,
}

#[derive(Clone, Copy)]
struct Baseline {
    version: u32,
    time_ns: u64,
    pid: Option<u32>,
    /// Whether the node's disk had data under the new key. Until it does, older writes may still be in a buffer.
    is_flushed: bool,
}

impl ListedRotations {
    fn see_disk(&mut self, disk: &ListedDisk<'_>) {
        let key_ids = disk.envelopes.iter().map(|(one, _)| one.key_id);
        let newest = self.newest.entry(disk.node.to_owned()).or_default();
        *newest = key_ids.fold(*newest, u32::max);
        let Some(&baseline) = self.baselines.get(disk.node) else {
            return;
        };
        let mut late =
            disk.envelopes.iter().map(|(one, _)| one).filter(|one| {
                one.key_id < baseline.version && !self.seen.contains(&one.identity())
            });
        if let Some(first) = late.next() {
            let text = format!(
                "{} stored {} under an old key after {}, when every running node had key version {}; the first uses \
                 version {} and is in {}",
                disk.node,
                counted(1 + late.count(), "new ciphertext"),
                seconds(baseline.time_ns),
                baseline.version,
                first.key_id,
                first.location
            );
            let location = Location::new(disk.node, Place::Other, &disk.dir).key_id(first.key_id);
            self.late
                .push((baseline, violation(Anomaly::OldKeyUsed, location, text)));
        }
    }

    fn set_baselines(&mut self, collection: &Collection, version: u32) {
        for copy in collection.nodes.iter().filter(|copy| !copy.is_down()) {
            let baseline = Baseline {
                version,
                time_ns: copy.time_ns,
                pid: copy.pid,
                is_flushed: self.newest.get(&copy.node) >= Some(&version),
            };
            self.baselines.insert(copy.node.clone(), baseline);
        }
    }
}

impl InvariantChecker for ListedRotations {
    fn listed(&mut self, round: &ListedRound<'_>, _: &mut Violations) {
        let copies = round.collection.iter().flat_map(|one| &one.nodes);
        for copy in copies.clone().filter(|copy| !copy.is_down()) {
            self.running_ns.insert(copy.node.clone(), copy.time_ns);
            // A restarted node may replay old log entries with the keys of their time.
            self.baselines
                .retain(|node, baseline| *node != copy.node || baseline.pid == copy.pid);
        }
        for disk in &round.disks {
            self.see_disk(disk);
        }
        let mut checked = FxHashSet::default();
        let mut all = Vec::new();
        for disk in &round.disks {
            let start = all.len();
            all.extend(disk.envelopes.iter().map(|(one, _)| one.identity()));
            if self
                .baselines
                .get(disk.node)
                .is_some_and(|one| one.is_flushed)
            {
                checked.extend(
                    all[start..]
                        .iter()
                        .copied()
                        .filter(|one| !self.seen.contains(one)),
                );
            }
        }
        self.checked += checked.len() as u64;
        self.seen.extend(all);
        for copy in copies.filter(|copy| copy.is_down()) {
            self.baselines.remove(&copy.node);
        }
        if !round.is_complete {
            // A ciphertext that only the unreadable listing had would later seem to be new.
            self.has_gap = true;
        }
        if let Some(collection) = round.collection.filter(|_| !self.has_gap)
            && let Some(version) = collection.key_version
        {
            self.set_baselines(collection, version);
        }
    }

    fn verdict(&mut self, all: &mut AuditState<'_>) -> Option<Basis> {
        let (evidence, keys) = (all.known.evidence()?, all.known.store_keys()?);
        let reports = keys.versions.as_ref()?;
        key_versions::check(evidence, reports, &mut all.findings);
        let versions = BTreeSet::from_iter(reports.iter().map(|one| one.version));
        let listed = &all.tally.listings.key_ids;
        if !versions.is_empty() && !listed.is_empty() && versions.is_disjoint(listed) {
            let reason = format!(
                "The `envelopes` command and the `active-key` query number the keys differently: no ciphertext uses \
                 a reported version ({})",
                list(&versions)
            );
            return Some(Basis::new(0, Err(reason)));
        }
        for (baseline, found) in self.late.drain(..) {
            let node = found.location.node.as_deref().unwrap_or_default();
            let period = baseline.time_ns..self.running_ns.get(node).copied().unwrap_or_default();
            let writes = evidence
                .acknowledged_ns
                .iter()
                .filter(|time| period.contains(*time));
            let never_switched = !self.has_gap
                && self.newest.get(node) < Some(&baseline.version)
                && writes.count() >= WRITES_MIN;
            if baseline.is_flushed || never_switched {
                all.findings
                    .push_by_cause(Invariant::EncRotate, Anomaly::OldKeyUsed, "", found);
            }
        }
        if !reports.iter().any(|one| one.is_final) {
            let error = keys
                .version_error
                .as_deref()
                .unwrap_or("no node was queried");
            let reason = format!("No node reported its key version at the end of the run: {error}");
            return Some(Basis::new(0, Err(reason)));
        }
        let changes = versions.len() as u64 - 1;
        let unchanged = "The key version did not change";
        let monotonic = format!(
            "The key version never decreased across {}",
            counted(versions.len(), "version")
        );
        let basis = match all.check_listings() {
            None => Basis::optional(
                changes,
                unchanged,
                format!(
                    "{monotonic}; without an `envelopes` command, the key of new data is not checked"
                ),
            ).except(["the key of new data (the store file has no `envelopes` command)".to_owned()]),
            Some(Err(reason)) => Basis::new(0, Err(reason)),
            Some(Ok(())) if changes == 0 => Basis::new(0, Ok(unchanged.to_owned())),
            Some(Ok(())) => Basis::optional(
                self.checked,
                &format!(
                    "{monotonic}, but no listed write followed a fault-free second after a rotation"
                ),
                format!(
                    "{monotonic}, and no old key was used: checked {}",
                    counted(self.checked, "new ciphertext")
                ),
            ),
};
        Some(basis.except(all.tally.listings.unchecked()))
    }
}

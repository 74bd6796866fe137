//! Enforces the storage limit for run data in a share. Each shard enforces its portion of the limit, and `keyquake
//! merge` enforces the total.

use std::collections::BTreeMap;

use jiff::Timestamp;
use keyquake_findings::Signature;
use keyquake_trials::TrialRecord;

use super::store::ShareStore;
use crate::findings::class::PlanSize;
use crate::findings::retention::removal_order;
use crate::findings::totals::TrialTotals;

/// Tracks the run data in a share, and the findings that determine which data is deleted first.
pub struct ShareQuota {
    /// The storage limit in bytes.
    keep: u64,
    /// The compressed size of each trial's data, by trial ID.
    data: BTreeMap<String, u64>,
    /// The position of each trial with data in the order of deletion.
    order: BTreeMap<String, (u8, Timestamp)>,
    /// The shortest trial of each finding, whose data is never deleted.
    shortest: BTreeMap<Signature, (PlanSize, String)>,
}

/// Returns the compressed size of each run's data in the share, by run ID.
pub fn data_sizes(share_store: &ShareStore) -> anyhow::Result<BTreeMap<String, u64>> {
    let sizes = share_store.list("data")?.into_iter().filter_map(|object| {
        let name = object.name.strip_prefix("data/")?;
        Some((name.strip_suffix(".tar.zst")?.to_owned(), object.bytes))
    });
    Ok(sizes.collect())
}

impl ShareQuota {
    /// Creates the quota. `data` has the compressed size of the data that is already in the share, and `is_shared` selects
    /// the IDs of its trials.
    pub fn new(
        keep: u64,
        data: BTreeMap<String, u64>,
        totals: &TrialTotals,
        is_shared: impl Fn(&String) -> bool,
    ) -> ShareQuota {
        let mut quota = ShareQuota {
            keep,
            data,
            order: BTreeMap::new(),
            shortest: BTreeMap::new(),
        };
        for (id, row) in totals.rows.iter().filter(|(id, _)| is_shared(id)) {
            if quota.data.contains_key(id) {
                quota
                    .order
                    .insert(id.clone(), removal_order(row.verdict, row.started));
            }
            for one in row.sightings.iter().filter(|_| row.counts) {
                quota.add_occurrence(totals.classes.signature(one), row.plan, id);
            }
        }
        quota
    }

    fn is_shorter(&self, signature: &Signature, plan: PlanSize) -> bool {
        self.shortest
            .get(signature)
            .is_none_or(|(known, _)| plan < *known)
    }

    fn add_occurrence(&mut self, signature: &Signature, plan: PlanSize, id: &str) {
        if self.is_shorter(signature, plan) {
            self.shortest
                .insert(signature.clone(), (plan, id.to_owned()));
        }
    }

    /// Returns whether to upload a trial's data. It is uploaded if the share has space for it, or if this is the
    /// shortest trial that shows some finding. Any other data would soon be evicted.
    pub fn wants(&self, trial: &TrialRecord) -> bool {
        let largest = self.data.values().max().copied().unwrap_or_default();
        if self.bytes() + largest <= self.keep {
            return true;
        }
        trial.note.counts
            && trial
                .occurrences
                .iter()
                .any(|one| self.is_shorter(&one.signature, PlanSize::of(trial)))
    }

    /// Records a trial's data, and returns the IDs of the trials whose data must be deleted to stay within the limit.
    pub fn add(&mut self, trial: &TrialRecord, bytes: u64) -> Vec<String> {
        self.order.insert(
            trial.id.clone(),
            removal_order(trial.verdict, trial.started),
        );
        for one in trial.occurrences.iter().filter(|_| trial.note.counts) {
            self.add_occurrence(&one.signature, PlanSize::of(trial), &trial.id);
        }
        self.data.insert(trial.id.clone(), bytes);
        self.excess()
    }

    /// Evicts trial data until the total size is within the limit, and returns the IDs of the evicted trials.
    pub fn excess(&mut self) -> Vec<String> {
        let (mut removed, mut bytes) = (Vec::new(), self.bytes());
        let mut order = Vec::from_iter(self.order.iter().map(|(id, order)| (*order, id.clone())));
        order.sort();
        for (_, id) in order {
            if bytes <= self.keep {
                break;
            }
            if self.shortest.values().all(|(_, needed)| *needed != id) {
                bytes -= self.data.remove(&id).unwrap_or_default();
                self.order.remove(&id);
                removed.push(id);
            }
        }
        removed
    }

    fn bytes(&self) -> u64 {
        self.data.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use keyquake_judge::Verdict;

    use super::*;
    use crate::findings::tracked::tests::trial;

    #[test]
    fn evicts_valid_trials_first_and_keeps_the_shortest_of_a_finding() {
        let valid = |id: &str| TrialRecord {
            verdict: Some(Verdict::Valid),
            ..trial(id, &[])
        };
        let short = TrialRecord {
            plan_s: 10.0,
            ..trial("1", &["lost"])
        };
        let mut quota = ShareQuota::new(30, BTreeMap::new(), &TrialTotals::default(), |_| true);
        assert!(quota.add(&short, 10).is_empty());
        assert!(quota.add(&valid("2"), 10).is_empty());
        assert!(quota.wants(&valid("3")));
        assert!(quota.add(&trial("3", &["lost"]), 10).is_empty());
        assert!(!quota.wants(&valid("4")) && !quota.wants(&trial("4", &["lost"])));
        assert!(quota.wants(&trial("4", &["stale"])));
        assert_eq!(quota.add(&trial("4", &["lost"]), 10), ["2"]);
        assert_eq!(quota.add(&trial("5", &["lost"]), 15), ["3", "4"]);
    }
}

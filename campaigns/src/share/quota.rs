//! Enforces the storage limit for run data in a share. Each shard enforces its portion of the limit, and `keyquake
//! merge` enforces the total.

use std::collections::BTreeMap;

use keyquake_trials::TrialRecord;

use super::store::ShareStore;
use crate::findings::store::removal_order;

/// Tracks the run data in a share, and the findings that determine which data is deleted first.
pub struct ShareQuota {
    /// The storage limit in bytes.
    keep: u64,
    /// The compressed size of each trial's data, by trial ID.
    data: BTreeMap<String, u64>,
    /// The trials that have data or findings.
    trials: BTreeMap<String, TrialRecord>,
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
    /// Creates the quota. `data` has the compressed size of the data that is already in the share.
    pub fn new<'a>(
        keep: u64,
        data: BTreeMap<String, u64>,
        trials: impl Iterator<Item = &'a TrialRecord>,
    ) -> ShareQuota {
        let matters =
            |trial: &&TrialRecord| !trial.occurrences.is_empty() || data.contains_key(&trial.id);
        let trials = trials
            .filter(matters)
            .map(|trial| (trial.id.clone(), trial.for_findings()));
        ShareQuota {
            keep,
            trials: trials.collect(),
            data,
        }
    }

    /// Returns whether to upload a trial's data. It is uploaded if the share has space for it, or if this is the
    /// shortest trial that shows some finding. Any other data would soon be evicted.
    pub fn wants(&self, trial: &TrialRecord) -> bool {
        let largest = self.data.values().max().copied().unwrap_or_default();
        if self.bytes() + largest <= self.keep {
            return true;
        }
        let with_it = self.trials.values().chain([trial]);
        !removal_order(with_it).iter().any(|one| one.id == trial.id)
    }

    /// Records a trial's data, and returns the IDs of the trials whose data must be deleted to stay within the limit.
    pub fn add(&mut self, trial: &TrialRecord, bytes: u64) -> Vec<String> {
        self.trials.insert(trial.id.clone(), trial.for_findings());
        self.data.insert(trial.id.clone(), bytes);
        self.excess()
    }

    /// Evicts trial data until the total size is within the limit, and returns the IDs of the evicted trials.
    pub fn excess(&mut self) -> Vec<String> {
        let mut removed = Vec::new();
        if self.bytes() <= self.keep {
            return removed;
        }
        let order: Vec<String> = removal_order(self.trials.values())
            .into_iter()
            .map(|trial| trial.id.clone())
            .collect();
        for id in order {
            if self.bytes() <= self.keep {
                break;
            }
            if self.data.remove(&id).is_some() {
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
        let mut quota = ShareQuota::new(30, BTreeMap::new(), std::iter::empty());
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

//! The room that data of runs takes in a share. Each shard looks after its part of it, and a merge after all.

use std::collections::BTreeMap;

use keyquake_trials::TrialRecord;

use super::place::SharedPlace;
use crate::findings::store::removal_order;

/// The trials with data, and those with findings, which decide on the choice.
pub struct SharedRoom {
    /// Bytes that the data may take.
    keep: u64,
    /// Packed bytes by the ids of trials.
    data: BTreeMap<String, u64>,
    /// Trials that have data or findings.
    trials: BTreeMap<String, TrialRecord>,
}

/// Returns the compressed size of each run's data in the share, by run ID.
pub fn data_sizes(place: &SharedPlace) -> anyhow::Result<BTreeMap<String, u64>> {
    let sizes = place.list("data")?.into_iter().filter_map(|object| {
        let name = object.name.strip_prefix("data/")?;
        Some((name.strip_suffix(".tar.zst")?.to_owned(), object.bytes))
    });
    Ok(sizes.collect())
}

impl SharedRoom {
    /// `data` is what lies there, with its packed bytes.
    pub fn new<'a>(
        keep: u64,
        data: BTreeMap<String, u64>,
        trials: impl Iterator<Item = &'a TrialRecord>,
    ) -> SharedRoom {
        let matters =
            |trial: &&TrialRecord| !trial.sightings.is_empty() || data.contains_key(&trial.id);
        let trials = trials.filter(matters);
        let trials = trials.map(|trial| (trial.id.clone(), trial.for_findings()));
        SharedRoom {
            keep,
            trials: trials.collect(),
            data,
        }
    }

    /// Whether the data of a trial is worth being brought here: there is room, or no shorter trial shows one of its
    /// findings. Other data would soon be removed again.
    pub fn wants(&self, trial: &TrialRecord) -> bool {
        let largest = self.data.values().max().copied().unwrap_or_default();
        if self.bytes() + largest <= self.keep {
            return true;
        }
        let with_it = self.trials.values().chain([trial]);
        !removal_order(with_it).iter().any(|one| one.id == trial.id)
    }

    /// Adds the data of a trial, and gives the ids of those that lose theirs for it.
    pub fn add(&mut self, trial: &TrialRecord, bytes: u64) -> Vec<String> {
        self.trials.insert(trial.id.clone(), trial.for_findings());
        self.data.insert(trial.id.clone(), bytes);
        self.excess()
    }

    /// Takes out what is too much, and gives the ids.
    pub fn excess(&mut self) -> Vec<String> {
        let mut removed = Vec::new();
        if self.bytes() <= self.keep {
            return removed;
        }
        let order = removal_order(self.trials.values());
        let order: Vec<String> = order.into_iter().map(|trial| trial.id.clone()).collect();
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
    fn valid_trials_make_room_and_the_shortest_one_of_a_finding_stays() {
        let valid = |id: &str| TrialRecord {
            verdict: Some(Verdict::Valid),
            ..trial(id, &[])
        };
        let short = TrialRecord {
            plan_s: 10.0,
            ..trial("1", &["lost"])
        };
        let mut room = SharedRoom::new(30, BTreeMap::new(), std::iter::empty());
        assert!(room.add(&short, 10).is_empty());
        assert!(room.add(&valid("2"), 10).is_empty());
        assert!(room.wants(&valid("3")));
        assert!(room.add(&trial("3", &["lost"]), 10).is_empty());
        assert!(!room.wants(&valid("4")) && !room.wants(&trial("4", &["lost"])));
        assert!(room.wants(&trial("4", &["stale"])));
        assert_eq!(room.add(&trial("4", &["lost"]), 10), ["2"]);
        assert_eq!(room.add(&trial("5", &["lost"]), 15), ["3", "4"]);
    }
}

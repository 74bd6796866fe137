//! Finds the plan features that are common to all occurrences of a finding and unlikely to be a coincidence.

use std::collections::HashSet;

use keyquake_trials::{TrialRecord, is_outcome};

/// The number of times that a finding must have occurred before common features are reported. With only one or two
/// occurrences, the plans have dozens of features in common by chance.
pub(super) const OCCURRENCES_MIN: usize = 3;
/// The significance threshold. A common feature is reported only if the probability that all affected trials have it by
/// chance is at most this value.
const CHANCE_MAX: f64 = 0.01;
const LISTED: usize = 4;

/// A plan feature that every trial with a finding has.
pub struct SharedFeature {
    pub feature: &'static str,
    /// The number of trials that show the finding.
    pub(super) shown: usize,
    /// The numbers of all trials with and without the feature.
    pub(super) with: usize,
    pub(super) without: usize,
}

/// Returns the features that all trials with these IDs have, if there are enough of those trials.
pub(super) fn shared_features<'a>(
    ids: &[String],
    trials: impl Iterator<Item = &'a TrialRecord>,
) -> Vec<SharedFeature> {
    let ids: HashSet<&String> = ids.iter().collect();
    // Records from other hosts may have no features.
    let trials =
        Vec::from_iter(trials.filter(|trial| trial.is_rated() && !trial.features.is_empty()));
    let showing = Vec::from_iter(trials.iter().filter(|trial| ids.contains(&trial.id)));
    if showing.len() < OCCURRENCES_MIN {
        return Vec::new();
    }
    let is_shared = |feature: &&str| {
        !is_outcome(feature) && showing.iter().all(|trial| trial.features.contains(feature))
    };
    let count = |feature| {
        let with = trials
            .iter()
            .filter(|trial| trial.features.contains(feature))
            .count();
        SharedFeature {
            feature,
            shown: showing.len(),
            with,
            without: trials.len() - with,
        }
    };
    showing[0]
        .features
        .iter()
        .filter(is_shared)
        .map(count)
        .collect()
}

/// Returns the features common to the trials with these IDs, sorted by frequency among all trials, rarest first.
pub(super) fn common_features<'a>(
    ids: &[String],
    trials: impl Iterator<Item = &'a TrialRecord>,
) -> Vec<&'static str> {
    let mut common = shared_features(ids, trials);
    common.retain(|one| {
        (one.with as f64 / (one.with + one.without) as f64).powf(one.shown as f64) <= CHANCE_MAX
    });
    common.sort_by_key(|one| one.with);
    common.iter().take(LISTED).map(|one| one.feature).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_only_distinctive_features() {
        let trials = Vec::from_iter((0..20).map(|id| {
            let features: &[&str] = if id < 4 {
                &["nodes 3", "step member"]
            } else {
                &["nodes 3"]
            };
            TrialRecord {
                id: id.to_string(),
                features: features.iter().collect(),
                verdict: Some(keyquake_judge::Verdict::Violated),
                ..TrialRecord::default()
            }
        }));
        let common = |count: u32| {
            common_features(
                &Vec::from_iter((0..count).map(|id| id.to_string())),
                trials.iter(),
            )
        };
        assert_eq!(common(4), ["step member"]);
        assert!(common(2).is_empty() && common(5).is_empty());
    }
}

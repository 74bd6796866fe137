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

/// Returns the features common to the trials with these IDs, sorted by frequency among all trials, rarest first.
pub(super) fn common_features<'a>(
    ids: &[String],
    trials: impl Iterator<Item = &'a TrialRecord>,
) -> Vec<&'static str> {
    let ids: HashSet<&String> = ids.iter().collect();
    // Records from other hosts may have no features.
    let trials =
        Vec::from_iter(trials.filter(|trial| trial.note.counts && !trial.features.is_empty()));
    let showing = Vec::from_iter(trials.iter().filter(|trial| ids.contains(&trial.id)));
    if showing.len() < OCCURRENCES_MIN {
        return Vec::new();
    }
    let mut common = Vec::new();
    for feature in showing[0]
        .features
        .iter()
        .filter(|feature| !is_outcome(feature))
    {
        if showing.iter().all(|trial| trial.features.contains(feature)) {
            let with = trials
                .iter()
                .filter(|trial| trial.features.contains(feature))
                .count();
            let chance = (with as f64 / trials.len() as f64).powf(showing.len() as f64);
            common.extend((chance <= CHANCE_MAX).then_some((with, feature)));
        }
    }
    common.sort_unstable();
    common
        .into_iter()
        .take(LISTED)
        .map(|(_, feature)| feature)
        .collect()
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

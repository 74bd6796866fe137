//! Finds the plan features that are common to all occurrences of a finding and unlikely to be a coincidence.

use keyquake_trials::{Features, is_outcome};

use super::totals::StoreTotals;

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

/// Counts the trials with each of the `features` that all `shown` trials of a finding have, if there are enough of those.
pub(super) fn shared_features(
    features: &Features,
    shown: usize,
    store: &StoreTotals,
) -> Vec<SharedFeature> {
    let count = |feature: &'static str| {
        let with = *store
            .features
            .get(feature)
            .filter(|_| shown >= OCCURRENCES_MIN && !is_outcome(feature))?;
        Some(SharedFeature {
            feature,
            shown,
            with,
            without: store.rated - with,
        })
    };
    features.iter().filter_map(count).collect()
}

/// Returns the shared features that are distinctive, rarest first.
pub(super) fn common_features(
    features: &Features,
    shown: usize,
    store: &StoreTotals,
) -> Vec<&'static str> {
    let mut common = shared_features(features, shown, store);
    common.retain(|one| {
        (one.with as f64 / (one.with + one.without) as f64).powf(one.shown as f64) <= CHANCE_MAX
    });
    common.sort_by_key(|one| one.with);
    common.iter().take(LISTED).map(|one| one.feature).collect()
}

#[cfg(test)]
mod tests {
    use super::super::aggregate::tests::findings;
    use super::super::tracked::tests::trial;

    #[test]
    fn lists_only_distinctive_features() {
        let common = |affected: usize| {
            let trials = Vec::from_iter((0..20).map(|id| {
                let mut trial = trial(&id.to_string(), &["lost"][..usize::from(id < affected)]);
                trial.features = ["nodes 3", "step member"][..1 + usize::from(id < 4)]
                    .iter()
                    .collect();
                trial
            }));
            findings(trials.iter()).remove(0).common
        };
        assert_eq!(common(4), ["step member"]);
        assert!(common(2).is_empty() && common(5).is_empty());
    }
}

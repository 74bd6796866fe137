//! Tracks coverage as the pairs of plan features that trials have tested.

mod stored;

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::features::{Feature, Features};
use crate::record::TrialRecord;
use crate::shard::Shard;

/// Returns whether a feature describes the expected outcome of an operator step. Such features are excluded from pairs,
/// because there are too many of them.
pub fn is_outcome(feature: &str) -> bool {
    feature.contains(':')
}

/// The index of a feature in the list of features whose pairs are tracked.
type FeatureIndex = usize;

/// The combinations of features that trials have covered.
#[derive(Clone)]
pub struct Coverage {
    /// The shard, which determines which combinations to prefer when choosing trials.
    shard: Shard,
    /// The number of random plans that were generated to find the possible combinations.
    sampled: u32,
    /// The number of started trials.
    started: u32,
    /// The statistics of each feature, indexed by its number.
    yields: Vec<FeatureStats>,
    /// The features that form pairs, in index order.
    combined: Vec<&'static Feature>,
    outcomes: Vec<&'static Feature>,
    /// The statistics of each pair of features, indexed by [`pair_at`]. They are stored contiguously, because each
    /// trial updates many pairs.
    pairs: Vec<Tried>,
}

/// How often and when a pair of features was tested. The counts are zero if the pair is possible but untested.
#[derive(Clone, Copy, Default)]
struct Tried {
    is_possible: bool,
    times: u32,
    last: Option<Timestamp>,
    /// The number of running trials with this pair.
    in_progress: u32,
}

/// The statistics of the trials with one feature.
#[derive(Clone, Copy, Default)]
struct FeatureStats {
    /// Whether any plan had the feature.
    is_known: bool,
    /// The feature's index in `Coverage::combined`, or `None` if its pairs are not tracked.
    index: Option<FeatureIndex>,
    /// The number of sampled plans that have the feature.
    sampled: u32,
    trials: u32,
    /// The number of trials with findings.
    found: u32,
    /// The number of inconclusive or failed trials since the last valid or violated one.
    in_vain: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoverageSummary {
    pub pairs: usize,
    pub pairs_possible: usize,
    /// A pair that has never been covered, or else the least recently covered pair.
    pub oldest_gap: Option<Gap>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub pair: [String; 2],
    /// When the pair was last covered, or `None` if it never was.
    pub last: Option<Timestamp>,
}

impl Default for Coverage {
    fn default() -> Self {
        Coverage {
            shard: Shard::UNSHARDED,
            sampled: 0,
            started: 0,
            yields: Vec::new(),
            combined: Vec::new(),
            outcomes: Vec::new(),
            pairs: Vec::new(),
        }
    }
}

impl Coverage {
    /// Prefers the combinations assigned to `shard`. The other shards cover the remaining combinations concurrently,
    /// without any communication.
    #[must_use]
    pub fn of_shard(self, shard: Shard) -> Coverage {
        Coverage { shard, ..self }
    }

    /// Records that the feature pairs of a randomly generated plan can be tested.
    pub fn is_possible(&mut self, features: &Features) {
        self.change(features, |_| {});
        self.sampled += 1;
        for feature in features.all() {
            self.yield_of(feature).sampled += 1;
        }
    }

    /// Adds a finished trial. An inconclusive or failed trial covers nothing.
    pub fn add(&mut self, trial: &TrialRecord) {
        let Some(tried) = trial.tried() else {
            return self.in_vain(&trial.features);
        };
        // The ledger stores whole seconds.
        let started = Timestamp::from_second(trial.started.as_second()).ok();
        self.change(tried, |pair| {
            pair.times += 1;
            pair.last = pair.last.max(started);
        });
        for feature in tried.all() {
            let of_feature = self.yield_of(feature);
            of_feature.trials += 1;
            of_feature.found += u32::from(!trial.occurrences.is_empty());
            of_feature.in_vain = 0;
        }
    }

    /// Records an inconclusive or failed trial.
    pub fn in_vain(&mut self, features: &Features) {
        for feature in features.all() {
            self.yield_of(feature).in_vain += 1;
        }
    }

    /// Marks a trial as running, so that concurrent trials prefer other combinations.
    pub fn start(&mut self, features: &Features) {
        self.started += 1;
        self.change(features, |pair| pair.in_progress += 1);
    }

    /// Marks a running trial as finished.
    pub fn end(&mut self, features: &Features) {
        self.change(features, |pair| {
            pair.in_progress = pair.in_progress.saturating_sub(1)
        });
    }

    /// Updates the entry of each pair of `features`.
    fn change(&mut self, features: &Features, change_pair: impl Fn(&mut Tried)) {
        let indexes = self.indexes(features);
        for pair in pairs(&indexes) {
            let pair = &mut self.pairs[pair_at(pair)];
            pair.is_possible = true;
            change_pair(pair);
        }
    }

    /// Returns the score of a candidate trial with these features.
    ///
    /// New pairs raise the score, as do features that were rarely tested or produced findings. Features
    /// whose recent trials were inconclusive lower the score, so they are chosen only once everything else is covered.
    /// A pair that is assigned to another shard has less weight. The trials of other shards are unknown, so the number
    /// that tested a feature is estimated from how often the feature occurs in random plans.
    pub fn worth(&mut self, features: &Features) -> f64 {
        const RARE: f64 = 400.0;
        const IN_VAIN: f64 = 0.25;
        const OF_OTHERS: f64 = 0.3;
        let indexes = self.indexes(features);
        let pairs = pairs(&indexes).map(|pair| {
            let part = if self.is_own(pair) { 1.0 } else { OF_OTHERS };
            let tried = self.pairs[pair_at(pair)];
            part / f64::from(1 + tried.times + tried.in_progress)
        });
        let started_by_others = f64::from(self.started) * f64::from(self.shard.total() - 1);
        let yields = || features.all().map(|feature| self.yields[feature.number]);
        let rare = yields().map(|of_feature| {
            let finds = f64::from(of_feature.found) / f64::from(of_feature.trials.max(1));
            let frequency = f64::from(of_feature.sampled) / f64::from(self.sampled.max(1));
            let tried = f64::from(of_feature.trials + 1) + started_by_others * frequency;
            RARE * (1.0 + finds) / tried.powi(2)
        });
        // A single inconclusive trial is ignored. It is usually caused by host load, and it may have triggered a bug.
        let in_vain = yields().map(|of_feature| of_feature.in_vain.saturating_sub(1).min(8));
        let chance = IN_VAIN.powi(in_vain.sum::<u32>() as i32);
        (pairs.sum::<f64>() + rare.sum::<f64>()) * chance
    }

    /// Returns whether a pair is assigned to this shard.
    fn is_own(&self, pair: [FeatureIndex; 2]) -> bool {
        let [one, other] = pair.map(|index| self.combined[index].hash);
        self.shard.owns(one.wrapping_add(other))
    }

    /// Returns the number of trials for each outcome of an operator step.
    pub fn outcomes(&self) -> BTreeMap<String, u32> {
        let times = self.outcomes.iter().map(|feature| {
            let trials = self.yields[feature.number].trials;
            (feature.label.clone(), trials)
        });
        times.collect()
    }

    pub fn summary(&self) -> CoverageSummary {
        let possible = || self.pairs.iter().filter(|pair| pair.is_possible);
        let indexes: Vec<FeatureIndex> = (0..self.combined.len()).collect();
        let oldest = pairs(&indexes)
            .map(|pair| (self.pairs[pair_at(pair)], pair))
            .filter(|(tried, _)| tried.is_possible)
            .min_by_key(|(tried, pair)| (tried.last, *pair));
        CoverageSummary {
            pairs: possible().filter(|pair| pair.times > 0).count(),
            pairs_possible: possible().count(),
            oldest_gap: oldest.map(|(tried, pair)| Gap {
                pair: pair.map(|index| self.combined[index].label.clone()),
                last: tried.last,
            }),
        }
    }

    /// Returns the indexes of the features that form pairs, which excludes step outcomes. They are
    /// sorted, so that each combination has one canonical form.
    fn indexes(&mut self, features: &Features) -> Vec<FeatureIndex> {
        let indexes = features
            .all()
            .filter_map(|feature| self.yield_of(feature).index);
        let mut indexes: Vec<FeatureIndex> = indexes.collect();
        indexes.sort_unstable();
        indexes
    }

    fn yield_of(&mut self, feature: &'static Feature) -> &mut FeatureStats {
        if self.yields.len() <= feature.number {
            self.yields
                .resize(feature.number + 1, FeatureStats::default());
        }
        if !self.yields[feature.number].is_known {
            self.add_feature(feature);
        }
        &mut self.yields[feature.number]
    }

    fn add_feature(&mut self, feature: &'static Feature) {
        let of_feature = &mut self.yields[feature.number];
        of_feature.is_known = true;
        if is_outcome(&feature.label) {
            self.outcomes.push(feature);
            return;
        }
        let index = self.combined.len();
        of_feature.index = Some(index);
        self.combined.push(feature);
        // Grow `pairs` to hold every combination with the new feature. The required length is the
        // position of the first combination that would use the next feature index.
        let pairs = pair_at([0, index + 1]);
        self.pairs.resize(pairs, Tried::default());
    }
}

fn pairs(indexes: &[FeatureIndex]) -> impl Iterator<Item = [FeatureIndex; 2]> + '_ {
    let all = indexes.iter().enumerate();
    all.flat_map(|(at, higher)| indexes[..at].iter().map(|lower| [*lower, *higher]))
}

/// Returns the position of a pair in the list of all pairs. Adding a feature only appends to that list. The lower
/// index must come first.
fn pair_at([low, high]: [FeatureIndex; 2]) -> usize {
    high * high.saturating_sub(1) / 2 + low
}

#[cfg(test)]
mod tests {
    use keyquake_judge::Verdict;
    use keyquake_nemesis::SeededRng;

    use super::*;

    fn trial(features: Features) -> TrialRecord {
        TrialRecord {
            features,
            verdict: Some(Verdict::Valid),
            ..TrialRecord::default()
        }
    }

    #[test]
    fn counts_coverage_and_prefers_new_combinations() {
        let set = |labels: &str| labels.split(' ').collect::<Features>();
        let mut coverage = Coverage::default();
        coverage.is_possible(&set("a b c"));
        coverage.is_possible(&set("a b d"));
        let record = |labels: &str| trial(set(labels));
        coverage.add(&record("a b c"));
        let summary = coverage.summary();
        assert_eq!((summary.pairs, summary.pairs_possible), (3, 5));
        let gap = summary.oldest_gap.expect("two pairs were never covered");
        assert!(gap.pair.contains(&"d".to_owned()) && gap.last.is_none());
        assert!(coverage.worth(&set("a b d")) > coverage.worth(&set("a b c")));
        coverage.add(&record("a b d"));
        assert!(coverage.summary().oldest_gap.unwrap().last.is_some());
        let mut stored: Coverage =
            serde_json::from_str(&serde_json::to_string(&coverage).unwrap()).unwrap();
        assert_eq!(stored.summary(), coverage.summary());
        assert_eq!(stored.worth(&set("a b d")), coverage.worth(&set("a b d")));
    }

    const FEATURES: u64 = 40;
    const PAIRS: usize = 780;

    /// Returns the features of a random plan, which always include the first three. Higher-numbered features are
    /// increasingly rare.
    fn plan(rng: &mut SeededRng) -> Features {
        let is_in = |feature: &u64| *feature < 3 || rng.below(2 * FEATURES) < FEATURES - feature;
        let features = (0..FEATURES).filter(is_in);
        features.map(|feature| feature.to_string()).collect()
    }

    /// Returns the number of feature pairs that these shards do not cover.
    fn left_by(shards: &[Shard], trials: usize) -> usize {
        let mut all = Coverage::default();
        for (at, shard) in shards.iter().enumerate() {
            let mut own = Coverage::default().of_shard(*shard);
            let mut rng = SeededRng::new([1; 32], at as u64);
            (0..100).for_each(|_| own.is_possible(&plan(&mut rng)));
            for _ in 0..trials {
                let generated = (0..20).map(|_| plan(&mut rng));
                let worth = generated.map(|one| (own.worth(&one), one));
                let best = worth.max_by(|(one, _), (other, _)| one.total_cmp(other));
                let chosen = trial(best.unwrap().1);
                own.start(&chosen.features);
                own.end(&chosen.features);
                own.add(&chosen);
                all.add(&chosen);
            }
        }
        PAIRS - all.summary().pairs
    }

    #[test]
    fn shards_cover_almost_as_much_as_one_host() {
        let shards = (1..=8).map(|number| Shard::new(number, 8).unwrap());
        let shards = left_by(&shards.collect::<Vec<_>>(), 10);
        let one = left_by(&[Shard::UNSHARDED], 80);
        let strangers = left_by(&[Shard::UNSHARDED; 8], 10);
        assert!(
            shards < one + PAIRS / 100 && 4 * shards < 3 * strangers,
            "uncovered pairs: {one} on one host, {shards} with shards, {strangers} on independent hosts"
        );
    }

    #[test]
    fn one_inconclusive_trial_does_not_lower_the_score() {
        let features: Features = ["a", "b"].into_iter().collect();
        let mut coverage = Coverage::default();
        coverage.is_possible(&features);
        let before = coverage.worth(&features);
        coverage.in_vain(&features);
        assert!(coverage.worth(&features) >= before);
        coverage.in_vain(&features);
        assert!(coverage.worth(&features) < before);
    }

    #[test]
    fn failed_and_inconclusive_trials_cover_nothing() {
        let set = |labels: &str| labels.split(' ').collect::<Features>();
        let mut coverage = Coverage::default();
        coverage.is_possible(&set("a b c"));
        coverage.is_possible(&set("a b d"));
        let before = coverage.summary();
        for verdict in [None, Some(Verdict::Inconclusive)] {
            coverage.start(&set("a b c"));
            coverage.end(&set("a b c"));
            coverage.add(&TrialRecord {
                verdict,
                ..trial(set("a b c"))
            });
        }
        let mut busy = trial(set("a b c"));
        busy.note.counts = false;
        coverage.add(&busy);
        assert_eq!(coverage.summary(), before);
        // Inconclusive trials don't cover the combination, but they lower its score below that of combinations that are
        // more likely to give a verdict.
        assert!(coverage.worth(&set("a b c")) < coverage.worth(&set("a b d")));
        // A fault that had no effect is not covered either.
        coverage.add(&TrialRecord {
            tried: Some(set("a b")),
            ..trial(set("a b c"))
        });
        assert_eq!(coverage.summary().pairs, before.pairs + 1);
    }
}

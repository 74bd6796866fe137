//! Which combinations were tried: pairs and triples of the features of plans.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::features::{Feature, Features};
use crate::record::TrialRecord;
use crate::shard::Shard;

/// Whether a feature is the expected outcome of a step. There are too many of these to combine each with all others.
pub fn is_outcome(feature: &str) -> bool {
    feature.contains(':')
}

/// The place of a feature among those that make pairs and triples.
type Place = usize;

/// Which combinations of features were tried.
pub struct Coverage {
    /// The part of the combinations that trials are chosen for.
    shard: Shard,
    /// Plans that were drawn to see what is possible.
    drawn: u32,
    /// Trials that were begun.
    begun: u32,
    /// By the numbers of features.
    yields: Vec<Yield>,
    /// By place.
    combined: Vec<&'static Feature>,
    outcomes: Vec<&'static Feature>,
    /// By [`pair_at`]. Each trial changes many of them, so they lie in a row.
    pairs: Vec<Tried>,
    /// By [`triple_at`].
    triples: Vec<TriedTriple>,
}

/// The trials of a pair; none, if it is only known to be possible.
#[derive(Clone, Copy, Default)]
struct Tried {
    is_possible: bool,
    times: u32,
    last: Option<Timestamp>,
    /// Running trials with this pair.
    under_way: u32,
}

/// The same of a triple. There are many, so it is small: beyond its numbers it counts no further.
#[derive(Clone, Copy, Default)]
struct TriedTriple {
    is_possible: bool,
    under_way: u8,
    times: u16,
}

/// Results of the trials with a feature.
#[derive(Clone, Copy, Default)]
struct Yield {
    /// Whether any plan had it.
    is_known: bool,
    /// `None` if it makes no pairs.
    place: Option<Place>,
    /// Plans that have it, of those that were drawn to see what is possible.
    drawn: u32,
    trials: u32,
    /// Trials with findings.
    found: u32,
    /// Trials without a verdict since the last valid or violated one.
    in_vain: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoverageSummary {
    pub pairs: usize,
    pub pairs_possible: usize,
    pub triples: usize,
    pub triples_possible: usize,
    /// A pair that was never tried, or else the pair with the oldest last trial.
    pub oldest_gap: Option<Gap>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub pair: [String; 2],
    /// `None`: never tried.
    pub last: Option<Timestamp>,
}

impl Default for Coverage {
    fn default() -> Self {
        Coverage::of_shard(Shard::WHOLE)
    }
}

impl Coverage {
    /// Nothing was tried. Other shards try the other combinations at the same time, without a word of it.
    pub fn of_shard(shard: Shard) -> Coverage {
        Coverage {
            shard,
            drawn: 0,
            begun: 0,
            yields: Vec::new(),
            combined: Vec::new(),
            outcomes: Vec::new(),
            pairs: Vec::new(),
            triples: Vec::new(),
        }
    }

    /// Adds the combinations of a plan that can be drawn.
    pub fn is_possible(&mut self, features: &Features) {
        self.change(features, |_| {}, |_| {});
        self.drawn += 1;
        for feature in features.all() {
            self.yield_of(feature).drawn += 1;
        }
    }

    /// Adds a trial that has ended. One without a verdict has tried nothing.
    pub fn add(&mut self, trial: &TrialRecord) {
        let Some(tried) = trial.tried() else {
            return self.in_vain(&trial.features);
        };
        self.change(
            tried,
            |pair| {
                pair.times += 1;
                pair.last = pair.last.max(Some(trial.started));
            },
            |triple| triple.times = triple.times.saturating_add(1),
        );
        for feature in tried.all() {
            let of_feature = self.yield_of(feature);
            of_feature.trials += 1;
            of_feature.found += u32::from(!trial.sightings.is_empty());
            of_feature.in_vain = 0;
        }
    }

    /// Adds a trial that has proved nothing.
    pub fn in_vain(&mut self, features: &Features) {
        for feature in features.all() {
            self.yield_of(feature).in_vain += 1;
        }
    }

    /// Marks a trial as running, so that others are chosen beside it.
    pub fn begin(&mut self, features: &Features) {
        self.begun += 1;
        self.change(
            features,
            |pair| pair.under_way += 1,
            |triple| triple.under_way = triple.under_way.saturating_add(1),
        );
    }

    /// Marks a running trial as ended.
    pub fn end(&mut self, features: &Features) {
        self.change(
            features,
            |pair| pair.under_way = pair.under_way.saturating_sub(1),
            |triple| triple.under_way = triple.under_way.saturating_sub(1),
        );
    }

    /// Changes the entry of each pair and triple.
    fn change(
        &mut self,
        features: &Features,
        change_pair: impl Fn(&mut Tried),
        change_triple: impl Fn(&mut TriedTriple),
    ) {
        let places = self.places(features);
        for pair in pairs(&places) {
            let pair = &mut self.pairs[pair_at(pair)];
            pair.is_possible = true;
            change_pair(pair);
        }
        for triple in triples(&places) {
            let triple = &mut self.triples[triple_at(triple)];
            triple.is_possible = true;
            change_triple(triple);
        }
    }

    /// The value of a trial with these features: new pairs and triples count, and features that were rare or had
    /// findings. Features that proved nothing lately count little until the rest was tried. A pair counts little if it is
    /// left to another shard; the others are taken to have tried each feature as often as random plans have it.
    pub fn worth(&mut self, features: &Features) -> f64 {
        const RARE: f64 = 400.0;
        const TRIPLE: f64 = 0.01;
        const IN_VAIN: f64 = 0.25;
        const OF_OTHERS: f64 = 0.3;
        let places = self.places(features);
        let pairs = pairs(&places).map(|pair| {
            let part = if self.is_own(pair) { 1.0 } else { OF_OTHERS };
            let tried = self.pairs[pair_at(pair)];
            part / f64::from(1 + tried.times + tried.under_way)
        });
        let is_new = |triple: &[Place; 3]| {
            let tried = self.triples[triple_at(*triple)];
            (tried.times, tried.under_way) == (0, 0)
        };
        let triples = triples(&places).filter(is_new).count() as f64;
        let begun_by_others = f64::from(self.begun) * f64::from(self.shard.total() - 1);
        let yields = || features.all().map(|feature| self.yields[feature.number]);
        let rare = yields().map(|of_feature| {
            let finds = f64::from(of_feature.found) / f64::from(of_feature.trials.max(1));
            let drawn = f64::from(of_feature.drawn) / f64::from(self.drawn.max(1));
            let tried = f64::from(of_feature.trials + 1) + begun_by_others * drawn;
            RARE * (1.0 + finds) / tried.powi(2)
        });
        let in_vain = yields().map(|of_feature| of_feature.in_vain.min(8));
        let chance = IN_VAIN.powi(in_vain.sum::<u32>() as i32);
        (pairs.sum::<f64>() + TRIPLE * triples + rare.sum::<f64>()) * chance
    }

    /// Whether a pair is left to this shard.
    fn is_own(&self, pair: [Place; 2]) -> bool {
        let [one, other] = pair.map(|place| self.combined[place].hash);
        self.shard.owns(one.wrapping_add(other))
    }

    /// The number of trials for each outcome of an operator's steps.
    pub fn outcomes(&self) -> BTreeMap<String, u32> {
        let times = self.outcomes.iter().map(|feature| {
            let trials = self.yields[feature.number].trials;
            (feature.word.clone(), trials)
        });
        times.collect()
    }

    pub fn summary(&self) -> CoverageSummary {
        let possible = || self.pairs.iter().filter(|pair| pair.is_possible);
        let triples = || self.triples.iter().filter(|triple| triple.is_possible);
        let places: Vec<Place> = (0..self.combined.len()).collect();
        let oldest = pairs(&places).map(|pair| (self.pairs[pair_at(pair)], pair));
        let oldest = oldest.filter(|(tried, _)| tried.is_possible);
        let oldest = oldest.min_by_key(|(tried, pair)| (tried.last, *pair));
        CoverageSummary {
            pairs: possible().filter(|pair| pair.times > 0).count(),
            pairs_possible: possible().count(),
            triples: triples().filter(|triple| triple.times > 0).count(),
            triples_possible: triples().count(),
            oldest_gap: oldest.map(|(tried, pair)| Gap {
                pair: pair.map(|place| self.combined[place].word.clone()),
                last: tried.last,
            }),
        }
    }

    /// The places of the features that make pairs and triples: all but outcomes of steps. Sorted, so that each pair has
    /// one form.
    fn places(&mut self, features: &Features) -> Vec<Place> {
        let places = features
            .all()
            .filter_map(|feature| self.yield_of(feature).place);
        let mut places: Vec<Place> = places.collect();
        places.sort_unstable();
        places
    }

    fn yield_of(&mut self, feature: &'static Feature) -> &mut Yield {
        if self.yields.len() <= feature.number {
            self.yields.resize(feature.number + 1, Yield::default());
        }
        if !self.yields[feature.number].is_known {
            self.add_feature(feature);
        }
        &mut self.yields[feature.number]
    }

    fn add_feature(&mut self, feature: &'static Feature) {
        let of_feature = &mut self.yields[feature.number];
        of_feature.is_known = true;
        if is_outcome(&feature.word) {
            self.outcomes.push(feature);
            return;
        }
        let place = self.combined.len();
        of_feature.place = Some(place);
        self.combined.push(feature);
        // As many as there are before the first one with the next place.
        let pairs = pair_at([0, place + 1]);
        self.pairs.resize(pairs, Tried::default());
        let triples = triple_at([0, 1, place + 1]);
        self.triples.resize(triples, TriedTriple::default());
    }
}

fn pairs(places: &[Place]) -> impl Iterator<Item = [Place; 2]> + '_ {
    let all = places.iter().enumerate();
    all.flat_map(|(at, higher)| places[..at].iter().map(|lower| [*lower, *higher]))
}

fn triples(places: &[Place]) -> impl Iterator<Item = [Place; 3]> + '_ {
    let all = places.iter().enumerate();
    all.flat_map(|(at, highest)| pairs(&places[..at]).map(|[low, high]| [low, high, *highest]))
}

/// Where a pair is in the list of all pairs, which only grows at its end when there is one more place. The lower place
/// comes first.
fn pair_at([low, high]: [Place; 2]) -> usize {
    high * high.saturating_sub(1) / 2 + low
}

/// The same for triples.
fn triple_at([low, high, highest]: [Place; 3]) -> usize {
    let below = highest * highest.saturating_sub(1) * highest.saturating_sub(2) / 6;
    below + pair_at([low, high])
}

#[cfg(test)]
mod tests {
    use keyquake_judge::Verdict;
    use keyquake_nemesis::Dice;

    use super::*;

    fn trial(features: Features) -> TrialRecord {
        TrialRecord {
            features,
            verdict: Some(Verdict::Valid),
            ..TrialRecord::default()
        }
    }

    #[test]
    fn what_is_new_is_worth_more_and_what_was_tried_is_counted() {
        let set = |words: &str| words.split(' ').collect::<Features>();
        let mut coverage = Coverage::default();
        coverage.is_possible(&set("a b c"));
        coverage.is_possible(&set("a b d"));
        let record = |words: &str| trial(set(words));
        coverage.add(&record("a b c"));
        let summary = coverage.summary();
        assert_eq!((summary.pairs, summary.pairs_possible), (3, 5));
        assert_eq!((summary.triples, summary.triples_possible), (1, 2));
        let gap = summary.oldest_gap.expect("two pairs were never tried");
        assert!(gap.pair.contains(&"d".to_owned()) && gap.last.is_none());
        assert!(coverage.worth(&set("a b d")) > coverage.worth(&set("a b c")));
        coverage.add(&record("a b d"));
        assert!(coverage.summary().oldest_gap.unwrap().last.is_some());
    }

    const FEATURES: u64 = 40;
    const PAIRS: usize = 780;

    /// A plan with the first three features, and with others the more rarely the higher they are.
    fn plan(dice: &mut Dice) -> Features {
        let is_in = |feature: &u64| *feature < 3 || dice.below(2 * FEATURES) < FEATURES - feature;
        let features = (0..FEATURES).filter(is_in);
        features.map(|feature| feature.to_string()).collect()
    }

    /// The number of pairs that these shards leave untried.
    fn left_by(shards: &[Shard], trials: usize) -> usize {
        let mut all = Coverage::default();
        for (at, shard) in shards.iter().enumerate() {
            let mut own = Coverage::of_shard(*shard);
            let mut dice = Dice::new([1; 32], at as u64);
            (0..100).for_each(|_| own.is_possible(&plan(&mut dice)));
            for _ in 0..trials {
                let drawn = (0..20).map(|_| plan(&mut dice));
                let worth = drawn.map(|one| (own.worth(&one), one));
                let best = worth.max_by(|(one, _), (other, _)| one.total_cmp(other));
                let chosen = trial(best.unwrap().1);
                own.begin(&chosen.features);
                own.end(&chosen.features);
                own.add(&chosen);
                all.add(&chosen);
            }
        }
        PAIRS - all.summary().pairs
    }

    #[test]
    fn shards_that_never_speak_leave_hardly_more_untried_than_one_machine() {
        let shards = (1..=8).map(|number| Shard::new(number, 8).unwrap());
        let shards = left_by(&shards.collect::<Vec<_>>(), 10);
        let one = left_by(&[Shard::WHOLE], 80);
        let strangers = left_by(&[Shard::WHOLE; 8], 10);
        assert!(
            shards < one + PAIRS / 100 && 4 * shards < 3 * strangers,
            "one machine leaves {one} pairs, shards {shards}, and as many machines by themselves {strangers}"
        );
    }

    #[test]
    fn what_did_not_run_or_proves_nothing_was_not_tried() {
        let set = |words: &str| words.split(' ').collect::<Features>();
        let mut coverage = Coverage::default();
        coverage.is_possible(&set("a b c"));
        coverage.is_possible(&set("a b d"));
        let before = coverage.summary();
        for verdict in [None, Some(Verdict::Inconclusive)] {
            coverage.begin(&set("a b c"));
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
        // The combination stays open, and comes after those with a better chance.
        assert!(coverage.worth(&set("a b c")) < coverage.worth(&set("a b d")));
        // A fault that had no effect was not tried either.
        coverage.add(&TrialRecord {
            tried: Some(set("a b")),
            ..trial(set("a b c"))
        });
        assert_eq!(coverage.summary().pairs, before.pairs + 1);
    }
}

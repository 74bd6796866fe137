//! Finds the first of several builds that shows a finding.
//!
//! Plain binary search does not work for an intermittent finding, because a build may have the bug without showing
//! it. Instead, each build has a probability of being the first with the bug, and each trial updates all
//! probabilities.

use super::rate::{LIKELY_RATES, Tally};

/// The search stops when one result reaches this probability.
pub const SURE: f64 = 0.95;
/// The assumed rate of the finding in builds without the bug. It is nonzero because a different bug may produce the
/// same finding.
const BY_CHANCE: f64 = 0.01;

/// The probability of each build being the first with the bug.
pub struct Bisection {
    /// The joint probability distribution of two unknowns: the first build with the bug (outer index), and the rate at
    /// which the finding reproduces (inner index). The last element represents the case where no build has the bug.
    /// With so few trials, assuming a single rate would make the result overconfident.
    probabilities: Vec<[f64; LIKELY_RATES.len()]>,
}

impl Bisection {
    /// Creates the initial (prior) probabilities for this number of builds. A bisection only starts if the last build
    /// reproduces the finding within `first` trials, which is more likely for a high reproduction rate. Low rates get
    /// more weight to correct for this selection bias.
    pub fn among(builds: usize, first: u32) -> Bisection {
        let weights = LIKELY_RATES.map(|rate| 1.0 / (1.0 - (1.0 - rate).powi(first as i32)));
        let all = weights.iter().sum::<f64>() * (builds + 1) as f64;
        Bisection {
            probabilities: vec![weights.map(|weight| weight / all); builds + 1],
        }
    }

    /// Updates the probabilities with the trials of one build.
    pub fn learn(&mut self, build: usize, tally: Tally) {
        let missed = tally.trials - tally.shown;
        for (first, of_first) in self.probabilities.iter_mut().enumerate() {
            for (probability, with_bug) in of_first.iter_mut().zip(LIKELY_RATES) {
                let rate = if first <= build { with_bug } else { BY_CHANCE };
                *probability *= rate.powi(tally.shown as i32) * (1.0 - rate).powi(missed as i32);
            }
        }
        let all: f64 = self.probabilities.iter().flatten().sum();
        let each = self.probabilities.iter_mut().flatten();
        each.for_each(|one| *one /= all);
    }

    /// Returns the probability of each build being the first with the bug, followed by the probability that no build
    /// has it.
    fn firsts(&self) -> impl Iterator<Item = f64> {
        self.probabilities.iter().map(|rates| rates.iter().sum())
    }

    /// Returns the most likely first build and its probability. The build is `None` if most likely no build has the
    /// bug.
    pub fn likeliest(&self) -> (Option<usize>, f64) {
        let all = self.firsts().enumerate();
        let (at, probability) = all
            .max_by(|(_, one), (_, other)| one.total_cmp(other))
            .unwrap_or_default();
        let is_build = at + 1 < self.probabilities.len();
        (is_build.then_some(at), probability)
    }

    /// Returns the most informative build to test next: the one whose probability of having the bug is closest to 50 %.
    pub fn next(&self) -> usize {
        let builds = self.probabilities.len() - 1;
        let has_bug = |build: usize| self.firsts().take(build + 1).sum::<f64>();
        let distance = |build: &usize| (has_bug(*build) - 0.5).abs();
        let nearest = (0..builds).min_by(|one, other| distance(one).total_cmp(&distance(other)));
        nearest.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::SeededRng;

    use super::*;

    /// Simulates many bisections with a reproduction rate that the search does not know. A result that is reported with
    /// a given confidence must be correct at least that often.
    #[test]
    fn reported_confidence_is_calibrated() {
        const ROUNDS: usize = 400;
        const FIRST: u32 = 6;
        let mut rng = SeededRng::new(*b"keyquake test of build bisection", 1);
        let mut some = |rate: f64, trials: u32| {
            let hits = (0..trials).filter(|_| (rng.below(1 << 20) as f64) < rate * 1_048_576.0);
            let shown = hits.count() as u32;
            Tally {
                shown,
                trials,
                unchecked: 0,
                valid: 0,
            }
        };
        for builds in [6, 20] {
            for rate in [0.1, 0.2, 0.3, 0.5, 0.95] {
                let (mut right, mut sure) = (0, 0);
                for round in 0..ROUNDS {
                    let first = round % builds;
                    let mut beginning = Bisection::among(builds, FIRST);
                    // A search starts only if the last build shows the finding at least once.
                    let of_last = std::iter::repeat_with(|| some(rate, FIRST))
                        .take(1_000)
                        .find(|tally| tally.shown > 0);
                    beginning.learn(builds - 1, of_last.unwrap());
                    let mut left = 194 / 3;
                    while beginning.likeliest().1 < SURE && left > 0 {
                        let build = beginning.next();
                        let rate = if first <= build { rate } else { 0.0 };
                        beginning.learn(build, some(rate, 3));
                        left -= 1;
                    }
                    let (named, probability) = beginning.likeliest();
                    if probability >= SURE {
                        sure += 1;
                        right += usize::from(named == Some(first));
                    }
                }
                // The bounds allow for sampling error, because only a limited number of bisections is simulated.
                assert!(
                    right * 1000 >= sure * 935 && sure * 2 >= ROUNDS,
                    "{right} of {sure} correct, at a rate of {rate} with {builds} builds"
                );
            }
        }
    }
}

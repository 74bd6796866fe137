//! Statistics for small samples: estimates the rate of a finding, and tests whether it is high enough.

use std::fmt;
use std::ops::AddAssign;

use keyquake_plan::Frequency;
use serde::{Deserialize, Serialize};

/// The false positive rate and the false negative rate of the sequential test.
pub const ERROR: f64 = 0.05;
/// The two hypotheses of the sequential test. A finding reproduces often enough at `USEFUL` times the original rate, and
/// too rarely at `USELESS_ODDS` times the odds of that. Odds keep the test strict for a reliable finding, where it
/// separates 90 % from 50 %, and short for a rare one.
const USEFUL: f64 = 0.95;
const USELESS_ODDS: f64 = 1.0 / 9.0;
/// The z-score of a 95 % confidence interval.
const DEVIATE: f64 = 1.96;
/// The range to which an estimated rate is clamped. With a more extreme rate, a single trial would decide the
/// sequential test.
const RATES: (f64, f64) = (0.05, 0.95);

/// The maximum number of trials for reproducing a finding with a known rate.
pub const MOST: u32 = 100;

/// The possible reproduction rates of a finding, all equally likely a priori. They form a geometric series, so that
/// rare bugs get as much weight as frequent ones.
pub const LIKELY_RATES: [f64; 28] = {
    let mut rates = [0.97; 28];
    let mut at = 1;
    while at < rates.len() {
        rates[at] = rates[at - 1] * 0.87;
        at += 1;
    }
    rates
};

/// Returns the probability that `trials` trials all miss a bug that is present, given the previously observed frequency
/// `before`.
pub fn missed(before: Frequency, trials: u32) -> f64 {
    let once = |rate: f64| {
        let others = before.trials() - before.shown();
        rate.powi(before.shown() as i32) * (1.0 - rate).powi(others as i32)
    };
    let all: f64 = LIKELY_RATES.into_iter().map(once).sum();
    let none = LIKELY_RATES.map(|rate| once(rate) * (1.0 - rate).powi(trials as i32));
    none.iter().sum::<f64>() / all
}

/// Returns the smallest number of trials that has less than a 5 % chance of missing a bug with the frequency `before`,
/// capped at [`MOST`].
pub fn enough(before: Frequency) -> u32 {
    let is_enough = |trials: &u32| missed(before, *trials) < ERROR;
    (1..MOST).find(is_enough).unwrap_or(MOST)
}

/// The trial counts of one plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The number of trials that showed the finding.
    pub shown: u32,
    /// The number of trials without any finding.
    pub valid: u32,
    pub trials: u32,
    /// The number of trials that could not have shown the finding, because they did not check its invariant.
    #[serde(default)]
    pub unchecked: u32,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Tally) {
        self.shown += more.shown;
        self.valid += more.valid;
        self.trials += more.trials;
        self.unchecked += more.unchecked;
    }
}

impl Tally {
    /// Returns the fraction of trials that showed the finding, clamped to [`RATES`].
    pub fn rate(self) -> f64 {
        let rate = f64::from(self.shown) / f64::from(self.trials.max(1));
        rate.clamp(RATES.0, RATES.1)
    }

    /// Omits the trials that could not have shown the finding.
    #[must_use]
    pub fn checked(self) -> Tally {
        Tally {
            trials: self.trials - self.unchecked,
            unchecked: 0,
            ..self
        }
    }

    /// Returns the frequency, or `None` if there were no trials.
    pub fn frequency(self) -> Option<Frequency> {
        Frequency::new(self.shown, self.checked().trials)
    }

    /// Returns the 95 % Wilson score interval for the true rate. It is valid only if the number of trials was fixed
    /// in advance.
    pub fn interval(self) -> (f64, f64) {
        let trials = f64::from(self.trials);
        if trials == 0.0 {
            return (0.0, 1.0);
        }
        let (rate, square) = (f64::from(self.shown) / trials, DEVIATE * DEVIATE);
        let middle = rate + square / (2.0 * trials);
        let spread =
            DEVIATE * (rate * (1.0 - rate) / trials + square / (4.0 * trials * trials)).sqrt();
        let denominator = 1.0 + square / trials;
        let bound = |bound: f64| (bound / denominator).clamp(0.0, 1.0);
        (bound(middle - spread), bound(middle + spread))
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (low, high) = self.interval();
        write!(
            f,
            "{} of {} trials (95 % interval: {:.0} to {:.0} %)",
            self.shown,
            self.trials,
            100.0 * low,
            100.0 * high
        )
    }
}

/// Wald's sequential test of whether a finding still reproduces nearly as often as before. It stops as soon as there is
/// enough evidence.
#[derive(Clone, Copy, Debug)]
pub struct UsefulRate {
    useful: f64,
    useless: f64,
}

impl UsefulRate {
    /// Creates a test relative to the rate of the original plan.
    pub fn beside(before: Tally) -> UsefulRate {
        let useful = before.rate() * USEFUL;
        let odds = USELESS_ODDS * useful / (1.0 - useful);
        UsefulRate {
            useful,
            useless: odds / (1.0 + odds),
        }
    }

    /// Returns whether the finding still reproduces often enough, or `None` if more trials are needed.
    pub fn decide(self, tally: Tally) -> Option<bool> {
        let missed = f64::from(tally.trials - tally.shown);
        let evidence = f64::from(tally.shown) * (self.useful / self.useless).ln()
            + missed * ((1.0 - self.useful) / (1.0 - self.useless)).ln();
        let enough = ((1.0 - ERROR) / ERROR).ln();
        (evidence.abs() >= enough).then_some(evidence > 0.0)
    }
}

/// The test of whether a smaller plan reproduces the finding as well as the original.
#[derive(Clone, Copy, Debug)]
pub enum StillShown {
    Often(UsefulRate),
    /// At least one of the given number of exact runs must show the finding. That run's seed then reproduces the
    /// finding every time.
    Once(u32),
}

impl StillShown {
    /// Returns whether the plan passes the test, or `None` if more trials are needed.
    pub fn decide(self, tally: Tally) -> Option<bool> {
        match self {
            StillShown::Often(test) => test.decide(tally),
            StillShown::Once(_) if tally.shown > 0 => Some(true),
            StillShown::Once(most) => (tally.trials >= most).then_some(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::SeededRng;

    use super::*;

    #[test]
    fn computes_the_wilson_interval() {
        let tally = |shown, trials| Tally {
            shown,
            trials,
            ..Tally::default()
        };
        let (low, high) = tally(9, 10).interval();
        assert!((low - 0.596).abs() < 0.001 && (high - 0.982).abs() < 0.001);
        assert_eq!(tally(0, 0).interval(), (0.0, 1.0));
        assert!(tally(20, 20).interval().1 > 0.999);
    }

    /// Runs 1,000 tests at each rate. The number of errors must stay within the nominal error rate, plus a margin for
    /// chance.
    #[test]
    fn sequential_test_meets_its_error_rate() {
        let mut rng = SeededRng::new(*b"keyquake test of sequential test", 1);
        for percent in [95, 50, 20] {
            let before = Tally {
                shown: percent,
                trials: 100,
                ..Tally::default()
            };
            let test = UsefulRate::beside(before);
            for (rate, expected) in [(test.useful, true), (test.useless, false)] {
                let mut wrong = 0;
                for _ in 0..1000 {
                    let mut tally = Tally::default();
                    let decided = loop {
                        tally.trials += 1;
                        tally.shown += u32::from(rng.below(1 << 20) as f64 / 1_048_576.0 < rate);
                        if let Some(decided) = test.decide(tally) {
                            break decided;
                        }
                    };
                    wrong += u32::from(decided != expected);
                }
                assert!(wrong <= 70, "{wrong} of 1000 at a rate of {rate}");
            }
        }
    }

    /// Estimates a plan's reproduction rate, and then replays the plan as often as `enough` recommends. The replays
    /// must rarely miss the bug, even if it is rare or its rate was overestimated.
    #[test]
    fn replays_miss_a_known_bug_less_than_5_percent_of_the_time() {
        let mut rng = SeededRng::new(*b"keyquake test of missed findings", 1);
        let mut shows = |rate: f64, trials: u32| {
            let hits = (0..trials).filter(|_| (rng.below(1 << 20) as f64) < rate * 1_048_576.0);
            hits.count() as u32
        };
        for rate in [0.08, 0.15, 0.2, 0.3, 0.5, 0.8, 1.0] {
            let mut missed = 0;
            for _ in 0..2_000 {
                let before = Frequency::new(shows(rate, 10), 10).unwrap();
                missed += u32::from(shows(rate, enough(before)) == 0);
            }
            assert!(missed < 110, "{missed} of 2000 at a rate of {rate}");
        }
        let needed = |shown, trials| enough(Frequency::new(shown, trials).unwrap());
        assert_eq!(
            [needed(10, 10), needed(2, 10), needed(0, 400)],
            [2, 29, MOST]
        );
        assert!(missed(Frequency::new(0, 400).unwrap(), MOST) > ERROR);
    }
}

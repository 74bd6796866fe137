//! Statistics of few trials: the rate of a finding, and whether it is high enough.

use std::fmt;
use std::ops::AddAssign;

use keyquake_plan::Frequency;
use serde::{Deserialize, Serialize};

/// The probability that a test is wrong, either way.
pub const ERROR: f64 = 0.05;
/// Parts of the usual rate: one that is still useful, and one that is not.
const USEFUL: f64 = 0.8;
const USELESS: f64 = 0.2;
/// The normal deviate of a 95 % interval.
const DEVIATE: f64 = 1.96;
/// The lowest and highest rate of a tally. With more extreme ones a single trial would decide a test.
const RATES: (f64, f64) = (0.05, 0.95);

/// The most trials to see a finding with a known rate.
pub const MOST: u32 = 100;

/// Possible rates of a finding, equally likely before the first trial. Low ones are closer together, as a bug is as
/// likely to be rare as to be frequent.
pub const LIKELY_RATES: [f64; 28] = {
    let mut rates = [0.97; 28];
    let mut at = 1;
    while at < rates.len() {
        rates[at] = rates[at - 1] * 0.87;
        at += 1;
    }
    rates
};

/// The probability that a store with the bug does not show it in `trials` trials, if the plan has shown it `before`.
pub fn missed(before: Frequency, trials: u32) -> f64 {
    let once = |rate: f64| {
        let others = before.trials() - before.shown();
        rate.powi(before.shown() as i32) * (1.0 - rate).powi(others as i32)
    };
    let all: f64 = LIKELY_RATES.into_iter().map(once).sum();
    let none = LIKELY_RATES.map(|rate| once(rate) * (1.0 - rate).powi(trials as i32));
    none.iter().sum::<f64>() / all
}

/// The fewest trials that miss such a bug in less than 5 % of the cases; [`MOST`] if that takes more.
pub fn enough(before: Frequency) -> u32 {
    let is_enough = |trials: &u32| missed(before, *trials) < ERROR;
    (1..MOST).find(is_enough).unwrap_or(MOST)
}

/// Trials of one plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Trials that showed the finding.
    pub shown: u32,
    /// Trials without any finding.
    pub valid: u32,
    pub trials: u32,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, more: Tally) {
        self.shown += more.shown;
        self.valid += more.valid;
        self.trials += more.trials;
    }
}

impl Tally {
    /// The part of the trials that showed the finding, within [`RATES`].
    pub fn rate(self) -> f64 {
        let rate = f64::from(self.shown) / f64::from(self.trials.max(1));
        rate.clamp(RATES.0, RATES.1)
    }

    /// `None` without a trial.
    pub fn frequency(self) -> Option<Frequency> {
        Frequency::new(self.shown, self.trials)
    }

    /// The 95 % interval of the true rate (Wilson's). It holds for a number of trials that was fixed before.
    pub fn interval(self) -> (f64, f64) {
        let trials = f64::from(self.trials);
        if trials == 0.0 {
            return (0.0, 1.0);
        }
        let (rate, square) = (f64::from(self.shown) / trials, DEVIATE * DEVIATE);
        let middle = rate + square / (2.0 * trials);
        let spread =
            DEVIATE * (rate * (1.0 - rate) / trials + square / (4.0 * trials * trials)).sqrt();
        let whole = 1.0 + square / trials;
        let bound = |bound: f64| (bound / whole).clamp(0.0, 1.0);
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

/// Wald's sequential test whether a finding still has a useful rate. It ends as soon as the trials suffice.
#[derive(Clone, Copy, Debug)]
pub struct UsefulRate {
    useful: f64,
    useless: f64,
}

impl UsefulRate {
    /// Useful in comparison with the tally of the whole plan.
    pub fn beside(before: Tally) -> UsefulRate {
        UsefulRate {
            useful: before.rate() * USEFUL,
            useless: before.rate() * USELESS,
        }
    }

    /// `None` if more trials are needed.
    pub fn decide(self, tally: Tally) -> Option<bool> {
        let missed = f64::from(tally.trials - tally.shown);
        let evidence = f64::from(tally.shown) * (self.useful / self.useless).ln()
            + missed * ((1.0 - self.useful) / (1.0 - self.useless)).ln();
        let enough = ((1.0 - ERROR) / ERROR).ln();
        (evidence.abs() >= enough).then_some(evidence > 0.0)
    }
}

/// Whether a smaller plan is as good as the whole one.
#[derive(Clone, Copy, Debug)]
pub enum StillShown {
    Often(UsefulRate),
    /// By one of this many exact runs: its seed shows it each time.
    Once(u32),
}

impl StillShown {
    /// `None` if more trials are needed.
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
    use keyquake_nemesis::Dice;

    use super::*;

    #[test]
    fn an_interval_holds_the_rate() {
        let tally = |shown, trials| Tally {
            shown,
            trials,
            valid: 0,
        };
        let (low, high) = tally(9, 10).interval();
        assert!((low - 0.596).abs() < 0.001 && (high - 0.982).abs() < 0.001);
        assert_eq!(tally(0, 0).interval(), (0.0, 1.0));
        assert!(tally(20, 20).interval().1 > 0.999);
    }

    /// Of a thousand tests at each rate, no more are wrong than was said, with room for chance.
    #[test]
    fn a_test_is_wrong_as_seldom_as_it_says() {
        let mut dice = Dice::new(*b"keyquake test of sequential test", 1);
        for percent in [95, 50, 20] {
            let before = Tally {
                shown: percent,
                trials: 100,
                valid: 0,
            };
            let test = UsefulRate::beside(before);
            for (rate, expected) in [(test.useful, true), (test.useless, false)] {
                let mut wrong = 0;
                for _ in 0..1000 {
                    let mut tally = Tally::default();
                    let decided = loop {
                        tally.trials += 1;
                        tally.shown += u32::from(dice.below(1 << 20) as f64 / 1_048_576.0 < rate);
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

    /// A plan is measured, then run as often as that asks for: however rare the bug is, and however lucky the
    /// measurement was, few such replays miss it.
    #[test]
    fn a_bug_of_known_rate_is_missed_in_less_than_one_of_twenty_replays() {
        let mut dice = Dice::new(*b"keyquake test of missed findings", 1);
        let mut shows = |rate: f64, trials: u32| {
            let come = (0..trials).filter(|_| (dice.below(1 << 20) as f64) < rate * 1_048_576.0);
            come.count() as u32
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

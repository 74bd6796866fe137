//! The statistics of a comparison. A trial is given as its extent, which is 0 if the violation did not occur.

/// The regressions that the gate looks for, as the rates on the candidate and on the previous release: a new
/// deterministic bug, an old bug that has become much more frequent, and a new intermittent bug.
const RISES: [(f64, f64); 3] = [(0.99, 0.01), (0.9, 0.3), (0.5, 0.01)];

pub fn shown(trials: &[u64]) -> usize {
    trials.iter().filter(|extent| **extent > 0).count()
}

fn likelihood(rate: f64, shown: usize, trials: usize) -> f64 {
    shown as f64 * rate.ln() + (trials - shown) as f64 * (1.0 - rate).ln()
}

/// The evidence from pairs of trials that the candidate is worse, as a log-likelihood ratio for each of [`RISES`].
///
/// Each rise is compared with two equal builds whose rate is the mean of its two rates. If the builds are equal, the
/// expected ratio of a pair is at most 1, whatever their true rate. By Ville's inequality, the product over pairs then
/// ever reaches `1 / p` with probability at most `p`. The gate may therefore look at it after every trial, and may pool
/// plans whose rates differ.
#[derive(Clone, Copy, Debug, Default)]
pub struct PairEvidence([f64; RISES.len()]);

impl PairEvidence {
    /// Pairs the trials in order. Trials without a partner are ignored.
    pub fn of(candidate: &[u64], previous: &[u64]) -> PairEvidence {
        let pairs = candidate.len().min(previous.len());
        let (new, old) = (shown(&candidate[..pairs]), shown(&previous[..pairs]));
        PairEvidence(RISES.map(|(high, low)| {
            likelihood(high, new, pairs) + likelihood(low, old, pairs)
                - likelihood(f64::midpoint(high, low), new + old, 2 * pairs)
        }))
    }

    pub fn pool(&mut self, other: PairEvidence) {
        for (sum, ratio) in self.0.iter_mut().zip(other.0) {
            *sum += ratio;
        }
    }

    /// Returns the mean likelihood ratio.
    pub fn ratio(self) -> f64 {
        self.0.iter().map(|ratio| ratio.exp()).sum::<f64>() / RISES.len() as f64
    }
}

/// Returns how much better the rate `raised` explains the candidate's trials than the previous release's rate does. That
/// rate is estimated from all trials so far, starting with Jeffreys' prior.
///
/// If the candidate's rate is `raised`, the result ever falls to `p` with probability at most `p`. The trials need not
/// be paired, so this can clear a candidate, but never confirms a regression.
pub fn suspicion(candidate: &[u64], previous: &[u64], raised: f64) -> f64 {
    let (mut shown, mut trials) = (shown(previous) as f64 + 0.5, previous.len() as f64 + 1.0);
    let ratios = candidate.iter().map(|extent| {
        let rate = shown / trials;
        trials += 1.0;
        if *extent == 0 {
            return (1.0 - raised) / (1.0 - rate);
        }
        shown += 1.0;
        raised / rate
    });
    ratios.product()
}

/// Returns [`rank_odds`], discounted because the gate looks at them after every trial. Each doubling of the number of
/// trials gives equal builds another chance.
pub fn sequential_rank_odds(candidate: &[u64], previous: &[u64]) -> Option<f64> {
    let pairs = shown(candidate).min(shown(previous)).max(1);
    Some(rank_odds(candidate, previous)? / (1.0 + (pairs as f64).ln()))
}

/// Returns the odds against the candidate's extents ranking as high as they do by chance, or `None` unless they are
/// higher in two thirds of all pairs of occurrences. This is the exact Mann-Whitney test.
fn rank_odds(candidate: &[u64], previous: &[u64]) -> Option<f64> {
    let (new, old) = (shown(candidate), shown(previous));
    let pairs = candidate
        .iter()
        .flat_map(|one| previous.iter().map(move |other| (*one, *other)));
    // A tie counts half.
    let halves = pairs
        .filter(|(one, _)| *one > 0)
        .map(|(one, other)| usize::from(one <= other) + usize::from(one < other));
    let inversions = halves.sum::<usize>().div_ceil(2);
    if 3 * inversions > new * old {
        return None;
    }
    // The numbers of orders with 0, 1, … inversions are the coefficients of a Gaussian binomial.
    let mut orders = vec![0.0; inversions + 1];
    orders[0] = 1.0;
    for step in 1..=new {
        for at in (old + step..=inversions).rev() {
            orders[at] -= orders[at - old - step];
        }
        for at in step..=inversions {
            orders[at] += orders[at - step];
        }
    }
    Some(ln_binomial(new + old, old).exp() / orders.iter().sum::<f64>())
}

/// Returns the logarithm of the number of ways to choose `some` of `all` items.
fn ln_binomial(all: usize, some: usize) -> f64 {
    (0..some)
        .map(|at| ((all - at) as f64 / (at + 1) as f64).ln())
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rank_odds_match_the_exact_distribution() {
        // Of the 70 orders of four and four values, 1, 1, 2, 3, 5 and 5 have zero to five inversions.
        for (candidate, orders) in [([50, 60, 70, 80], 1.0), ([5, 35, 70, 80], 17.0)] {
            let odds = rank_odds(&candidate, &[0, 10, 20, 30, 40]).unwrap();
            assert!((odds - 70.0 / orders).abs() < 1e-6, "{odds}");
        }
        assert_eq!(rank_odds(&[2; 4], &[2; 4]), None);
    }

    #[test]
    fn the_same_ranks_count_less_after_more_looks() {
        let (candidate, previous) = ([50, 60, 70, 80], [10, 20, 30, 40]);
        let odds = sequential_rank_odds(&candidate, &previous).unwrap();
        // Each of the four looks could have been the one with these odds.
        assert!((70.0 / 4.0..70.0 / 2.0).contains(&odds), "{odds}");
        assert_eq!(sequential_rank_odds(&[50], &[10]), rank_odds(&[50], &[10]));
    }

    #[test]
    fn a_pair_of_equal_builds_is_not_expected_to_add_evidence() {
        for rate in (0..=20).map(|step| f64::from(step) / 20.0) {
            let chance = |extent| if extent == 1 { rate } else { 1.0 - rate };
            for rise in 0..RISES.len() {
                let outcomes = [(0, 0), (0, 1), (1, 0), (1, 1)].map(|(new, old)| {
                    chance(new) * chance(old) * PairEvidence::of(&[new], &[old]).0[rise].exp()
                });
                assert!(outcomes.iter().sum::<f64>() <= 1.0 + 1e-9, "{rate}");
            }
        }
    }
}

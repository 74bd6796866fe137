//! Estimates how many findings are still to come.

use std::collections::BTreeMap;
use std::fmt;

use keyquake_results::counted;
use serde::{Deserialize, Serialize};

use crate::findings::listed::ListedFinding;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FindingForecast {
    /// The number of findings that exactly one stored trial shows.
    pub seen_once: usize,
    /// The expected number of first-seen findings in another campaign of the same size on the same build.
    pub expected: f64,
}

impl FindingForecast {
    /// Extrapolates from `trials` stored trials to `more` further ones.
    pub fn of(findings: &[ListedFinding], trials: usize, more: usize) -> Option<FindingForecast> {
        let mut counts: BTreeMap<_, usize> = BTreeMap::new();
        for ListedFinding { finding, .. } in findings {
            *counts.entry(&finding.signature).or_default() += finding.count;
        }
        let [once, twice] =
            [1, 2].map(|times| counts.values().filter(|count| **count == times).count());
        (once > 0 && more > 0).then(|| FindingForecast {
            seen_once: once,
            expected: expected(once, twice, trials, more),
        })
    }
}

/// Uses Chao's estimator for the number of unseen findings. The next trial finds `once / trials` of them (Good-Turing),
/// and that rate decays as they are found.
fn expected(once: usize, twice: usize, trials: usize, more: usize) -> f64 {
    let once = once as f64;
    let unseen = once * once / (2 * twice.max(1)) as f64;
    let chance = once / (trials as f64 * unseen + once);
    unseen * (1.0 - (1.0 - chance).powf(more as f64))
}

impl fmt::Display for FindingForecast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let once = counted(self.seen_once as u64, "finding");
        let more = match self.expected.round() as u64 {
            0 => "no".to_owned(),
            count => format!("about {count}"),
        };
        write!(
            f,
            "With {once} seen only once, expect {more} more from another campaign of this size."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::expected;

    #[test]
    fn matches_a_population_of_equally_rare_findings() {
        // Each of 100 findings occurs in 1 % of the trials. After 100 trials, 37 were seen once and 18 twice.
        let missed = 0.99_f64.powi(100);
        assert!((expected(37, 18, 100, 100) - 100.0 * missed * (1.0 - missed)).abs() < 1.0);
    }
}

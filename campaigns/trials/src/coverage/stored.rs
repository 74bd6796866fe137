//! The form in which the ledger stores the coverage of finished trials.

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Coverage;
use crate::features::Feature;

#[derive(Serialize, Deserialize)]
struct StoredCoverage {
    /// The label of each feature, with its trials, those with findings, and the latest inconclusive ones.
    features: Vec<(String, [u32; 3])>,
    /// How often each pair was tested, and the second of the last time.
    pairs: Vec<(u32, i64)>,
}

impl Serialize for Coverage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let features = self.combined.iter().chain(&self.outcomes).map(|feature| {
            let stats = self.yields[feature.number];
            (
                feature.label.clone(),
                [stats.trials, stats.found, stats.in_vain],
            )
        });
        let pairs = self
            .pairs
            .iter()
            .map(|pair| (pair.times, pair.last.map_or(0, Timestamp::as_second)));
        StoredCoverage {
            features: features.collect(),
            pairs: pairs.collect(),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Coverage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Coverage, D::Error> {
        let (stored, mut coverage) = (
            StoredCoverage::deserialize(deserializer)?,
            Coverage::default(),
        );
        for (label, [trials, found, in_vain]) in stored.features {
            let stats = coverage.yield_of(Feature::of(&label));
            (stats.trials, stats.found, stats.in_vain) = (trials, found, in_vain);
        }
        for (pair, (times, last)) in coverage.pairs.iter_mut().zip(stored.pairs) {
            (pair.times, pair.is_possible) = (times, times > 0);
            pair.last = Timestamp::from_second(last).ok().filter(|_| times > 0);
        }
        Ok(coverage)
    }
}

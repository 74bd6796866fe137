//! The verdict of a model for one object.

use std::collections::BTreeMap;

pub(super) const FINDINGS_MAX: usize = 16;

/// The maximum number of examples per category.
const EXAMPLES_MAX: usize = 32;

/// The number of elements, IDs or reads in one category, such as `lost` or `stale`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// The number of elements, IDs or reads.
    pub count: u64,
    /// The first few examples, as written in the history.
    pub examples: Vec<String>,
}

/// A violation of the workload's definition.
pub(super) struct Anomaly {
    pub name: &'static str,
    /// The key on which the anomaly occurred, for models that check several keys together.
    pub key: Option<String>,
    /// The operations of the pattern, in the order that certificates require.
    pub ops: Vec<Option<u64>>,
    pub explanation: String,
    /// Whether a later operation could explain the anomaly. If so, the anomaly is ignored in a truncated history.
    pub needs_end: bool,
}

#[derive(Default)]
pub(super) struct ObjectVerdict {
    pub anomalies: Vec<Anomaly>,
    /// If set, the reason why the object cannot be called valid although no anomaly was found.
    pub undecided: Option<String>,
    /// If set, the reason why no response for the object could have been wrong. It affects the verdict only if it is
    /// set for every object.
    pub silent: Option<String>,
    pub tallies: BTreeMap<&'static str, Tally>,
}

impl ObjectVerdict {
    pub fn tally(&mut self, kind: &'static str, example: impl FnOnce() -> String) {
        let tally = self.tallies.entry(kind).or_default();
        tally.count += 1;
        if tally.examples.len() < EXAMPLES_MAX {
            tally.examples.push(example());
        }
    }

    pub fn count(&mut self, kind: &'static str, count: usize) {
        self.tallies.entry(kind).or_default().count += count as u64;
    }

    pub fn has(&self, kind: &'static str) -> u64 {
        self.tallies.get(kind).map_or(0, |tally| tally.count)
    }

    pub fn can_report(&self, name: &'static str) -> bool {
        let same = self.anomalies.iter().filter(|one| one.name == name);
        same.count() < FINDINGS_MAX
    }

    /// Adds the tallies of another object.
    pub fn add_tallies(&mut self, key: Option<&str>, other: BTreeMap<&'static str, Tally>) {
        for (kind, more) in other {
            let tally = self.tallies.entry(kind).or_default();
            tally.count += more.count;
            let remaining = EXAMPLES_MAX.saturating_sub(tally.examples.len());
            let examples = more.examples.into_iter().take(remaining);
            tally.examples.extend(examples.map(|example| match key {
                Some(key) => format!("{key}: {example}"),
                None => example,
            }));
        }
    }
}

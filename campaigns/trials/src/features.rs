//! Sets of features. A feature is a label for one property of a plan, such as a fault or a release. Many trials share
//! the same features, so the labels are interned.

use std::collections::HashMap;
use std::fmt;
use std::sync::{LazyLock, PoisonError, RwLock};

use keyquake_findings::stable_hash;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::feature_kind::FeatureKind;

/// All labels that this process has interned.
static LABELS: LazyLock<RwLock<HashMap<&'static str, &'static Feature>>> =
    LazyLock::new(RwLock::default);

/// An interned label.
#[derive(Debug)]
pub(crate) struct Feature {
    pub label: String,
    /// The sequence number of the label. It differs between processes.
    pub number: usize,
    pub hash: u64,
}

/// A set of features, sorted by label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features(Box<[&'static Feature]>);

impl PartialEq for Feature {
    fn eq(&self, other: &Feature) -> bool {
        self.number == other.number
    }
}

impl Eq for Feature {}

impl Feature {
    pub(crate) fn of(label: &str) -> &'static Feature {
        let known = LABELS.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(feature) = known.get(label) {
            return feature;
        }
        drop(known);
        let mut all = LABELS.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(feature) = all.get(label) {
            return feature;
        }
        // Leaking is acceptable because there are few labels, and trials refer to them until the process exits.
        let feature: &'static Feature = Box::leak(Box::new(Feature {
            label: label.to_owned(),
            number: all.len(),
            hash: stable_hash(label.as_bytes()),
        }));
        all.insert(&feature.label, feature);
        feature
    }
}

impl Features {
    pub fn iter(&self) -> impl Iterator<Item = &'static str> + Clone + '_ {
        self.0.iter().map(|feature| feature.label.as_str())
    }

    fn values(&self, kind: FeatureKind) -> impl Iterator<Item = &'static str> + '_ {
        self.iter().filter_map(move |label| kind.value(label))
    }

    pub fn faults(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.values(FeatureKind::Fault)
    }

    /// Returns the label of each workload.
    pub fn workloads(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.values(FeatureKind::Workload)
    }

    pub fn has_steps(&self) -> bool {
        self.values(FeatureKind::Step).next().is_some()
    }

    /// Returns the releases that the nodes start with, joined by `+`.
    pub fn release(&self) -> Option<&'static str> {
        self.values(FeatureKind::Release).next()
    }

    /// Returns the number of log entries between snapshots, unless it is the store's default.
    pub fn snapshot_interval(&self) -> Option<u64> {
        self.values(FeatureKind::Snapshots).next()?.parse().ok()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &'static Feature> + '_ {
        self.0.iter().copied()
    }

    pub fn contains(&self, label: &str) -> bool {
        let found = self
            .0
            .binary_search_by(|feature| feature.label.as_str().cmp(label));
        found.is_ok()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_disjoint(&self, others: &Features) -> bool {
        !self.iter().any(|label| others.contains(label))
    }

    #[must_use]
    pub fn intersection(&self, others: &Features) -> Features {
        Features(self.all().filter(|one| others.0.contains(one)).collect())
    }

    fn of(mut all: Vec<&'static Feature>) -> Features {
        all.sort_unstable_by(|one, other| one.label.cmp(&other.label));
        all.dedup();
        Features(all.into())
    }
}

impl<W: AsRef<str>> FromIterator<W> for Features {
    fn from_iter<I: IntoIterator<Item = W>>(labels: I) -> Features {
        let labels = labels.into_iter();
        Features::of(labels.map(|label| Feature::of(label.as_ref())).collect())
    }
}

impl Serialize for Features {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for Features {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Features, D::Error> {
        struct Label(&'static Feature);
        struct LabelVisitor;
        impl Visitor<'_> for LabelVisitor {
            type Value = Label;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a feature")
            }

            fn visit_str<E: de::Error>(self, label: &str) -> Result<Label, E> {
                Ok(Label(Feature::of(label)))
            }
        }
        impl<'de> Deserialize<'de> for Label {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Label, D::Error> {
                deserializer.deserialize_str(LabelVisitor)
            }
        }
        let labels = Vec::<Label>::deserialize(deserializer)?;
        Ok(Features::of(
            labels.into_iter().map(|label| label.0).collect(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_sorted_and_deduplicated() {
        let all: Features = ["nodes 3", "fault kill", "nodes 3"].into_iter().collect();
        assert_eq!(all.iter().collect::<Vec<_>>(), ["fault kill", "nodes 3"]);
        let json = serde_json::to_string(&all).unwrap();
        assert_eq!(json, r#"["fault kill","nodes 3"]"#);
        assert_eq!(serde_json::from_str::<Features>(&json).unwrap(), all);
        assert!(all.contains("nodes 3") && !all.contains("nodes"));
        assert!(all.is_disjoint(&["nodes 5"].into_iter().collect()) && !all.is_disjoint(&all));
    }
}

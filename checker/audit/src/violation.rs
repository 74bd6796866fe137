//! Collects an audit's violations by invariant. One cause can occur in many locations.

use std::collections::BTreeMap;
use std::fmt;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{Location, Violation};

/// The number of violations to keep for each invariant and anomaly. The rest are only counted, except for the first of
/// each [scope](is_first_in_scope).
const KEPT_MAX: usize = 20;
/// The maximum number of additional locations to keep for each cause. The rest are only counted.
const MAX_KEPT_LOCATIONS: usize = 4;

/// The violations of an audit, up to a limit for each invariant and anomaly.
#[derive(Default)]
pub(crate) struct Violations {
    kinds: BTreeMap<(Invariant, Anomaly), Kind>,
}

#[derive(Default)]
struct Kind {
    count: u64,
    places: u64,
    kept: Vec<Violation>,
    /// Maps each cause to the index of its violation in `kept`, or to `None` if the violation was not kept.
    causes: BTreeMap<String, Option<usize>>,
}

impl Kind {
    fn add(&mut self, violation: Violation) -> Option<usize> {
        self.count += 1;
        self.places += violation.places.unwrap_or(1);
        let is_kept = self.kept.len() < KEPT_MAX || is_first_in_scope(&self.kept, &violation);
        is_kept.then(|| {
            self.kept.push(violation);
            self.kept.len() - 1
        })
    }
}

/// Returns whether no `earlier` violation has the same anomaly, mechanism, node and kind of place. Such a
/// violation may be the only sign of another bug, so no limit applies to it.
pub(crate) fn is_first_in_scope(earlier: &[Violation], new: &Violation) -> bool {
    !earlier.iter().any(|old| {
        old.anomaly == new.anomaly
            && old.mechanism == new.mechanism
            && old.location.node == new.location.node
            && old.location.place == new.location.place
    })
}

/// The violations that were kept for one invariant, with the total counts.
pub(crate) struct InvariantViolations {
    pub(crate) findings: u64,
    pub(crate) places: u64,
    pub(crate) kept: Vec<Violation>,
}

impl Violations {
    /// Adds a violation that is not merged with any other.
    pub(crate) fn add(
        &mut self,
        invariant: Invariant,
        anomaly: Anomaly,
        location: Location,
        explanation: impl Into<String>,
    ) {
        self.push(
            invariant,
            anomaly,
            violation(anomaly, location, explanation),
        );
    }

    /// Like [`Self::add`], but takes a [`Violation`] that the caller has built.
    pub(crate) fn push(&mut self, id: Invariant, anomaly: Anomaly, violation: Violation) {
        self.kinds.entry((id, anomaly)).or_default().add(violation);
    }

    /// Adds one occurrence of a cause. All occurrences on a node with the same invariant, anomaly and `cause` are
    /// merged into one violation.
    pub(crate) fn add_by_cause(
        &mut self,
        invariant: Invariant,
        anomaly: Anomaly,
        cause: impl fmt::Display,
        location: Location,
        explanation: impl Into<String>,
    ) {
        self.push_by_cause(
            invariant,
            anomaly,
            cause,
            violation(anomaly, location, explanation),
        );
    }

    /// Like [`Self::add_by_cause`], but takes a [`Violation`]. Findings with different mechanisms are not merged.
    pub(crate) fn push_by_cause(
        &mut self,
        invariant: Invariant,
        anomaly: Anomaly,
        cause: impl fmt::Display,
        new: Violation,
    ) {
        let node = new.location.node.as_deref().unwrap_or_default();
        let mechanism = new.mechanism.as_deref().unwrap_or_default();
        let cause = format!("{node}: {cause}: {mechanism}");
        let kind = self.kinds.entry((invariant, anomaly)).or_default();
        if let Some(known) = kind.causes.get(&cause) {
            kind.places += 1;
            if let Some(violation) = known.and_then(|at| kind.kept.get_mut(at)) {
                violation.places = violation.places.map(|location_count| location_count + 1);
                if violation.also.len() < MAX_KEPT_LOCATIONS {
                    violation.also.push(new.location);
                }
            }
            return;
        }
        let at = kind.add(new);
        kind.causes.insert(cause, at);
    }

    /// Returns the number of violations of each violated invariant.
    pub(crate) fn totals(&self) -> BTreeMap<&'static str, u64> {
        let mut totals = BTreeMap::new();
        for ((invariant, _), kind) in &self.kinds {
            *totals.entry(invariant.as_str()).or_default() += kind.count;
        }
        totals
    }

    pub(crate) fn of(&self, invariant: Invariant) -> InvariantViolations {
        let kinds = || {
            let all = self.kinds.iter();
            all.filter(move |((of, _), _)| *of == invariant)
                .map(|(_, kind)| kind)
        };
        InvariantViolations {
            findings: kinds().map(|kind| kind.count).sum(),
            places: kinds().map(|kind| kind.places).sum(),
            kept: kinds().flat_map(|kind| kind.kept.clone()).collect(),
        }
    }
}

pub(crate) fn violation(
    anomaly: Anomaly,
    location: Location,
    explanation: impl Into<String>,
) -> Violation {
    Violation {
        anomaly: anomaly.into(),
        location,
        explanation: explanation.into(),
        places: Some(1),
        ..Violation::default()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use keyquake_record::Place;

    use super::*;

    #[test]
    fn merges_occurrences_of_one_cause() {
        let mut findings = Violations::default();
        let location =
            |node: &str, at| Location::new(node, Place::Tables, Path::new("t")).index(at);
        for at in 0..9000 {
            let add = |findings: &mut Violations, node: &str, cause: u64| {
                let (location, text) = (location(node, at), format!("row {at}"));
                findings.add_by_cause(
                    Invariant::EncOpen,
                    Anomaly::KeyUnknown,
                    cause,
                    location,
                    text,
                );
            };
            add(&mut findings, "n1", 7);
            add(&mut findings, "n2", 7 + at % 2);
        }
        findings.add(
            Invariant::EncOpen,
            Anomaly::Moved,
            location("n1", 1),
            "one of its own",
        );
        findings.add(
            Invariant::EncOpen,
            Anomaly::Moved,
            location("n1", 2),
            "one of its own",
        );
        let broken = findings.of(Invariant::EncOpen);
        assert_eq!((broken.findings, broken.places), (5, 18_002));
        let location_counts: Vec<_> = broken.kept.iter().map(|one| one.places).collect();
        assert_eq!(location_counts, [9000, 4500, 4500, 1, 1].map(Some));
        let first = broken.kept[0].to_string();
        assert_eq!(
            first,
            "key-unknown: row 0 (n1 t, log index 0; also n1 t, log index 1; 9,000 locations in total)"
        );
        assert_eq!(findings.of(Invariant::EncPlain).findings, 0);
    }
}

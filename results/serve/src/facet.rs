//! The properties that runs can be filtered by: verdict, finding, violated invariant, release, fault and workload.

use std::collections::BTreeMap;

/// A property that runs can be filtered by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Facet {
    Verdict,
    Finding,
    Invariant,
    Release,
    Fault,
    Workload,
}

impl Facet {
    pub const ALL: [Facet; 6] = [
        Facet::Verdict,
        Facet::Finding,
        Facet::Invariant,
        Facet::Release,
        Facet::Fault,
        Facet::Workload,
    ];

    /// Returns the name of the facet's URL query parameter.
    pub fn name(self) -> &'static str {
        match self {
            Facet::Verdict => "verdict",
            Facet::Finding => "finding",
            Facet::Invariant => "invariant",
            Facet::Release => "release",
            Facet::Fault => "fault",
            Facet::Workload => "workload",
        }
    }

    /// Returns one of the facet's values as it is displayed. An invariant's ID is followed by its name.
    pub fn value_label(self, value: &str) -> String {
        match self {
            Facet::Invariant => keyquake_results::invariant_label(value),
            _ => value.to_owned(),
        }
    }

    pub fn label(self) -> &'static str {
        match self {
            Facet::Verdict => "Verdict",
            Facet::Finding => "Finding",
            Facet::Invariant => "Violated invariant",
            Facet::Release => "Release",
            Facet::Fault => "Fault or operator step",
            Facet::Workload => "Workload",
        }
    }
}

/// The values of each facet, each with the number of runs that have that value.
pub type FacetCounts = BTreeMap<Facet, BTreeMap<String, usize>>;
